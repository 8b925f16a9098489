/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A sector is a directory with one file, its head.  The head's name has an ID that never repeats, and the contents.
 * Compare-and-write renames the head, so of two hosts only one succeeds, and a late request finds no such name.
 * Contents that are too long for a name are in a symbolic link, which has the head's name.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "nfs/state/state.h"

#define USERS_ADDRESS NAS_SECTOR
#define FIRST_LOCK (1u << 20)
#define LOCKS ((1ull << 53) - 111) /* a prime */
#define TRIES 16
#define CHANGED 1 /* a result: another host has changed the sector meanwhile */

const struct lkm_region nas_region = { .off = 4096, .stride = NAS_SECTOR, .slots = NAS_SLOTS };

uint64_t nas_lock_address(uint64_t fileid)
{
	return FIRST_LOCK + fileid % LOCKS * NAS_SECTOR;
}

void nas_sector_blank(uint64_t voff, uint8_t *image)
{
	memset(image, 0, NAS_SECTOR);
	if (voff >= FIRST_LOCK)
		lock_encode(&(struct lock_rec){ .type = LOCK_TYPE_FD, .addr = voff }, image);
	else if (voff >= nas_region.off)
		hb_encode(&(struct hb){ .addr = voff }, image);
}

static const char *name_of(uint64_t number, char name[17])
{
	snprintf(name, 17, "%" PRIx64, number);
	return name;
}

static int fail(struct nas_state *s, uint64_t voff, int result, struct err *err)
{
	char what[80];

	snprintf(what, sizeof(what), "cannot use " NAS_DIRECTORY "/sectors/%" PRIx64, voff);
	if (result == -EUCLEAN)
		return err_set(err, ERR_CORRUPT, "%s: it is damaged", what);
	if (result == CHANGED)
		return err_set(err, ERR_IO, "%s: it does not have one valid file", what);
	/* lockmgr takes ESTALE for the end of its lease. */
	if (result == -ESTALE)
		return err_set(err, ERR_IO, "%s: the server no longer exports it", what);
	return nas_explain(s->connection, result, what, err);
}

/* ---- what this host has last seen, which is only a guess ---- */

static struct nas_sector *place_of(struct nas_state *s, uint64_t voff)
{
	return &s->known[voff / NAS_SECTOR % NAS_KNOWN_SECTORS];
}

static void remember(struct nas_state *s, const struct nas_sector *sector)
{
	pthread_mutex_lock(&s->known_mutex);
	*place_of(s, sector->voff) = *sector;
	pthread_mutex_unlock(&s->known_mutex);
}

static bool recall(struct nas_state *s, uint64_t voff, struct nas_sector *sector)
{
	pthread_mutex_lock(&s->known_mutex);
	*sector = *place_of(s, voff);
	pthread_mutex_unlock(&s->known_mutex);
	if (sector->voff == voff)
		return true;
	*sector = (struct nas_sector){ .voff = voff };
	return false;
}

/* ---- reading ---- */

static int read_link(struct nas_state *s, struct nas_sector *sector)
{
	char text[NAS_PACKED_TEXT];
	struct nas_handle link;
	int r = nas_lookup(s->connection, &s->contents, sector->head, &link, NULL);

	if (!r)
		r = nas_call(s->connection,
			     &(struct nas_call){
				     .procedure = NAS_READLINK, .handle = &link, .buf = text, .len = sizeof(text) });
	if (r)
		return r == -ENOENT || r == -ESTALE ? CHANGED : r;
	return nas_unpack(text, sector->image) == 1 ? 0 : -EUCLEAN;
}

static int read_head(struct nas_state *s, struct nas_sector *sector, const char *head)
{
	const int r = nas_unpack(head, sector->image);

	if (r < 0 || strlen(head) >= sizeof(sector->head))
		return -EUCLEAN;
	strcpy(sector->head, head);
	return r ? 0 : read_link(s, sector);
}

static int set_absent(struct nas_sector *sector)
{
	sector->dir.len = 0;
	nas_sector_blank(sector->voff, sector->image);
	return 0;
}

/* A listing can miss a file that is being renamed, but RMDIR proves that a directory is empty. */
static int confirm_absent(struct nas_state *s, struct nas_sector *sector)
{
	char name[17];
	int r;

	if (sector->voff < FIRST_LOCK)
		return CHANGED;
	r = s->writes ? nas_state_remove(s, NAS_RMDIR, &s->sectors, name_of(sector->voff, name)) : 0;
	if (r == -ENOTEMPTY || r == -EEXIST)
		return CHANGED;
	return r && r != -ENOENT ? r : set_absent(sector);
}

static int load_once(struct nas_state *s, struct nas_sector *sector)
{
	NAS_LISTING_AUTO struct nas_listing names = { 0 };
	const bool guessed = sector->dir.len;
	char name[17];
	int r = guessed ? 0 : nas_lookup(s->connection, &s->sectors, name_of(sector->voff, name), &sector->dir, NULL);

	if (r)
		return r == -ENOENT ? set_absent(sector) : r;
	r = nas_list(s->connection, &sector->dir, false, &names);
	if (r)
		return r == -ESTALE || r == -ENOENT ? CHANGED : r;
	if (!names.n && !guessed)
		return confirm_absent(s, sector);
	return names.n == 1 ? read_head(s, sector, names.entry[0].name) : CHANGED;
}

static int load(struct nas_state *s, struct nas_sector *sector)
{
	int r = load_once(s, sector);

	for (int i = 0; i < TRIES && r == CHANGED; i++) {
		sector->dir.len = 0;
		r = load_once(s, sector);
	}
	if (!r)
		remember(s, sector);
	return r;
}

int nas_sector_read(struct nas_state *s, uint64_t voff, void *image, struct err *err)
{
	struct nas_sector sector;
	int r;

	recall(s, voff, &sector);
	r = load(s, &sector);
	if (r)
		return fail(s, voff, r, err);
	memcpy(image, sector.image, NAS_SECTOR);
	return 0;
}

/* ---- changing ---- */

static int make_head(struct nas_state *s, struct nas_sector *next)
{
	const uint64_t id = s->next_id++;
	char text[NAS_PACKED_TEXT], short_head[NAS_PACKED_TEXT];
	const size_t len = nas_pack(id, next->image, text);

	if (len <= s->name_bytes) {
		memcpy(next->head, text, len + 1);
		return 0;
	}
	memcpy(next->head, short_head, nas_pack(id, NULL, short_head) + 1);
	return nas_state_call(s, &(struct nas_call){ .procedure = NAS_SYMLINK,
						     .handle = &s->contents,
						     .name = next->head,
						     .to_name = text,
						     .to.mode = 0777 });
}

static void drop_link(struct nas_state *s, const char *head)
{
	uint8_t ignored[NAS_SECTOR];

	if (nas_unpack(head, ignored) == 0)
		(void)nas_state_remove(s, NAS_REMOVE, &s->contents, head);
}

/* A directory can be renamed over an empty one, but not over one that has a head. */
static int create(struct nas_state *s, struct nas_sector *next)
{
	char temporary[17], name[17];
	int r = nas_state_make(s, NAS_MKDIR, &s->temporary, name_of(s->next_id++, temporary), &next->dir);

	if (r)
		return r;
	r = nas_state_make(s, NAS_CREATE, &next->dir, next->head, NULL);
	if (!r)
		r = nas_state_call(s, &(struct nas_call){ .procedure = NAS_RENAME,
							  .handle = &s->temporary,
							  .name = temporary,
							  .to_dir = &s->sectors,
							  .to_name = name_of(next->voff, name) });
	if (!r || r == NAS_LOST)
		return r;
	(void)nas_state_remove(s, NAS_REMOVE, &next->dir, next->head);
	(void)nas_state_remove(s, NAS_RMDIR, &s->temporary, temporary);
	return r == -ENOTEMPTY || r == -EEXIST ? CHANGED : r;
}

static int rename_head(struct nas_state *s, const struct nas_sector *old, const struct nas_sector *next)
{
	const int r = nas_state_call(s, &(struct nas_call){ .procedure = NAS_RENAME,
							    .handle = &old->dir,
							    .name = old->head,
							    .to_dir = &old->dir,
							    .to_name = next->head });

	if (!r)
		drop_link(s, old->head);
	return r == -ENOENT || r == -ESTALE ? CHANGED : r;
}

static int replace(struct nas_state *s, const struct nas_sector *old, const void *image)
{
	struct nas_sector next = { .voff = old->voff, .dir = old->dir };
	int r;

	memcpy(next.image, image, NAS_SECTOR);
	r = make_head(s, &next);
	if (r)
		return r;
	r = old->dir.len ? rename_head(s, old, &next) : create(s, &next);
	if (!r)
		remember(s, &next);
	else if (r == CHANGED)
		drop_link(s, next.head);
	return r;
}

int nas_sector_compare_write(struct nas_state *s, uint64_t voff, const void *expect, const void *image, void *found,
			     struct err *err)
{
	struct nas_sector sector;
	int r = CHANGED;

	if (recall(s, voff, &sector) && !memcmp(sector.image, expect, NAS_SECTOR))
		r = replace(s, &sector, image);
	for (int i = 0; i < TRIES && r == CHANGED; i++) {
		r = load(s, &sector);
		if (!r && memcmp(sector.image, expect, NAS_SECTOR) != 0) {
			if (found)
				memcpy(found, sector.image, NAS_SECTOR);
			return err_set(err, ERR_MISCOMPARE, "sector %#" PRIx64 " was changed by another host", voff);
		}
		if (!r)
			r = replace(s, &sector, image);
	}
	return r ? fail(s, voff, r, err) : 0;
}

void nas_lock_remove(struct nas_state *s, uint64_t voff)
{
	struct nas_sector sector;
	struct lock_rec lock;

	if (!recall(s, voff, &sector) && load(s, &sector))
		return;
	if (!sector.dir.len || lock_decode(sector.image, NAS_SECTOR, LOCK_TYPE_FD, voff, &lock, NULL))
		return;
	if (lock.mode != LOCK_FREE || nas_state_remove(s, NAS_REMOVE, &sector.dir, sector.head))
		return;
	drop_link(s, sector.head);
	if (!confirm_absent(s, &sector))
		remember(s, &sector);
}

int nas_new_user(struct nas_state *s, uint32_t *user, struct err *err)
{
	uint8_t old[NAS_SECTOR], next[NAS_SECTOR] = { 0 };
	int r = nas_sector_read(s, USERS_ADDRESS, old, err);

	if (r)
		return r;
	do {
		le64_put(next, le64_at(old) + 1);
		r = nas_sector_compare_write(s, USERS_ADDRESS, old, next, old, err);
	} while (r == -EILSEQ);
	*user = NAS_FIRST_HOST_USER + (uint32_t)(le64_at(next) % NAS_HOST_USERS);
	return r;
}
