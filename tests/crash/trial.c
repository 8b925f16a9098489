/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tests/crash/trial.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "tests/lib/keep.h"
#include "vmfs/mkfs/format.h"

const unsigned trial_versions[TRIAL_VERSIONS] = { 5, 6 };

int trial_fail(struct trial *t, const char *what, const struct err *err)
{
	snprintf(t->why, sizeof(t->why), "%s: %.800s", what, err ? err->msg : "");
	return -1;
}

/* ---- comparing with several states ---- */

#define SECTOR 512u

/* Each byte of @got is what it was in some state in which the file reached so far. */
static bool bytes_known(const struct trial *t, uint64_t id, uint64_t off, const uint8_t *got,
			size_t len)
{
	for (size_t k = 0; k < len; k++) {
		bool known = false;

		for (unsigned i = t->durable; !known && i <= t->started; i++) {
			const struct sh_node *n = sh_by_id(&t->state[i], id);
			uint8_t want;

			known = n && sh_read(n, &want, 1, off + k) == 1 && want == got[k];
		}
		if (!known)
			return false;
	}
	return true;
}

/* Is @got what sector @off of file @id was in some state since the last durable one?  A sector in
 * which the file ended in one of them may be a mixture: what is written up to the new end keeps what
 * is behind it, and the loss of the new length makes that visible again. */
static bool sector_known(const struct trial *t, uint64_t id, uint64_t off, const uint8_t *got,
			 size_t len)
{
	bool end = false;

	for (unsigned i = t->durable; i <= t->started; i++) {
		const struct sh_node *n = sh_by_id(&t->state[i], id);
		uint8_t want[SECTOR] = { 0 };

		if (!n)
			continue;
		sh_read(n, want, len, off);
		if (!memcmp(want, got, len))
			return true;
		end |= n->size > off && n->size < off + len;
	}
	return end && bytes_known(t, id, off, got, len);
}

/* The same for a larger piece, which all of it is often. */
static bool piece_known(const struct trial *t, uint64_t id, uint64_t off, const uint8_t *got,
			size_t len)
{
	static uint8_t want[65536];

	for (unsigned i = t->durable; i <= t->started; i++) {
		const struct sh_node *n = sh_by_id(&t->state[i], id);

		if (n && sh_read(n, want, len, off) == len && !memcmp(want, got, len))
			return true;
	}
	return false;
}

static int read_extent(const struct trial *t, const struct sh_node *n, struct vmfs_inode *inode,
		       uint64_t off, uint64_t len, char *why)
{
	static uint8_t buf[65536];
	struct err err;

	while (len) {
		size_t part = (size_t)min_u64(len, sizeof(buf) - off % SECTOR);

		if (vmfs_read(inode, buf, part, off, &err) != (ssize_t)part) {
			snprintf(why, CMP_WHY, "%s: read: %.500s", sh_path(n), err.msg);
			return -1;
		}
		bool known = piece_known(t, n->id, off, buf, part);

		for (size_t p = 0, k; !known && p < part; p += k) {
			k = (size_t)min_u64(SECTOR - (off + p) % SECTOR, part - p);
			if (sector_known(t, n->id, off + p, buf + p, k))
				continue;
			snprintf(why, CMP_WHY,
				 "%s: bytes %llu+%zu are from nowhere (%02x %02x %02x "
				 "%02x)", sh_path(n), (unsigned long long)(off + p), k, buf[p],
				 buf[p + 1], buf[p + 2], buf[p + 3]);
			return -1;
		}
		off += part;
		len -= part;
	}
	return 0;
}

/* A hole: each sector of it was zero at some time. */
static int check_hole(const struct trial *t, const struct sh_node *n, uint64_t off, uint64_t len,
		      char *why)
{
	static const uint8_t zeroes[SECTOR];

	for (unsigned i = t->durable; i <= t->started; i++) {
		const struct sh_node *m = sh_by_id(&t->state[i], n->id);

		for (size_t c = 0; m && c < m->room; c++) {
			uint64_t at = m->pages[c].index * SH_PAGE;

			if (!m->pages[c].data || at < off || at >= off + len)
				continue;
			for (unsigned s = 0; s < SH_PAGE; s += SECTOR) {
				size_t k = (size_t)min_u64(SECTOR, at + s < off + len ?
							   off + len - at - s : 0);

				if (!k || sector_known(t, n->id, at + s, zeroes, k))
					continue;
				snprintf(why, CMP_WHY, "%s: bytes %llu+%zu are lost", sh_path(n),
					 (unsigned long long)(at + s), k);
				return -1;
			}
		}
	}
	return 0;
}

static int compare_content(void *ctx, const struct sh_node *n, struct vmfs_inode *inode,
			   char why[CMP_WHY])
{
	const struct trial *t = ctx;
	struct vmfs_extent ext[32];
	uint64_t off = 0;
	struct err err;

	while (off < n->size) {
		int k = vmfs_map(inode, off, n->size - off, ext, 32, &err);

		if (k <= 0) {
			snprintf(why, CMP_WHY, "%s: map: %.500s", sh_path(n), k ? err.msg
				 : "nothing");
			return -1;
		}
		for (int i = 0; i < k; i++) {
			bool none = ext[i].kind == VMFS_EXT_HOLE || ext[i].kind == VMFS_EXT_TBZ;

			if (none ? check_hole(t, n, off, ext[i].len, why)
				 : read_extent(t, n, inode, off, ext[i].len, why))
				return -1;
			off += ext[i].len;
		}
	}
	return 0;
}

/* Is what step @k needs there in @s, and what it must not find not? */
static bool can_step(const struct trial *t, const struct shadow *s, unsigned k)
{
	const struct step *st = &t->sc->steps[k];
	const char *paths[] = { st->path, st->to };

	for (size_t i = 0; i < ARRAY_LEN(paths); i++) {
		char dir[1024] = "";
		char *slash;

		if (!paths[i])
			continue;
		snprintf(dir, sizeof(dir), "%s", paths[i]);
		slash = strrchr(dir, '/');
		*slash = 0;
		if (!sh_by_path(s, paths[i]) != !sh_by_path(&t->state[k], paths[i]) ||
		    (dir[0] && !sh_by_path(s, dir)))
			return false;
	}
	return true;
}

/* The first operation that a host has lost. */
struct position {
	unsigned step;
	uint64_t file; /* ST_MANY and ST_UNMANY have an operation for each file, and a commit can follow any of them */
};

static void next_position(const struct trial *t, unsigned host, struct position *p)
{
	const struct step *s = &t->sc->steps[p->step];
	const bool divisible = (p->step & 1) == host && (s->kind == ST_MANY || s->kind == ST_UNMANY);

	p->file++;
	if (!divisible || p->file >= s->len)
		*p = (struct position){ .step = p->step + 1 };
}

/* What is left when each of two hosts has lost what it did from a position on: @end of the one that did the even
 * steps, and of the other.  -1: a step that is left needs one that is not. */
static int mixed_state(const struct trial *t, const struct position end[2], struct shadow *s)
{
	struct script_state sh = { .shadow = s };
	struct err err;
	int rc = 0;

	shadow_init(s, t->version);
	for (unsigned k = 0; !rc && t->sc->setup[k].kind; k++)
		rc = step_do(&sh, &t->sc->setup[k], 10000 + k, &err);
	for (unsigned k = 0; !rc && k < t->started; k++) {
		const struct position *lost = &end[k & 1];
		const bool partial = k == lost->step && lost->file;
		struct step step = t->sc->steps[k];

		if (partial)
			step.len = lost->file;
		if (k < lost->step || partial)
			rc = can_step(t, s, k) ? step_do(&sh, &step, k, &err) : -1;
		s->next_id = t->state[k + 1].next_id;   /* the same objects as in all states */
	}
	script_drop_held(&sh, false);
	return rc ? -1 : 0;
}

/* What two hosts did to different objects gets durable in any order. */
static bool compare_mixed(struct trial *t, struct vmfs_fs *fs)
{
	const struct position first = { .step = t->durable };
	char why[CMP_WHY];
	struct position end[2];

	for (end[0] = first; end[0].step <= t->started; next_position(t, 0, &end[0]))
		for (end[1] = first; end[1].step <= t->started; next_position(t, 1, &end[1])) {
			shadow_fini(&t->mixed);
			if (!mixed_state(t, end, &t->mixed) &&
			    !shadow_compare_root(&t->mixed, fs, compare_content, t, why))
				return true;
		}
	return false;
}

/* The volume is in some state between durable and started: *found. */
static int compare_states(struct trial *t, struct vmfs_fs *fs, const struct shadow **found)
{
	char why[CMP_WHY], last[CMP_WHY] = "";

	for (unsigned i = t->started + 1; i-- > t->durable;) {
		if (!shadow_compare_root(&t->state[i], fs, compare_content, t, why)) {
			*found = &t->state[i];
			return 0;
		}
		if (strlen(last) < sizeof(last) / 2)
			snprintf(last + strlen(last), sizeof(last) - strlen(last),
				 "\n    not state %u: %.300s", i, why);
	}
	*found = &t->mixed;
	if (t->two_hosts && compare_mixed(t, fs))
		return 0;
	snprintf(t->why, sizeof(t->why), "no state from %u to %u:%.900s", t->durable, t->started,
		 last);
	return -1;
}

int trial_open(struct bio_dev *dev, struct vmfs_fs **fs, struct err *err)
{
	const struct vmfs_open_params op = {
		.flags = VMFS_OPEN_RDWR | VMFS_OPEN_NO_COMMIT_THREAD, .cache_bytes = 256 << 10,
		/* what the host tries again until its lease ends takes that long when the power is
		 * off */
		.beat_ms = 500, .lease_ms = 3000,
	};

	return keep_vmfs_open(dev, &op, fs, err);
}

int trial_open_shared(struct bio_dev *dev, struct vmfs_fs **fs, struct err *err)
{
	const struct vmfs_open_params op = {
		.flags = VMFS_OPEN_RDWR | VMFS_OPEN_SHARED, .cache_bytes = 256 << 10,
		.beat_ms = 500, .lease_ms = 3000, .poll_ms = 1,
	};

	return keep_vmfs_open(dev, &op, fs, err);
}

int trial_verify(struct trial *t, struct bio_dev *dev, struct vmfs_fs *fs)
{
	struct err err = { 0 };
	const struct shadow *found;
	int rc = compare_states(t, fs, &found);

	if (rc) {
		vmfs_abandon(fs);
		return rc;
	}
	if (vmfs_close(fs, &err))
		return trial_fail(t, "close after recovery", &err);
	if (fsck_silent_keep(dev, t->why))
		return -1;
	if (trial_open(dev, &fs, &err))
		return trial_fail(t, "second open", &err);
	rc = shadow_compare_root(found, fs, compare_content, t, t->why);
	if (rc) {
		vmfs_abandon(fs);
		return rc;
	}
	if (vmfs_close(fs, &err))
		return trial_fail(t, "second close", &err);
	return fsck_silent_keep(dev, t->why);
}

int trial_prepare(struct trial *t)
{
	const struct vmfs_format_params fp = { .version = t->version, .label = "crash" };
	struct vmfs_open_params op = { .flags = VMFS_OPEN_RDWR };
	struct script_state st = { 0 };
	struct bio_dev *h;
	struct err err = { 0 };
	int rc = 0;

	if (bio_mem_open(t->sc->size ? t->sc->size : VMFS_FORMAT_MIN_BYTES, 512, &t->base, &err) ||
	    vmfs_format(t->base, &fp, NULL, &err) || bio_mem_share(t->base, &h, &err) ||
	    vmfs_open(&h, 1, &op, &st.fs, &err))
		return trial_fail(t, "prepare", &err);
	while (t->sc->steps[t->nsteps].kind)
		t->nsteps++;
	t->state = calloc(t->nsteps + 1, sizeof(*t->state));
	for (unsigned i = 0; i <= t->nsteps; i++) {
		struct script_state sh = { .shadow = &t->state[i] };

		shadow_init(&t->state[i], t->version);
		for (unsigned k = 0; !rc && t->sc->setup[k].kind; k++) {
			st.shadow = i ? NULL : &t->state[0];
			if (!i)
				rc = step_do(&st, &t->sc->setup[k], 10000 + k, &err);
			else
				rc = step_do(&sh, &t->sc->setup[k], 10000 + k, &err);
		}
		for (unsigned k = 0; !rc && k < i; k++)
			rc = step_do(&sh, &t->sc->steps[k], k, &err);
		if (rc)
			return trial_fail(t, "prepare", &err);
		script_drop_held(&sh, false);
	}
	script_drop_held(&st, true);
	return vmfs_close(st.fs, &err) ? trial_fail(t, "prepare: close", &err) : 0;
}

void trial_finish(struct trial *t)
{
	for (unsigned i = 0; t->state && i <= t->nsteps; i++)
		shadow_fini(&t->state[i]);
	shadow_fini(&t->mixed);
	free(t->state);
	bio_close(t->base);
}
