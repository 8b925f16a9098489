/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * Directories and objects of ESX's own volumes: read through the filesystem, and made again on a fresh
 * volume in the order in which ESX made them.  Oracle: the bytes that ESX wrote.
 */
#include <stdlib.h>

#include "tests/lib/suite.h"
#include "tests/lib/testdata.h"
#include "vmfs/fs/dir/dir.h"
#include "vmfs/mkfs/format.h"

static struct err err;

#define ok(call) ck_assert_msg((call) == 0, "%s", err.msg)

#define MAX 16
struct esx {
	const char *data;
	unsigned version;
	uint64_t bytes;                 /* of the device */
	bool same_places;               /* block addresses are what ours are, too */
};
static const struct esx esx[] = {
	{ TESTDATA_VMFS5, 5, 0x1FE00200, false },       /* its sub-blocks begin in another cluster */
	{ TESTDATA_VMFS6, 6, 0x3FE00200, true },
};

struct list {                           /* of a directory, by FD address: as it was made */
	struct vmfs_dirlist *l;
	struct vmfs_dirlist_entry e[MAX];
	size_t n;
};

static int by_id(const void *a, const void *b)
{
	const struct vmfs_dirlist_entry *x = a, *y = b;

	return (x->id > y->id) - (x->id < y->id);
}

/* Without ".", ".." and system files. */
static void list(struct vmfs_inode *dir, struct list *l)
{
	ok(vmfs_readdir(dir, &l->l, &err));
	l->n = 0;
	for (size_t i = 2; i < vmfs_dirlist_count(l->l); i++) {
		ck_assert_uint_lt(l->n, MAX);
		vmfs_dirlist_get(l->l, i, &l->e[l->n]);
		l->n += l->e[l->n].type != VMFS_T_SYSTEM;
	}
	qsort(l->e, l->n, sizeof(l->e[0]), by_id);
}

static struct vmfs_inode *get(struct vmfs_inode *dir, const char *name)
{
	struct vmfs_inode *i;

	ok(vmfs_lookup(dir, name, &i, &err));
	return i;
}

static struct vmfs_fs *open_dev(struct bio_dev *dev, unsigned flags)
{
	const struct vmfs_open_params op = { .flags = flags };
	struct vmfs_fs *fs;

	ok(vmfs_open(&dev, 1, &op, &fs, &err));
	return fs;
}

static struct vmfs_inode *root_of(struct vmfs_fs *fs)
{
	struct vmfs_inode *root;

	ok(vmfs_iget(fs, VMFS_ROOT_ID, 0, &root, &err));
	return root;
}

/* ---- reading ---- */

static void check_names(struct vmfs_fs *fs)
{
	static const char *const names[] = { "file1", "file2", "file3", "file4", "file5", "symlink" };
	static const char *const system[] = { ".fbb.sf", ".fdc.sf", ".pbc.sf", ".sbc.sf", ".vh.sf",
					      ".pb2.sf", ".sdd.sf" };
	struct vmfs_inode *root = root_of(fs), *dir = get(root, "directory"), *up, *none;
	struct list l;

	for (size_t i = 0; i < ARRAY_LEN(system); i++) {
		struct vmfs_inode *sf = get(root, system[i]);

		ck_assert_uint_eq(sf->id, (uint32_t)(i + 1) << 22 | 4);
		vmfs_iput(sf, 1);
	}
	list(dir, &l);
	ck_assert_uint_eq(l.n, ARRAY_LEN(names));
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		struct vmfs_inode *f = get(dir, names[i]);
		bool listed = false;

		for (size_t k = 0; k < l.n; k++)
			listed |= l.e[k].id == f->id && !strcmp(l.e[k].name, names[i]);
		ck_assert(listed);
		vmfs_iput(f, 1);
	}
	vmfs_dirlist_free(l.l);
	up = get(dir, "..");
	ck_assert_ptr_eq(up, root);
	ck_assert_int_eq(vmfs_lookup(dir, "file6", &none, &err), -ENOENT);
	ck_assert_int_eq(vmfs_lookup(root, "file1", &none, &err), -ENOENT);
	ck_assert_int_eq(vmfs_lookup(root, ".xyz.sf", &none, &err), -ENOENT);
	vmfs_iput(up, 1);
	vmfs_iput(dir, 1);
	vmfs_iput(root, 1);
}

/* ---- making them again ---- */

static void copy_tree(struct vmfs_inode *from, struct vmfs_inode *to);

static void copy_object(const struct vmfs_dirlist_entry *e, struct vmfs_inode *from,
			struct vmfs_inode *to)
{
	struct vmfs_inode *i = NULL;
	struct vmfs_attr a;
	uint8_t buf[16384];
	char *target;

	ok(vmfs_getattr(from, &a, &err));
	switch (e->type) {
	case VMFS_T_DIR:
		ok(vmfs_mkdir(to, e->name, a.mode & 07777, NULL, &i, &err));
		copy_tree(from, i);
		break;
	case VMFS_T_SYMLINK:
		ck_assert_int_ge(vmfs_readlink(from, &target, &err), 1);
		ok(vmfs_symlink(to, e->name, target, NULL, &i, &err));
		mem_free(target);
		break;
	case VMFS_T_FILE:
		ck_assert_uint_le(a.size, sizeof(buf));
		ok(vmfs_create(to, e->name, a.mode & 07777, NULL, &i, &err));
		ck_assert_int_eq(vmfs_read(from, buf, sizeof(buf), 0, &err), (ssize_t)a.size);
		if (a.size)
			ck_assert_int_eq(vmfs_write(i, buf, a.size, 0, &err), (ssize_t)a.size);
		break;
	default:
		ck_abort_msg("%s: type %d", e->name, (int)e->type);
	}
	ck_assert_uint_eq(vmfs_inode_id(i), e->id);
	vmfs_iput(i, 1);
}

static void copy_tree(struct vmfs_inode *from, struct vmfs_inode *to)
{
	struct list l;

	list(from, &l);
	for (size_t k = 0; k < l.n; k++) {
		struct vmfs_inode *f = get(from, l.e[k].name);

		copy_object(&l.e[k], f, to);
		vmfs_iput(f, 1);
	}
	vmfs_dirlist_free(l.l);
}

static void same_bytes(const char *what, const char *name, const uint8_t *a, const uint8_t *b,
		       size_t len)
{
	for (size_t k = 0; k < len; k++)
		if (a[k] != b[k])
			ck_abort_msg("%s of %s, byte %#zx: %02x, ESX %02x", what, name, k, a[k], b[k]);
}

static void compare_fd(const struct esx *e, const char *name, struct vmfs_inode *ours,
		       struct vmfs_inode *theirs)
{
	const struct vmfs_geom *g = &ours->fs->g;
	static uint8_t a[VMFS_FD_BYTES_MAX], b[VMFS_FD_BYTES_MAX];

	ck_assert_uint_eq(ours->fd_voff, theirs->fd_voff);
	ok(md_read(ours->fs->md, NULL, MD_UNGUARDED, ours->fd_voff, a, g->fd_bytes, &err));
	ok(md_read(theirs->fs->md, NULL, MD_UNGUARDED, theirs->fd_voff, b, g->fd_bytes, &err));
	memset(a + g->fd_meta_off + 0x2C, 0, 12);       /* times */
	memset(b + g->fd_meta_off + 0x2C, 0, 12);
	same_bytes("descriptor", name, a + g->fd_meta_off, b + g->fd_meta_off, 512);
	if (e->same_places || ours->fd.zla == VMFS_ZLA_RESIDENT)
		same_bytes("data of descriptor", name, a + g->fd_data_off, b + g->fd_data_off,
			   g->fd_data_bytes);
}

/* Descriptor and content of a directory, and what is in it. */
static void compare_tree(const struct esx *e, const char *name, struct vmfs_inode *ours,
			 struct vmfs_inode *theirs)
{
	static uint8_t a[MIB], b[MIB];
	struct vmfs_fd fd;
	struct list l;

	compare_fd(e, name, ours, theirs);
	inode_fd(ours, &fd);
	ck_assert_uint_le(fd.num_blocks * fd.block_size, sizeof(a));
	ok(dir_read(ours, NULL, &fd, 0, a, fd.num_blocks * fd.block_size, &err));
	inode_fd(theirs, &fd);
	ok(dir_read(theirs, NULL, &fd, 0, b, fd.num_blocks * fd.block_size, &err));
	same_bytes("content", name, a, b, fd.num_blocks * fd.block_size);
	list(theirs, &l);
	for (size_t i = 0; i < l.n; i++) {
		struct vmfs_inode *x = get(ours, l.e[i].name), *y = get(theirs, l.e[i].name);

		if (l.e[i].type == VMFS_T_DIR)
			compare_tree(e, l.e[i].name, x, y);
		else
			compare_fd(e, l.e[i].name, x, y);
		vmfs_iput(x, 1);
		vmfs_iput(y, 1);
	}
	vmfs_dirlist_free(l.l);
}

START_TEST(what_esx_made_is_read_and_made_again)
{
	const struct esx *e = &esx[_i];
	const struct vmfs_format_params fp = { .version = e->version, .label = "again" };
	struct vmfs_inode *from, *to;
	struct vmfs_fs *theirs, *ours;
	struct bio_dev *dev;

	ok(bio_mem_open(e->bytes, 512, &dev, &err));
	ok(vmfs_format(dev, &fp, NULL, &err));
	theirs = open_dev(testdata_load(e->data), 0);
	ours = open_dev(dev, VMFS_OPEN_RDWR | VMFS_OPEN_NO_COMMIT_THREAD);
	check_names(theirs);
	from = root_of(theirs);
	to = root_of(ours);
	copy_tree(from, to);
	compare_tree(e, "/", to, from);
	vmfs_iput(from, 1);
	vmfs_iput(to, 1);
	ok(vmfs_close(theirs, &err));
	ok(vmfs_close(ours, &err));
}
END_TEST

int main(void)
{
	Suite *s = suite_create("esx_names");
	TCase *t = suite_case(s, "esx");

	for (size_t i = 0; i < ARRAY_LEN(esx); i++)
		testdata_need(esx[i].data);
	tcase_add_loop_test(t, what_esx_made_is_read_and_made_again, 0, (int)ARRAY_LEN(esx));
	return suite_run(s);
}
