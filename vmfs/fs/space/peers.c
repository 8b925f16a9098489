/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds out which clusters other hosts have changed. */
#include "vmfs/fs/fs_priv.h"
#include "vmfs/ondisk/fmt_journal.h"
#include "vmfs/ondisk/fmt_space_note.h"

#define PAGE_BYTES (SPACE_NOTE_OFF + SPACE_NOTE_BYTES)
#define FIRST_NOTE_NS 5000000000ull /* the time that a mount gets to write it */
/* Recounts without a known reason read 64 KiB a second, after a burst of 32 MiB. */
#define BLIND_NS_PER_BYTE (1000000000ull / (64 * 1024ull))
#define BLIND_BURST_NS (32 * MIB * BLIND_NS_PER_BYTE)

struct space_peer {
	uint64_t slot_voff, gen, journal_voff;
	uint32_t edition;   /* that has been followed */
	uint64_t silent_ns; /* since when it has a journal without a note; 0: it has a note */
};

static uint64_t header_bytes(const struct res *r)
{
	return r->h.num_clusters * r->fs->g.cluster_hdr_bytes;
}

static uint64_t all_header_bytes(const struct vmfs_fs *fs)
{
	uint64_t bytes = 0;

	for (int kind = 0; kind < VMFS_RES_KINDS; kind++)
		if (fs->res[kind].present)
			bytes += header_bytes(&fs->res[kind]);
	return bytes;
}

/* ---- the list of hosts ---- */

static struct space_peer peer_of(const struct space *s, const struct hb *hb)
{
	struct space_peer peer = { .slot_voff = hb->addr, .gen = hb->gen };

	for (unsigned i = 0; i < s->npeers; i++)
		if (s->peer[i].slot_voff == hb->addr && s->peer[i].gen == hb->gen)
			peer = s->peer[i];
	peer.journal_voff = hb->journal_voff;
	return peer;
}

/* A host that has left or died took its note along, so its last changes are unknown. */
static int list_peers(struct vmfs_fs *fs, struct err *err)
{
	struct space *s = &fs->space;
	MEM_AUTO struct lkm_host *hosts = NULL;
	struct space_peer *peers;
	struct lkm_region region;
	struct lkm_io io;
	uint64_t departures;
	unsigned npeers = 0;
	int n;

	vmfs_volume_lkm_region(fs->vol, &fs->g, &region);
	vmfs_volume_lkm_io(fs->vol, &io);
	n = lkm_census(&io, &region, &hosts, &departures, err);
	if (n < 0)
		return n;
	peers = mem_calloc((size_t)n + 1, sizeof(*peers));
	if (!peers)
		return err_set(err, ERR_NOMEM, "list of hosts");
	for (int i = 0; i < n; i++)
		if (hosts[i].hb.has_ext && hosts[i].slot != lkm_slot_index(fs->host))
			peers[npeers++] = peer_of(s, &hosts[i].hb);
	mem_free(s->peer);
	s->peer = peers;
	s->npeers = npeers;
	s->peers_known = true;
	if (departures != s->departures)
		s->outdated = true;
	s->departures = departures;
	return 0;
}

/* ---- their notes ---- */

static void follow_note(struct vmfs_fs *fs, struct space_peer *peer, const struct space_note *note)
{
	if (note->dropped > peer->edition)
		fs->space.outdated = true;
	for (const struct space_range *range = note->range; range < note->range + SPACE_NOTE_RANGES; range++) {
		struct res *r = &fs->res[range->kind];

		if (range->edition <= peer->edition)
			continue;
		res_doubt(r, range->first, range->end);
		if (range->end > r->h.num_clusters)
			fs->space.may_have_grown = true;
	}
	peer->edition = note->edition;
	peer->silent_ns = 0;
}

static int read_note(struct vmfs_fs *fs, struct space_peer *peer, struct err *err)
{
	const struct jnl_id id = { fs->desc.volume_uuid, peer->slot_voff, peer->gen };
	const bool reachable =
		peer->journal_voff && range_ok(peer->journal_voff, PAGE_BYTES, vmfs_volume_bytes(fs->vol));
	alignas(4096) uint8_t page[PAGE_BYTES];
	struct space_note note;
	struct jnl_hdr header;
	const int rc = reachable ? data_read(fs, page, sizeof(page), peer->journal_voff, err) : 0;

	if (rc)
		return rc;
	if (!peer->journal_voff ||
	    (reachable && jnl_hdr_decode(page, &id, peer->journal_voff, fs->g.journal_bytes, &header, NULL)))
		fs->space.peers_known = false; /* it is joining or leaving */
	else if (reachable && space_note_decode(page + SPACE_NOTE_OFF, &note) && note.slot_voff == peer->slot_voff &&
		 note.gen == peer->gen)
		follow_note(fs, peer, &note);
	else if (!peer->silent_ns)
		peer->silent_ns = clock_boot_ns();
	return 0;
}

static int read_notes(struct vmfs_fs *fs, struct err *err)
{
	int rc = 0;

	for (unsigned i = 0; i < fs->space.npeers && !rc; i++)
		rc = read_note(fs, &fs->space.peer[i], err);
	return rc;
}

/* Every host takes the volume lock in order to join. */
static int poll_peers(struct vmfs_fs *fs, struct err *err)
{
	struct space *s = &fs->space;
	struct lock_rec lock;
	int rc = fd_read_lock(fs, turn_lock_voff(fs), &lock, err);

	if (rc)
		return rc;
	s->peers_known &= lock.token == s->volume_token;
	s->volume_token = lock.token;
	if (s->peers_known)
		rc = read_notes(fs, err);
	if (rc || s->peers_known)
		return rc;
	rc = list_peers(fs, err);
	return rc ? rc : read_notes(fs, err);
}

int space_meet_peers(struct vmfs_fs *fs, struct err *err)
{
	const int rc = fs->host && fs->turn.shared ? poll_peers(fs, err) : 0;

	fs->space.outdated = false;
	return rc;
}

/* ---- changes that nothing announces ---- */

static bool has_silent_writer(const struct vmfs_fs *fs, uint64_t grace_ns)
{
	const struct space *s = &fs->space;

	for (unsigned i = 0; i < s->npeers; i++)
		if (s->peer[i].silent_ns && clock_boot_ns() - s->peer[i].silent_ns >= grace_ns)
			return true;
	return atomic_load(&fs->shared);
}

static bool may_recount(struct space *s, uint64_t bytes)
{
	const uint64_t now = clock_boot_ns();

	if (s->blind_ns > now + BLIND_BURST_NS)
		return false;
	s->blind_ns = max_u64(s->blind_ns, now) + bytes * BLIND_NS_PER_BYTE;
	return true;
}

/* peers_mtx held */
static void follow(struct vmfs_fs *fs, uint64_t max_age_ns)
{
	struct space *s = &fs->space;
	const uint64_t bytes = all_header_bytes(fs);
	const bool mode_changed = atomic_exchange(&s->mode_changed, false);
	const bool due = mode_changed || !fs->host || clock_boot_ns() - s->polled_ns >= max_age_ns;
	struct err ignored;

	if (due && (mode_changed || atomic_load(&fs->crowd))) {
		s->polled_ns = clock_boot_ns();
		if (poll_peers(fs, &ignored) && mode_changed) /* in single-host mode, no other poll follows */
			s->outdated = true;
	}
	if (due && has_silent_writer(fs, bytes > SPACE_CHEAP_BYTES ? FIRST_NOTE_NS : 0) && may_recount(s, bytes))
		s->outdated = true;
	if (!atomic_exchange(&s->outdated, false))
		return;
	s->may_have_grown = true;
	for (int kind = 0; kind < VMFS_RES_KINDS; kind++)
		res_doubt(&fs->res[kind], 0, UINT64_MAX);
}

/* A poll that is under way may be waiting for the device. */
void space_follow_peers(struct vmfs_fs *fs, uint64_t max_age_ns)
{
	if (!fair_mutex_try(&fs->space.peers_mtx))
		return;
	follow(fs, max_age_ns);
	fair_mutex_unlock(&fs->space.peers_mtx);
}

/* Notes are up to a second late, so all headers are read if that is affordable. */
static void doubt_for_lack(struct res *r, bool needed)
{
	struct vmfs_fs *fs = r->fs;

	if (header_bytes(r) > SPACE_CHEAP_BYTES &&
	    !(needed && (has_silent_writer(fs, FIRST_NOTE_NS) || may_recount(&fs->space, header_bytes(r)))))
		return;
	res_doubt(r, 0, UINT64_MAX);
	r->counted = false;
}

bool space_seek(struct vmfs_fs *fs, enum vmfs_res_kind kind)
{
	struct res *r = &fs->res[kind];
	const bool ask = atomic_load(&fs->crowd) && coh_once(fs);

	fair_mutex_lock(&fs->space.peers_mtx);
	follow(fs, ask ? 0 : UINT64_MAX);
	if (ask)
		doubt_for_lack(r, true);
	if (ask && kind != VMFS_RES_FB) /* the resource file may have to grow */
		doubt_for_lack(&fs->res[VMFS_RES_FB], false);
	fair_mutex_unlock(&fs->space.peers_mtx);
	if (!r->doubted)
		return ask;
	r->counted = false;
	return true;
}
