/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Each mount has a file KEY.USER, which lists what it may own.  It exists from before its slot is taken until after. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/crc.h"
#include "common/mem.h"
#include "nfs/state/state.h"

#define ALLOCATED_BYTES (512 * NAS_ENTRY_BYTES) /* these places need no space on a full share */
#define WRITE_BYTES 32768u

struct entry_disk {
	le32 version; /* 0: the place is empty */
	le32 uid, mode, handle_len;
	char handle[NAS_HANDLE_BYTES];
	uint8_t zero[44];
	le32 crc; /* CRC-32C of the rest */
};
static_assert(sizeof(struct entry_disk) == NAS_ENTRY_BYTES, "entry size");

void nas_entry_encode(const struct nas_listed *e, uint8_t out[NAS_ENTRY_BYTES])
{
	struct entry_disk d = { .version = le32_of(NAS_VERSION),
				.uid = le32_of(e->uid),
				.mode = le32_of(e->mode),
				.handle_len = le32_of(e->handle.len) };

	memcpy(d.handle, e->handle.data, e->handle.len);
	d.crc = le32_of(crc32c(0, &d, offsetof(struct entry_disk, crc)));
	memcpy(out, &d, sizeof(d));
}

bool nas_entry_decode(const uint8_t *in, struct nas_listed *e)
{
	struct entry_disk d;

	memcpy(&d, in, sizeof(d));
	if (le32_get(d.version) != NAS_VERSION || le32_get(d.handle_len) > NAS_HANDLE_BYTES ||
	    le32_get(d.crc) != crc32c(0, &d, offsetof(struct entry_disk, crc)))
		return false;
	*e = (struct nas_listed){ .handle.len = le32_get(d.handle_len),
				  .uid = le32_get(d.uid),
				  .mode = le32_get(d.mode) };
	memcpy(e->handle.data, d.handle, e->handle.len);
	return true;
}

uint64_t nas_list_key(const char *name)
{
	char *end;
	const uint64_t key = strtoull(name, &end, 16);

	return *end == '.' && lkm_pr_key_slot(key) < NAS_SLOTS ? key : 0;
}

static int allocate(struct nas_state *s)
{
	MEM_AUTO void *zeroes = mem_zalloc(WRITE_BYTES);
	struct nas_call write = { .procedure = NAS_WRITE, .handle = &s->list, .buf = zeroes, .len = WRITE_BYTES };
	int r = zeroes ? 0 : -ENOMEM;

	for (; !r && write.off < ALLOCATED_BYTES; write.off += write.count)
		r = nas_state_call(s, &write);
	return r;
}

/* The list is given to its user only once, so nothing that this host sends can undo a fence. */
int nas_list_create(struct nas_state *s, uint64_t key, struct err *err)
{
	int r = nas_list_delete(s, err);

	if (!r)
		r = nas_new_user(s, &s->list_user, err);
	if (r)
		return r;
	snprintf(s->list_name, sizeof(s->list_name), "%016" PRIx64 ".%" PRIu32, key, s->list_user);
	r = nas_state_make(s, NAS_CREATE, &s->lists, s->list_name, &s->list);
	if (!r)
		r = allocate(s);
	if (!r)
		r = nas_state_call(s, &(struct nas_call){ .procedure = NAS_SETATTR,
							  .handle = &s->list,
							  .set = VMFS_SET_UID,
							  .to.uid = s->list_user });
	return r ? nas_explain(s->connection, r, "cannot register on the share", err) : 0;
}

int nas_list_delete(struct nas_state *s, struct err *err)
{
	const int r = *s->list_name ? nas_state_remove(s, NAS_REMOVE, &s->lists, s->list_name) : 0;

	if (r && r != -ENOENT)
		return nas_explain(s->connection, r, "cannot end the registration on the share", err);
	*s->list_name = '\0';
	return 0;
}

int nas_list_keys(struct nas_state *s, uint64_t *keys, int max, struct err *err)
{
	NAS_LISTING_AUTO struct nas_listing names = { 0 };
	const int r = nas_list(s->connection, &s->lists, false, &names);
	int n = 0;

	if (r)
		return nas_explain(s->connection, r == -ESTALE ? -EIO : r, "cannot list the hosts of the share", err);
	for (size_t i = 0; i < names.n && n < max; i++) {
		keys[n] = nas_list_key(names.entry[i].name);
		n += keys[n] != 0;
	}
	return n;
}

static bool has_ended(struct nas_state *s, uint64_t key)
{
	const unsigned slot = lkm_pr_key_slot(key);
	const uint64_t voff = nas_region.off + slot * NAS_SECTOR;
	uint8_t image[NAS_SECTOR];
	struct hb hb;

	return !nas_sector_read(s, voff, image, NULL) && !hb_decode(image, NAS_SECTOR, voff, &hb, NULL) &&
	       lkm_pr_key(slot, hb.gen) > key;
}

void nas_lists_collect(struct nas_state *s)
{
	NAS_LISTING_AUTO struct nas_listing names = { 0 };

	if (nas_list(s->connection, &s->lists, false, &names))
		return;
	for (size_t i = 0; i < names.n; i++) {
		const uint64_t key = nas_list_key(names.entry[i].name);

		if (key && has_ended(s, key))
			(void)nas_state_remove(s, NAS_REMOVE, &s->lists, names.entry[i].name);
	}
}
