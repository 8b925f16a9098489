/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/fs/cluster/full_note.h"

#define NOTE_MAGIC 0x464E554Cu /* "LUNF" */
#define NOTE_VERSION 1u
#define NOTE_OFF JNL_HDR_BYTES /* in the host's journal block */

struct note {
	le32 magic, version;
	le64 slot_voff, gen;
	uint8_t zero[488];
};
static_assert(sizeof(struct note) == MD_SECTOR, "a note is one sector");

static struct note note_of(const struct hb *hb)
{
	return (struct note){ le32_of(NOTE_MAGIC), le32_of(NOTE_VERSION), le64_of(hb->addr), le64_of(hb->gen), { 0 } };
}

static int scan_slots(struct vmfs_fs *fs, struct lkm_host **hosts, struct err *err)
{
	struct lkm_region region;
	struct lkm_io io;

	vmfs_volume_lkm_region(fs->vol, &fs->g, &region);
	vmfs_volume_lkm_io(fs->vol, &io);
	return lkm_scan(&io, &region, hosts, err);
}

static bool has_journal(const struct lkm_host *host)
{
	return host->kind != LKM_HOST_CORRUPT && host->hb.journal_voff;
}

int full_note_write(struct vmfs_fs *fs, bool full, struct err *err)
{
	const struct hb self = { .addr = lkm_slot_voff(fs->host), .gen = lkm_gen(fs->host) };
	const struct note note = full ? note_of(&self) : (struct note){ 0 };
	int rc;

	pthread_mutex_lock(&fs->space.notes_mtx);
	rc = data_write(fs, &note, sizeof(note), fs->journal.voff + NOTE_OFF, err);
	pthread_mutex_unlock(&fs->space.notes_mtx);
	return rc;
}

int full_note_find(struct vmfs_fs *fs, struct err *err)
{
	MEM_AUTO struct lkm_host *hosts = NULL;
	const int n = atomic_load(&fs->crowd) ? scan_slots(fs, &hosts, err) : 0;

	for (int i = 0; i < n; i++) {
		const struct note set = note_of(&hosts[i].hb);
		struct note found;
		int rc;

		if (!has_journal(&hosts[i]))
			continue;
		rc = data_read(fs, &found, sizeof(found), hosts[i].hb.journal_voff + NOTE_OFF, err);
		if (rc)
			return rc;
		if (memcmp(&set, &found, sizeof(set)) == 0)
			return 1;
	}
	return n < 0 ? n : 0;
}
