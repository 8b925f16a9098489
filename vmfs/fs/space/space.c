/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The thread that publishes this host's changes to the free counts, and follows those of the others. */
#include "common/deadline.h"
#include "common/thread.h"
#include "vmfs/fs/fs_priv.h"
#include "vmfs/fs/grow/follow.h"
#include "vmfs/ondisk/fmt_space_note.h"

#define MS 1000000ull
#define PUBLISH_NS (500 * MS)
#define KEPT_EDITIONS 120u /* a minute, which exceeds the polling interval of 64 hosts */
#define POLL_NS (10000 * MS)
#define POLL_NS_PER_PEER (500 * MS)
#define STEP_BYTES (512u << 10)
#define STEP_NS (32 * MS) /* 16 MiB a second */
#define RETRY_NS (5000 * MS)

struct worker {
	struct vmfs_fs *fs;
	struct space_note note;
	bool unwritten;
	uint64_t publish_ns, count_ns; /* when each is allowed next */
	uint64_t at[VMFS_RES_KINDS];
};

uint64_t space_doubted_bytes(const struct vmfs_fs *fs)
{
	uint64_t clusters = 0;

	for (int kind = 0; kind < VMFS_RES_KINDS; kind++)
		clusters += fs->res[kind].doubted;
	return clusters * fs->g.cluster_hdr_bytes;
}

/* ---- this host's note ---- */

static bool has_news(const struct worker *w)
{
	bool any = w->unwritten && atomic_load(&w->fs->crowd);

	for (int kind = 0; kind < VMFS_RES_KINDS; kind++)
		any |= w->fs->res[kind].unpublished != 0;
	return any;
}

/* A cluster with a batch that is not in place yet is published again. */
static void add_changes(struct space_note *note, struct res *r)
{
	const uint64_t inplace_seq = md_inplace_seq(r->fs->md);

	pthread_mutex_lock(&r->mtx);
	for (uint32_t c = 0; c < r->count_room; c++) {
		const uint32_t first = c;

		for (; c < r->count_room && r->count[c].unpublished; c++) {
			if (r->count[c].seq > inplace_seq)
				continue;
			r->count[c].unpublished = false;
			r->unpublished--;
		}
		if (c > first)
			space_note_add(note, r->kind, first, c, KEPT_EDITIONS);
	}
	pthread_mutex_unlock(&r->mtx);
}

static void publish(struct worker *w)
{
	struct vmfs_fs *fs = w->fs;
	alignas(4096) uint8_t buf[SPACE_NOTE_BYTES];
	struct err ignored;

	w->note.edition++;
	for (int kind = 0; kind < VMFS_RES_KINDS; kind++)
		if (fs->res[kind].unpublished)
			add_changes(&w->note, &fs->res[kind]);
	space_note_encode(&w->note, buf);
	pthread_mutex_lock(&fs->space.notes_mtx);
	w->unwritten = data_write(fs, buf, sizeof(buf), fs->journal.voff + SPACE_NOTE_OFF, &ignored) != 0;
	pthread_mutex_unlock(&fs->space.notes_mtx);
	w->publish_ns = clock_boot_ns() + (w->unwritten ? RETRY_NS : PUBLISH_NS);
}

/* ---- the changes of others ---- */

/* An allocation reports a damaged header when it meets it. */
static void count_step(struct worker *w)
{
	struct err ignored;

	w->count_ns = clock_boot_ns() + STEP_NS;
	for (int kind = 0; kind < VMFS_RES_KINDS; kind++) {
		struct res *r = &w->fs->res[kind];

		if (r->doubted && res_count_some(r, &w->at[kind], UINT64_MAX, STEP_BYTES, &ignored)) {
			w->fs->space.may_have_grown = true;
			w->count_ns = clock_boot_ns() + RETRY_NS;
		}
		if (w->at[kind] == UINT64_MAX)
			w->at[kind] = 0;
	}
}

/* Returns when to run again. */
static uint64_t work(struct worker *w)
{
	struct vmfs_fs *fs = w->fs;
	const uint64_t poll_ns = max_u64(POLL_NS, fs->space.npeers * POLL_NS_PER_PEER);
	uint64_t next_ns = clock_boot_ns() + poll_ns;
	struct err ignored;

	if (has_news(w) && clock_boot_ns() >= w->publish_ns)
		publish(w);
	space_follow_peers(fs, poll_ns - POLL_NS_PER_PEER);
	if (atomic_exchange(&fs->space.may_have_grown, false) && atomic_load(&fs->crowd))
		(void)COH_RUN(fs, &ignored, fs_follow_resources(fs, &ignored));
	if (space_doubted_bytes(fs) && clock_boot_ns() >= w->count_ns)
		count_step(w);
	if (has_news(w))
		next_ns = min_u64(next_ns, w->publish_ns);
	return space_doubted_bytes(fs) ? min_u64(next_ns, w->count_ns) : next_ns;
}

static void *space_main(void *arg)
{
	struct vmfs_fs *fs = arg;
	struct space *s = &fs->space;
	struct worker w = { .fs = fs, .unwritten = true };

	w.note.slot_voff = lkm_slot_voff(fs->host);
	w.note.gen = lkm_gen(fs->host);
	vmfs_cancel_flag(&s->stop);
	vmfs_volume_ignore_refusals(); /* a note is repeated late, and guests would stay paused until then */
	while (!s->stop && !md_is_dead(fs->md)) {
		const uint64_t next_ns = work(&w);
		const bool had_news = has_news(&w);

		pthread_mutex_lock(&s->wake_mtx);
		if (!s->woken)
			clock_cond_wait(&s->wake, &s->wake_mtx, next_ns);
		s->woken = false;
		pthread_mutex_unlock(&s->wake_mtx);
		if (!had_news && !w.unwritten) /* a change that has just been made is not in place yet */
			w.publish_ns = clock_boot_ns() + PUBLISH_NS;
	}
	return NULL;
}

void space_wake(struct vmfs_fs *fs)
{
	struct space *s = &fs->space;

	pthread_mutex_lock(&s->wake_mtx);
	s->woken = true;
	pthread_cond_signal(&s->wake);
	pthread_mutex_unlock(&s->wake_mtx);
}

void space_init(struct vmfs_fs *fs)
{
	struct space *s = &fs->space;

	fair_mutex_init(&s->peers_mtx);
	pthread_mutex_init(&s->notes_mtx, NULL);
	pthread_mutex_init(&s->wake_mtx, NULL);
	pthread_cond_init(&s->wake, NULL);
}

void space_fini(struct vmfs_fs *fs)
{
	struct space *s = &fs->space;

	pthread_cond_destroy(&s->wake);
	pthread_mutex_destroy(&s->wake_mtx);
	pthread_mutex_destroy(&s->notes_mtx);
	mem_free(s->peer);
}

int space_start(struct vmfs_fs *fs, struct err *err)
{
	const int rc = thread_create_masked(&fs->space.thread, space_main, fs);

	fs->space.running = !rc;
	return rc ? err_sys(err, rc, "cannot start the thread that counts free space") : 0;
}

void space_stop(struct vmfs_fs *fs)
{
	if (!fs->space.running)
		return;
	fs->space.stop = true;
	space_wake(fs);
	waits_wake(fs);
	pthread_join(fs->space.thread, NULL);
	fs->space.running = false;
}
