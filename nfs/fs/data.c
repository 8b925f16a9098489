/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The contents and attributes of files.  NFS 3 cannot find, make or reserve holes. */
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "nfs/fs/share.h"

#define PAGE_BYTES 4096u

static int check_data(const struct nas_node *n, struct err *err)
{
	if (!S_ISREG(n->type))
		return err_set(err, S_ISDIR(n->type) ? ERR_IS_DIR : ERR_INVALID, "object %#x is not a file", n->id);
	if (n->has_esxi)
		return err_set(err, ERR_IO,
			       "an ESXi host has locked files in this directory; stop the VM on both hosts, "
			       "and check its disks");
	return 0;
}

/* ---- reading ---- */

static int check_unchanged(struct nas_node *n, const struct nas_attr *now, struct err *err)
{
	bool has_changed;

	if (n->share->host || !n->uses[NAS_USE_READ] || !now->mode)
		return 0;
	pthread_mutex_lock(&n->attr_mutex);
	has_changed = now->size != n->held_as.size || memcmp(&now->mtime, &n->held_as.mtime, sizeof(now->mtime));
	pthread_mutex_unlock(&n->attr_mutex);
	return has_changed ? err_set(err, ERR_STALE, "another host has changed the file while it was read") : 0;
}

/* Reads from the start of the range, until the first short answer.  Returns the result of a call. */
static int read_window(struct nas_node *n, uint8_t *buf, size_t len, uint64_t off, struct nas_call *sum)
{
	const uint32_t unit = n->share->limits.read_bytes;
	const size_t count = min_u64(div_up(len, unit), NAS_WINDOW);
	struct nas_call call[NAS_WINDOW], *calls[NAS_WINDOW] = { 0 };

	for (size_t i = 0; i < count; i++) {
		call[i] = (struct nas_call){ .procedure = NAS_READ,
					     .handle = &n->handle,
					     .buf = buf + i * unit,
					     .off = off + i * unit,
					     .len = (uint32_t)min_u64(len - i * unit, unit) };
		calls[i] = &call[i];
	}
	nas_call_many(n->share->files, calls, count);
	sum->count = 0;
	for (size_t i = 0; i < count; i++) {
		if (call[i].result)
			return call[i].result;
		sum->count += call[i].count;
		sum->eof = call[i].eof;
		sum->attr = call[i].attr;
		if (call[i].count < call[i].len)
			break;
	}
	return 0;
}

ssize_t nas_read(struct vmfs_inode *inode, void *buf, size_t len, uint64_t off, struct err *err)
{
	struct nas_node *n = node_of(inode);
	struct nas_retry retry = { .share = n->share, .operation = "cannot read" };
	struct nas_call sum = { 0 };
	size_t done = 0;
	int r = check_data(n, err);

	while (!r && done < len && !sum.eof) {
		do
			r = read_window(n, (uint8_t *)buf + done, len - done, off + done, &sum);
		while (nas_again(&retry, &r, err));
		if (!r)
			r = check_unchanged(n, &sum.attr, err);
		done += sum.count;
	}
	return r ? r : (ssize_t)done;
}

/* ---- writing ---- */

struct writer {
	struct nas_node *node;
	struct nas_call call[NAS_WINDOW];
	size_t n;
};

static void note_written(struct nas_node *n, const struct nas_call *call)
{
	pthread_mutex_lock(&n->attr_mutex);
	n->attr.size = max_u64(n->attr.size, call->off + call->count);
	pthread_mutex_unlock(&n->attr_mutex);
	n->has_new_times = true;
}

/* The server may take only a part of a write. */
static int send_window(struct writer *w, struct err *err)
{
	int r = 0;

	while (!r && w->n) {
		size_t left = 0;

		r = nas_change(w->node->share, w->call, w->n, "cannot write", err);
		for (struct nas_call *c = w->call; c < w->call + w->n; c++) {
			if (c->result || !c->count)
				continue;
			note_written(w->node, c);
			c->buf = (uint8_t *)c->buf + c->count;
			c->off += c->count;
			c->len -= c->count;
			c->count = 0;
			if (c->len)
				w->call[left++] = *c;
		}
		w->n = left;
	}
	return r;
}

static int add_piece(struct writer *w, const struct vmfs_piece *p, struct err *err)
{
	static uint8_t zeroes[NAS_BLOCK_BYTES];
	const struct nas_limits *limits = &w->node->share->limits;
	int r = 0;

	if (!range_ok(p->off, p->len, limits->file_bytes))
		return err_set(err, ERR_TOO_BIG, "the server's files have at most %llu bytes",
			       (unsigned long long)limits->file_bytes);
	for (size_t at = 0; !r && at < p->len; at += limits->write_bytes) {
		w->call[w->n++] = (struct nas_call){
			.procedure = NAS_WRITE,
			.handle = &w->node->handle,
			.buf = p->buf ? (uint8_t *)(uintptr_t)p->buf + at : zeroes,
			.off = p->off + at,
			.len = (uint32_t)min_u64(p->len - at, limits->write_bytes),
		};
		if (w->n == NAS_WINDOW)
			r = send_window(w, err);
	}
	return r;
}

int nas_write_many(struct vmfs_inode *inode, struct vmfs_piece *pieces, size_t n, struct err *err)
{
	struct writer w;
	int r = check_data(node_of(inode), err);

	w.node = node_of(inode);
	w.n = 0;
	if (!r)
		r = nas_use(w.node, NAS_USE_CHANGE, err);
	if (r)
		return r;
	for (size_t i = 0; !r && i < n; i++)
		r = add_piece(&w, &pieces[i], err);
	if (!r)
		r = send_window(&w, err);
	nas_unuse(w.node, NAS_USE_CHANGE);
	return r;
}

ssize_t nas_append(struct vmfs_inode *inode, const void *buf, size_t len, uint64_t *off, struct err *err)
{
	struct nas_node *n = node_of(inode);
	struct nas_attr attr;
	int r;

	pthread_mutex_lock(&n->names);
	r = nas_use(n, NAS_USE_CHANGE, err);
	if (!r) {
		r = nas_node_attr(n, &attr, err);
		*off = attr.size;
		if (!r)
			r = nas_write_many(inode, &(struct vmfs_piece){ buf, len, *off }, 1, err);
		nas_unuse(n, NAS_USE_CHANGE);
	}
	pthread_mutex_unlock(&n->names);
	return r ? r : (ssize_t)len;
}

/* ---- attributes ---- */

/* Leaves out what is already so, because a change takes the lock.  The ctime cannot be set. */
static unsigned differences(unsigned mask, const struct vmfs_attr *want, const struct vmfs_attr *now)
{
	const uint32_t mode = S_ISLNK(now->mode) ? now->mode : want->mode & ~NAS_OTHERS_WRITE;

	mask &= ~(unsigned)VMFS_SET_CTIME;
	if ((mode & 07777) == (now->mode & 07777))
		mask &= ~(unsigned)VMFS_SET_MODE;
	if (want->uid == now->uid)
		mask &= ~(unsigned)VMFS_SET_UID;
	if (want->gid == now->gid)
		mask &= ~(unsigned)VMFS_SET_GID;
	if (want->atime == now->atime)
		mask &= ~(unsigned)VMFS_SET_ATIME;
	return mask;
}

static struct nas_call setattr_call(struct nas_node *n, unsigned mask, const struct vmfs_attr *want)
{
	return (struct nas_call){
		.procedure = NAS_SETATTR,
		.handle = &n->handle,
		.set = mask,
		.to = { .mode = nas_owned_mode(n, want->mode),
			.uid = want->uid,
			.gid = want->gid,
			.size = want->size,
			.atime.s = want->atime,
			.mtime.s = want->mtime },
	};
}

/* For what fencing does not depend on, and a host's user cannot change. */
static int set_as_root(struct nas_node *n, unsigned mask, const struct vmfs_attr *want, struct err *err)
{
	struct nas_call call = setattr_call(n, mask, want);
	const int r = nas_ask(n->share, &call, "cannot change the attributes", err);

	nas_node_note(n, &call.attr, true);
	return r;
}

static int set_as_owner(struct nas_node *n, unsigned mask, const struct vmfs_attr *want, struct err *err)
{
	struct nas_call call = setattr_call(n, mask, want);
	const int r = nas_change(n->share, &call, 1, "cannot change the attributes", err);

	if (!r && mask & VMFS_SET_SIZE) {
		pthread_mutex_lock(&n->attr_mutex);
		n->attr.size = want->size;
		pthread_mutex_unlock(&n->attr_mutex);
	}
	nas_node_note(n, &call.attr, true);
	return r;
}

static int set_original(struct nas_node *n, unsigned mask, const struct vmfs_attr *want, struct err *err)
{
	struct vmfs_attr now;
	int r = 0;

	pthread_mutex_lock(&n->use_mutex);
	nas_attr_known(inode_of(n), &now);
	if (n->is_owned)
		r = nas_set_original(n, mask & VMFS_SET_UID ? want->uid : now.uid,
				     mask & VMFS_SET_MODE ? want->mode : now.mode, err);
	pthread_mutex_unlock(&n->use_mutex);
	return r;
}

static int set_owned(struct nas_node *n, unsigned mask, const struct vmfs_attr *want, struct err *err)
{
	const unsigned own = mask & ~(unsigned)(VMFS_SET_UID | VMFS_SET_GID);
	int r = nas_use(n, NAS_USE_CHANGE, err);

	if (r)
		return r;
	if (own)
		r = set_as_owner(n, own, want, err);
	if (!r && mask & VMFS_SET_GID)
		r = set_as_root(n, VMFS_SET_GID, want, err);
	if (!r && mask & (VMFS_SET_UID | VMFS_SET_MODE))
		r = set_original(n, mask, want, err);
	nas_unuse(n, NAS_USE_CHANGE);
	return r;
}

int nas_setattr(struct vmfs_inode *inode, unsigned mask, struct vmfs_attr *attr, struct err *err)
{
	struct nas_node *n = node_of(inode);
	struct vmfs_attr now;
	int r = mask & VMFS_SET_SIZE ? check_data(n, err) : 0;

	if (!r && !n->share->host)
		r = err_set(err, ERR_READ_ONLY, "the share is mounted read-only");
	if (!r && mask & VMFS_SET_UID && nas_is_host_user(attr->uid))
		r = err_set(err, ERR_INVALID, "user %u is reserved for the hosts of a share", attr->uid);
	if (!r)
		r = nas_getattr(inode, &now, err);
	if (r)
		return r;
	mask = differences(mask, attr, &now);
	if (mask)
		r = S_ISLNK(n->type) ? set_as_root(n, mask, attr, err) : set_owned(n, mask, attr, err);
	if (!r)
		nas_attr_known(inode, attr);
	return r;
}

/* ---- holes ---- */

/* Writes only the pages that are not zeroes, so that a hole stays one. */
static int zero_block(struct vmfs_inode *inode, uint8_t *buf, size_t len, uint64_t off, struct err *err)
{
	struct vmfs_piece pieces[NAS_BLOCK_BYTES / PAGE_BYTES + 1];
	const ssize_t got = nas_read(inode, buf, len, off, err);
	size_t n = 0;

	if (got < 0)
		return (int)got;
	for (size_t at = 0, page; at < (size_t)got; at += page) {
		page = min_u64((size_t)got - at, PAGE_BYTES - (off + at) % PAGE_BYTES);
		if (mem_is_zero(buf + at, page))
			continue;
		if (n && pieces[n - 1].off + pieces[n - 1].len == off + at)
			pieces[n - 1].len += page;
		else
			pieces[n++] = (struct vmfs_piece){ .len = page, .off = off + at };
	}
	return nas_write_many(inode, pieces, n, err);
}

static int zero_range(struct vmfs_inode *inode, bool extends, uint64_t off, uint64_t end, struct err *err)
{
	MEM_AUTO uint8_t *buf = mem_alloc(NAS_BLOCK_BYTES);
	struct nas_node *n = node_of(inode);
	struct nas_attr attr = { 0 };
	int r = buf ? nas_node_attr(n, &attr, err) : err_set(err, ERR_NOMEM, "cannot zero a range");

	for (; !r && off < min_u64(end, attr.size); off += NAS_BLOCK_BYTES) {
		r = nas_pause(n->share, NAS_CANCELLABLE, 0, err);
		if (!r)
			r = zero_block(inode, buf, min_u64(end - off, NAS_BLOCK_BYTES), off, err);
	}
	if (!r && extends && end > attr.size)
		r = set_as_owner(n, VMFS_SET_SIZE, &(struct vmfs_attr){ .size = end }, err);
	return r;
}

int nas_fallocate(struct vmfs_inode *inode, unsigned flags, uint64_t off, uint64_t len, const struct progress *progress,
		  struct err *err)
{
	struct nas_node *n = node_of(inode);
	int r = check_data(n, err);

	(void)progress;
	if (!r && (flags & VMFS_FALLOC_EAGER_ZERO || !(flags & (VMFS_FALLOC_PUNCH_HOLE | VMFS_FALLOC_ZERO_RANGE))))
		r = err_sys(err, EOPNOTSUPP, "cannot reserve space on an NFS share");
	if (!r && !range_ok(off, len, INT64_MAX))
		r = err_set(err, ERR_TOO_BIG, "the range is too large");
	if (!r)
		r = nas_use(n, NAS_USE_CHANGE, err);
	if (r)
		return r;
	r = zero_range(inode, !(flags & VMFS_FALLOC_KEEP_SIZE), off, off + len, err);
	nas_unuse(n, NAS_USE_CHANGE);
	return r;
}

/* The length of a file that no other host can change is known. */
static int length_of(struct nas_node *n, uint64_t *size, struct err *err)
{
	struct vmfs_attr attr;
	int r = 0;

	if (n->uses[NAS_USE_READ] || n->uses[NAS_USE_HOLD])
		nas_attr_known(inode_of(n), &attr);
	else
		r = nas_getattr(inode_of(n), &attr, err);
	*size = r ? 0 : attr.size;
	return r;
}

int nas_map(struct vmfs_inode *inode, uint64_t off, uint64_t len, struct vmfs_extent *ext, int max, struct err *err)
{
	uint64_t size;
	const int r = length_of(node_of(inode), &size, err);

	if (r || off >= size || !len || max < 1)
		return r;
	*ext = (struct vmfs_extent){ .kind = VMFS_EXT_DATA, .file_off = off, .len = min_u64(len, size - off) };
	return 1;
}

int nas_seek_hole(struct vmfs_inode *inode, uint64_t off, uint64_t *found, struct err *err)
{
	const int r = length_of(node_of(inode), found, err);

	return r || off < *found ? r : err_sys(err, ENXIO, "the offset is beyond the end of the file");
}

int nas_seek_data(struct vmfs_inode *inode, uint64_t off, uint64_t *found, struct err *err)
{
	const int r = nas_seek_hole(inode, off, found, err);

	*found = off;
	return r;
}
