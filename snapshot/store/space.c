/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Claims of free space.  A claim is a file in the root of a VMFS datastore, which its owner keeps open, so that every
 * host can tell whether it still counts.  It has the line "VERSION GOAL PREFIX": the files whose paths below the root
 * begin with PREFIX will have GOAL bytes allocated.  Each claimant first writes its claim, and then reads the others.
 */
#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/mounts.h"
#include "common/number.h"
#include "common/str.h"
#include "snapshot/store/store.h"

#define CLAIM_NAME ".lunette-claim-"
#define CLAIM_VERSION "1"
#define LEAST_CLAIM (16 * (uint64_t)MIB)
#define RESERVE_PERCENT 5u
#define LEAST_RESERVE (64 * (uint64_t)MIB)
#define MOST_RESERVE (16384 * (uint64_t)MIB)
#define ATTEMPTS 4u
#define MOST_PAUSE_US 250000u

struct snap_space {
	struct snap_space *next;
	struct snap_store *store;
	dev_t device;
	bool is_vmfs;
	char root[PATH_MAX], prefix[PATH_MAX]; /* of the datastore, and of the files */
	char file[PATH_MAX];		       /* of the claim; "": it is not published */
	struct snap_file *held;
};

struct budget {
	uint64_t free, claimed, reserve;
};

static thread_local struct snap_space *own_claims;

static void cut_last(char *path)
{
	char *slash = strrchr(path, '/');

	slash[slash == path] = '\0';
}

/* Finds the deepest directory of the prefix that exists. */
static bool resolve_prefix(struct snap_space *c, const char *path)
{
	const int len = (int)(strlen(path) - (str_ends_nocase(path, ".vmdk") ? strlen(".vmdk") : 0));
	MEM_AUTO char *given = str_fmt("%s%.*s", *path == '/' ? "" : "./", len, path);
	MEM_AUTO char *dir = given ? mem_strdup(given) : NULL;

	if (!dir)
		return false;
	cut_last(dir);
	while (!realpath(dir, c->root) && strchr(dir, '/') && dir[1])
		cut_last(dir);
	return *c->root && snprintf(c->prefix, PATH_MAX, "%s%s", c->root, given + strlen(dir)) < PATH_MAX;
}

/* Other filesystems can compress data or share blocks, so that less would fit than is written. */
static bool find_datastore(struct snap_space *c, const char *path)
{
	char parent[PATH_MAX];
	struct statfs fs;
	struct stat st;

	if (!c->store->is_host || !resolve_prefix(c, path) || stat(c->root, &st) || statfs(c->root, &fs))
		return false;
	c->device = st.st_dev;
	for (const struct snap_space *outer = own_claims; outer; outer = outer->next)
		if (outer->device == c->device)
			return false;
	c->is_vmfs = mounts_have_device(c->device);
	for (strcpy(parent, c->root); c->is_vmfs && parent[1]; strcpy(c->root, parent)) {
		cut_last(parent);
		if (stat(parent, &st) || st.st_dev != c->device)
			break;
	}
	return c->is_vmfs || fs.f_type == EXT4_SUPER_MAGIC || fs.f_type == TMPFS_MAGIC;
}

static void close_directory(DIR **dir)
{
	if (*dir)
		closedir(*dir);
}

#define DIR_AUTO __attribute__((cleanup(close_directory)))

static uint64_t count_allocated(const char *prefix)
{
	const char *start = strrchr(prefix, '/') + 1;
	MEM_AUTO char *path = str_fmt("%.*s", (int)(start - prefix), prefix);
	DIR_AUTO DIR *dir = path ? opendir(path) : NULL;
	uint64_t bytes = 0;
	struct stat st;

	for (const struct dirent *e; dir && (e = readdir(dir)) != NULL;)
		if (strncmp(e->d_name, start, strlen(start)) == 0 && !fstatat(dirfd(dir), e->d_name, &st, 0) &&
		    S_ISREG(st.st_mode))
			bytes += (uint64_t)st.st_blocks * 512;
	return bytes;
}

/* Returns the prefix of the claim @file, or NULL; mem_free() it.  It takes no lock, which would disturb the owner. */
static char *parse_claim(const struct snap_space *c, const char *file, uint64_t *goal)
{
	char text[2 * PATH_MAX], *rest = text, *word;
	const int fd = open(file, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	const ssize_t len = fd < 0 ? -1 : read(fd, text, sizeof(text));

	if (fd >= 0)
		close(fd);
	if (len <= 0)
		return NULL;
	text[len - 1] = '\0';
	if (strcmp(strsep(&rest, " "), CLAIM_VERSION) != 0)
		return NULL;
	word = strsep(&rest, " ");
	return rest && number_parse(word, 0, INT64_MAX, goal) ? str_fmt("%s/%s", c->root, rest) : NULL;
}

/* What the owner of the claim @file has yet to write.  Removes a claim whose owner has ended. */
static uint64_t read_claim(const struct snap_space *c, const char *file)
{
	MEM_AUTO char *prefix = NULL;
	struct snap_file *f;
	uint64_t goal = 0;

	if (!sf_open(c->store, file, SNAP_WRITE | SNAP_CONTENT | SNAP_NOFOLLOW, &f, NULL)) {
		(void)unlink(file);
		sf_close(f);
		return 0;
	}
	prefix = parse_claim(c, file, &goal);
	return prefix ? goal - min_u64(goal, count_allocated(prefix)) : 0;
}

static uint64_t count_other_claims(const struct snap_space *c)
{
	DIR_AUTO DIR *dir = opendir(c->root);
	uint64_t bytes = 0;

	for (const struct dirent *e; dir && (e = readdir(dir)) != NULL;) {
		MEM_AUTO char *file = NULL;

		if (strncmp(e->d_name, CLAIM_NAME, strlen(CLAIM_NAME)) == 0)
			file = str_fmt("%s/%s", c->root, e->d_name);
		if (file && strcmp(file, c->file) != 0)
			bytes += read_claim(c, file);
	}
	return bytes;
}

/* A claim is older than its files, so it cannot be missed for a file that has been seen. */
static bool is_claimed(const struct snap_space *c, const char *file)
{
	DIR_AUTO DIR *dir = opendir(c->root);

	for (const struct dirent *e; dir && (e = readdir(dir)) != NULL;) {
		MEM_AUTO char *claim = NULL, *prefix = NULL;
		uint64_t goal;

		if (strncmp(e->d_name, CLAIM_NAME, strlen(CLAIM_NAME)) == 0)
			claim = str_fmt("%s/%s", c->root, e->d_name);
		prefix = claim ? parse_claim(c, claim, &goal) : NULL;
		if (prefix && strncmp(file, prefix, strlen(prefix)) == 0)
			return true;
	}
	return false;
}

/* The test locks the file for a moment, which would make a copy fail that is about to open it. */
static bool is_written(const struct snap_space *c, const char *file)
{
	struct snap_file *f;
	int r;

	if (strncmp(file, c->prefix, strlen(c->prefix)) == 0 ||
	    !(str_ends_nocase(file, "-flat.vmdk") || str_ends_nocase(file, "-delta.vmdk") ||
	      str_ends_nocase(file, "-sesparse.vmdk")) ||
	    is_claimed(c, file))
		return false;
	r = sf_open(c->store, file, SNAP_CONTENT, &f, NULL);
	if (!r)
		sf_close(f);
	return r == -EBUSY;
}

/* Does a VM on any host write to a disk in @path, or up to @depth directories below? */
static bool has_written_disk(const struct snap_space *c, const char *path, unsigned depth)
{
	DIR_AUTO DIR *dir = opendir(path);

	for (const struct dirent *e; dir && (e = readdir(dir)) != NULL;) {
		MEM_AUTO char *file = *e->d_name == '.' ? NULL : str_fmt("%s/%s", path, e->d_name);

		if (file && (e->d_type == DT_DIR ? depth && has_written_disk(c, file, depth - 1) : is_written(c, file)))
			return true;
	}
	return false;
}

/* The reserve is determined only if it decides about @wanted. */
static uint64_t find_available(const struct snap_space *c, uint64_t wanted, struct budget *b)
{
	uint64_t left, reserve;
	struct statfs fs;

	*b = (struct budget){ .claimed = c->is_vmfs ? count_other_claims(c) : 0 };
	if (statfs(c->root, &fs))
		return UINT64_MAX;
	b->free = (uint64_t)(geteuid() ? fs.f_bavail : fs.f_bfree) * (uint64_t)fs.f_frsize;
	left = b->free - min_u64(b->free, b->claimed);
	reserve = (uint64_t)fs.f_blocks * (uint64_t)fs.f_frsize / 100 * RESERVE_PERCENT;
	reserve = min_u64(max_u64(reserve, LEAST_RESERVE), MOST_RESERVE);
	if (c->is_vmfs && left < wanted + reserve && has_written_disk(c, c->root, 2))
		b->reserve = reserve;
	return left - min_u64(left, b->reserve);
}

uint64_t snap_space_available(struct snap_store *s, const char *path, uint64_t wanted)
{
	MEM_AUTO struct snap_space *c = wanted >= LEAST_CLAIM ? mem_zalloc(sizeof(*c)) : NULL;
	struct budget budget;

	if (!c)
		return UINT64_MAX;
	c->store = s;
	return find_datastore(c, path) ? find_available(c, wanted, &budget) : UINT64_MAX;
}

static void withdraw(struct snap_space *c)
{
	if (*c->file)
		(void)unlink(c->file);
	sf_close(c->held);
	c->held = NULL;
	*c->file = '\0';
}

/* Until it is held, another claimant may take it for a leftover.  A user who may not write to the root has none. */
static bool publish(struct snap_space *c, uint64_t bytes, uint64_t random)
{
	MEM_AUTO char *text = str_fmt(CLAIM_VERSION " %" PRIu64 " %s\n", bytes + count_allocated(c->prefix),
				      c->prefix + strlen(c->root) + 1);
	struct snap_file *f;
	int r;

	if (!text || snprintf(c->file, PATH_MAX, "%s/" CLAIM_NAME "%016" PRIx64, c->root, random) >= PATH_MAX)
		r = -ENOMEM;
	else
		r = sf_open(c->store, c->file, SNAP_WRITE | SNAP_CREATE, &f, NULL);
	if (r) {
		*c->file = '\0';
		return r != -EBUSY;
	}
	r = sf_write(f, text, strlen(text), 0, NULL);
	sf_close(f);
	if (!r)
		r = sf_open(c->store, c->file, SNAP_CONTENT, &c->held, NULL);
	if (r)
		c->held = NULL;
	return r != -ENOENT && r != -EBUSY;
}

static int refuse(const struct snap_space *c, uint64_t bytes, const struct budget *b, struct err *err)
{
	char claimed[64] = "", reserve[64] = "";

	if (b->claimed)
		snprintf(claimed, sizeof(claimed), ", other copies need %" PRIu64 " MiB", div_up(b->claimed, MIB));
	if (b->reserve)
		snprintf(reserve, sizeof(reserve), ", %" PRIu64 " MiB stay free for running VMs", b->reserve / MIB);
	return err_set(err, ERR_NO_SPACE,
		       "not enough space on %s: %" PRIu64 " MiB are needed, %" PRIu64 " MiB are free%s%s; "
		       "free some space, or choose another datastore",
		       c->root, div_up(bytes, MIB), b->free / MIB, claimed, reserve);
}

/* Two claimants can see each other and both give way, so each tries again after a random time. */
static int acquire(struct snap_space *c, uint64_t bytes, struct err *err)
{
	struct budget budget;

	for (unsigned attempt = 1;; attempt++) {
		uint64_t random;
		const int r = snap_random(&random, sizeof(random), err);
		const bool is_visible = !r && (!c->is_vmfs || publish(c, bytes, random));
		const bool fits = !r && find_available(c, bytes, &budget) >= bytes;

		if (r || (fits && (is_visible || attempt == ATTEMPTS)))
			return r;
		withdraw(c);
		if (!fits && (attempt == ATTEMPTS || budget.free < bytes + budget.reserve))
			return refuse(c, bytes, &budget, err);
		usleep((useconds_t)(random % MOST_PAUSE_US));
	}
}

int snap_space_claim(struct snap_store *s, const char *path, uint64_t bytes, struct snap_space **claim, struct err *err)
{
	struct snap_space *c;
	int r = 0;

	*claim = NULL;
	if (bytes < LEAST_CLAIM)
		return 0;
	c = mem_zalloc(sizeof(*c));
	if (!c)
		return err_set(err, ERR_NOMEM, "%s", path);
	c->store = s;
	if (!find_datastore(c, path) || (r = acquire(c, bytes, err)) != 0) {
		mem_free(c);
		return r;
	}
	c->next = own_claims;
	own_claims = *claim = c;
	return 0;
}

void snap_space_release(struct snap_space **claim)
{
	struct snap_space **at = &own_claims;

	if (!*claim)
		return;
	while (*at && *at != *claim)
		at = &(*at)->next;
	if (*at)
		*at = (*claim)->next;
	withdraw(*claim);
	mem_free(*claim);
	*claim = NULL;
}
