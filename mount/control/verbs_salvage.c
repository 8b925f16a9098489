/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Copying the readable parts of a damaged file. */
#include "mount/private.h"

#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"
#include "vmfs/lvm/volume.h"

#define BUFFER_BYTES ((size_t)1 << 20)

struct salvage {
	struct verb_env *env;
	const char *path;
	struct vmfs_inode *inode;
	uint64_t size;
	int fd;
	bool stream; /* @fd cannot seek, so holes are written as zeroes */
	char *buf;
	struct vmfs_damage *damage, loss; /* @loss is not in @losses yet */
	size_t ndamage, next_damage;
	json_t *losses;
};

static void flush_loss(struct salvage *s)
{
	json_t *o = s->loss.len ? js_add(s->losses) : NULL;

	if (!o)
		return;
	js_u64(o, "offset", s->loss.off);
	js_u64(o, "length", s->loss.len);
	js_str(o, "reason", s->loss.reason);
}

static void add_loss(struct salvage *s, uint64_t off, uint64_t len, const char *reason)
{
	if (s->loss.reason != reason || s->loss.off + s->loss.len != off) {
		flush_loss(s);
		s->loss = (struct vmfs_damage){ .off = off, .reason = reason };
	}
	s->loss.len += len;
}

static int put_zeroes(struct salvage *s, uint64_t len, struct err *err)
{
	int r = 0;

	if (!s->stream)
		return lseek(s->fd, (off_t)len, SEEK_CUR) < 0 ? err_sys(err, errno, "cannot seek in the copy") : 0;
	memset(s->buf, 0, min_u64(len, BUFFER_BYTES));
	for (uint64_t at = 0; at < len && !r; at += BUFFER_BYTES)
		r = verb_write_all(s->env, s->path, s->fd, s->buf, min_u64(len - at, BUFFER_BYTES), err);
	return r;
}

/* Read at most *@len bytes at @off. Returns 1 if they are in the buffer, and 0 if they are zeroes. */
static int fetch(struct salvage *s, uint64_t off, uint64_t *len, struct err *err)
{
	struct vmfs_extent e;
	ssize_t n = vmfs_map(s->inode, off, *len, &e, 1, err);

	if (n > 0 && (e.kind == VMFS_EXT_HOLE || e.kind == VMFS_EXT_TBZ)) {
		*len = e.len;
		return 0;
	}
	if (n > 0) {
		*len = min_u64(e.len, BUFFER_BYTES);
		n = vmfs_read(s->inode, s->buf, *len, off, err);
	}
	if (n <= 0)
		return n ? (int)n : err_set(err, ERR_STALE, "the file was truncated during the copy");
	*len = (uint64_t)n;
	return 1;
}

/* Limit *@len to a range that is entirely inside or outside the known damage. Returns the reason, if inside. */
static const char *clip_to_damage(struct salvage *s, uint64_t off, uint64_t *len)
{
	for (; s->next_damage < s->ndamage; s->next_damage++) {
		const struct vmfs_damage *d = &s->damage[s->next_damage];

		if (off >= d->off + d->len)
			continue;
		*len = min_u64(*len, (off < d->off ? d->off : d->off + d->len) - off);
		return off < d->off ? NULL : d->reason;
	}
	return NULL;
}

/* The step shrinks to one sector near an error, and grows again after it. */
static int copy_readable(struct salvage *s, struct err *err)
{
	const uint64_t sector = vmfs_volume_sector(vmfs_get_volume(s->env->fs));
	uint64_t step = BUFFER_BYTES;

	for (uint64_t off = 0; off < s->size;) {
		uint64_t len = min_u64(step, s->size - off);
		const char *reason = clip_to_damage(s, off, &len);
		int r = fetch(s, off, &len, err);
		const bool failed = r == -EIO || r == -EUCLEAN || r == -ENODATA;
		/* Only a device error can be limited to a sector; the known damage is listed anyway. */
		const uint64_t unit = reason ? BUFFER_BYTES : sector;

		if (failed && len > unit) {
			step = max_u64(round_down(len / 2, unit), unit);
			continue;
		}
		if (r < 0 && !failed)
			return r;
		if (reason || failed)
			add_loss(s, off, len, reason ? reason : "read error");
		r = r > 0 ? verb_write_all(s->env, s->path, s->fd, s->buf, len, err) : put_zeroes(s, len, err);
		if (r)
			return r;
		off += len;
		step = failed ? unit : min_u64(2 * step, s->size);
		if (!progress_report(s->env->progress, s->path, off, s->size, "bytes"))
			return err_set(err, ERR_INTERRUPTED, "stopped");
	}
	flush_loss(s);
	return 0;
}

static int salvage_file(struct salvage *s, struct err *err)
{
	MEM_AUTO struct vmfs_damage *found = NULL;
	int r = vmfs_verify(s->inode, &found, &s->ndamage, err);
	struct vmfs_damage all = { 0, s->size, "the block map is partly unreadable and cannot be verified" };

	s->damage = found;
	if (r == -EIO || r == -ENODATA) {
		s->damage = &all;
		s->ndamage = 1;
	} else if (r && !s->ndamage) {
		return r;
	}
	r = !s->stream && ftruncate(s->fd, (off_t)s->size) ? err_sys(err, errno, "cannot set the size of the copy")
							   : copy_readable(s, err);
	s->damage = NULL;
	return r;
}

int verb_salvage(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	MEM_AUTO char *buf = mem_aligned(4096, BUFFER_BYTES);
	char path[ARG_PATH_MAX];
	struct salvage s = { .env = env, .path = path, .fd = fd, .stream = arg_bool(args, "stream"), .buf = buf };
	struct vmfs_attr a;
	int r;

	if (!buf)
		return err_set(err, ERR_NOMEM, "cannot allocate a buffer");
	r = verb_open_file(env, args, fd, path, sizeof(path), &s.inode, &a, err);
	if (r)
		return r;
	s.size = a.size;
	s.losses = js_arr(res, "losses");
	js_attr(res, &a);
	r = a.type == VMFS_T_RDM ? err_set(err, ERR_UNSUPPORTED,
					   "a raw device mapping cannot be salvaged; its data is on another LUN")
				 : salvage_file(&s, err);
	if (r)
		err_wrap(err, "%s", path);
	vmfs_iput(s.inode, 1);
	return r;
}
