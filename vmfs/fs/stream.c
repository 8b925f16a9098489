/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Writes behind a sequential writer (doc/format/sharing.md).  A file with accepted data has a *run*: a thread that
 * writes one wave while the writer fills the other, and ends when both are empty.
 *
 * A run counts as an operation, so the host neither enters nor leaves single-host mode during it.  Beside other hosts
 * it also pins the file's lock, which their readers wait for.  So no host can see the file without the accepted data.
 */
#include "vmfs/fs/stream.h"

#include <string.h>
#include <sys/mman.h>

#include "common/deadline.h"
#include "common/huge.h"
#include "common/thread.h"
#include "common/tls.h"
#include "vmfs/fs/file_write.h"
#include "vmfs/fs/path_search.h"
#include "vmfs/journal/md_long_pin.h"

#define MAX_RUNS 8u
#define WAVE_BYTES (4 * MIB)
#define WAVE_PIECES 128u
#define ALIGNMENT 4096u		   /* of direct I/O */
#define MIN_STREAK_BYTES 65536u	   /* written in order, before a writer counts as a stream */
#define MIN_FREE_BYTES (512 * MIB) /* with less, each write reports by itself that the volume is full */
#define LINGER_NS 50000000u	   /* for a wave to fill */
#define LOOK_NS 50000000u	   /* whether a waiter has given up */

struct wave {
	uint8_t *data;
	size_t used, n;
	struct vmfs_piece piece[WAVE_PIECES];
	uint64_t first; /* the number of its first write */
	uint64_t due_ns;
};

struct run {
	struct vmfs_inode *inode;
	struct vmfs_stream *stream;
	unsigned slot;
	bool pinned;
	uint8_t *memory;
	struct wave wave[2], *filling;
	uint64_t oldest; /* the number of the first write that is not in the file */
	uint64_t end;	 /* of the last one */
	pthread_cond_t due;
};

/* Protects the runs and all streams.  It comes before the mutexes of md, the turn and the waits. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t progressed = PTHREAD_COND_INITIALIZER;
static struct run *runs[MAX_RUNS];
static const struct vmfs_inode *_Atomic files[MAX_RUNS]; /* of the runs; read without the mutex */
static uint64_t accepted;				 /* writes */

/* MAX_RUNS: it has none.  NULL finds a free slot. */
static unsigned slot_of(const struct vmfs_inode *inode)
{
	unsigned slot = 0;

	while (slot < MAX_RUNS && atomic_load(&files[slot]) != inode)
		slot++;
	return slot;
}

bool stream_is_behind(const struct vmfs_inode *inode)
{
	return slot_of(inode) < MAX_RUNS;
}

static struct run *run_of(const struct vmfs_inode *inode)
{
	const unsigned slot = slot_of(inode);

	return slot < MAX_RUNS ? runs[slot] : NULL;
}

uint64_t stream_end(const struct vmfs_inode *inode)
{
	const struct run *run;
	uint64_t end;

	if (!stream_is_behind(inode))
		return 0;
	pthread_mutex_lock(&mutex);
	run = run_of(inode);
	end = run ? run->end : 0;
	pthread_mutex_unlock(&mutex);
	return end;
}

/* ---- the thread ---- */

static THREAD_LOCAL bool is_writer;

static int write_wave(const struct run *run, struct wave *wave)
{
	struct err err = { 0 };
	const int rc = vmfs_write_many(run->inode, wave->piece, wave->n, &err);

	if (rc)
		log_error("vmfs", "buffered writes to object %#x are lost, from byte %llu on: %s", run->inode->id,
			  (unsigned long long)wave->piece[0].off, err.msg);
	/* Programs repeat a call after these. */
	return rc == -EINTR || rc == -EAGAIN ? -EIO : rc;
}

static void note_loss(const struct run *run, const struct wave *wave, int rc)
{
	struct stream_losses *losses = &run->inode->fs->losses;

	if (!losses->n)
		*losses = (struct stream_losses){ .id = run->inode->id, .off = wave->piece[0].off, .result = rc };
	losses->n++;
}

/* The mutex is held, except during the write. */
static void send_wave(struct run *run)
{
	struct wave *wave = run->filling;
	int rc;

	while (clock_boot_ns() < wave->due_ns)
		clock_cond_wait(&run->due, &mutex, wave->due_ns);
	run->filling = &run->wave[wave == run->wave];
	run->filling->n = 0;
	pthread_cond_broadcast(&progressed);
	pthread_mutex_unlock(&mutex);
	rc = write_wave(run, wave);
	pthread_mutex_lock(&mutex);
	if (rc)
		note_loss(run, wave, rc);
	run->stream->result = rc;
	run->oldest = run->filling->first;
}

static void free_run(struct run *run)
{
	if (run->pinned)
		md_lock_unpin(run->inode->fs->md, run->inode->fd_voff);
	pthread_cond_destroy(&run->due);
	mem_free(run);
}

static void *write_waves(void *arg)
{
	struct run *run = arg;
	uint8_t *memory = run->memory;
	struct turn_use use;

	is_writer = true;
	turn_adopt(&use, run->inode->fs);
	md_lock_work_pinned();
	pthread_mutex_lock(&mutex);
	while (run->filling->n && !run->stream->result) {
		send_wave(run);
		pthread_cond_broadcast(&progressed);
	}
	runs[run->slot] = NULL;
	atomic_store(&files[run->slot], NULL);
	free_run(run);
	turn_leave(&use);
	pthread_mutex_unlock(&mutex);
	munmap(memory, 2 * WAVE_BYTES);
	return NULL;
}

/* ---- waiting ---- */

static void hurry(struct run *run)
{
	run->filling->due_ns = 0;
	pthread_cond_signal(&run->due);
}

/* Hurries the runs that lack a write up to number @last, of @inode or else of all files.  False: there are none. */
static bool hurry_runs(const struct vmfs_fs *fs, const struct vmfs_inode *inode, uint64_t last)
{
	bool found = false;

	for (unsigned i = 0; i < MAX_RUNS; i++) {
		struct run *run = runs[i];

		if (!run || run->inode->fs != fs || (inode && run->inode != inode) || run->oldest > last)
			continue;
		found = true;
		if (run->filling->first <= last)
			hurry(run);
	}
	return found;
}

static int await_progress(struct vmfs_fs *fs, struct err *err)
{
	const int rc = waits_for(fs, 0, err);

	if (!rc)
		clock_cond_wait(&progressed, &mutex, clock_boot_ns() + LOOK_NS);
	return rc;
}

/* The mutex is held. */
static int await_runs(struct vmfs_fs *fs, const struct vmfs_inode *inode, struct err *err)
{
	const uint64_t last = accepted;
	int rc = 0;

	while (!rc && hurry_runs(fs, inode, last))
		rc = await_progress(fs, err);
	return rc;
}

static int report_losses(struct vmfs_fs *fs, const struct stream_losses *losses, struct err *err)
{
	char path[PATH_MAX];

	return err_sys(err, -losses->result, "buffered writes were lost %u time%s, first to %s from byte %llu on",
		       losses->n, losses->n == 1 ? "" : "s", path_search(fs, losses->id, path) ?: "a deleted file",
		       (unsigned long long)losses->off);
}

int native_await_streams(struct vmfs_fs *fs, struct err *err)
{
	struct stream_losses losses = { 0 };
	int rc;

	pthread_mutex_lock(&mutex);
	rc = await_runs(fs, NULL, err);
	if (!rc) {
		losses = fs->losses;
		fs->losses.n = 0;
	}
	pthread_mutex_unlock(&mutex);
	return losses.n ? report_losses(fs, &losses, err) : rc;
}

int native_await_stream(struct vmfs_inode *inode, struct err *err)
{
	int rc;

	if (!stream_is_behind(inode) || is_writer)
		return 0;
	pthread_mutex_lock(&mutex);
	rc = await_runs(inode->fs, inode, err);
	pthread_mutex_unlock(&mutex);
	return rc;
}

int stream_await_name(struct vmfs_inode *dir, const char *name, struct err *err)
{
	struct vmfs_inode *inode;
	bool any = false, known;
	int rc;

	for (unsigned i = 0; i < MAX_RUNS; i++)
		any |= atomic_load(&files[i]) != NULL;
	if (!any || vmfs_lookup_name(dir, name, &inode, &known, NULL))
		return 0;
	rc = vmfs_await_stream(inode, err);
	vmfs_iput(inode, 1);
	return rc;
}

static int report_failure(const struct vmfs_stream *s, const struct vmfs_inode *inode, struct err *err)
{
	return s->result ? err_sys(err, -s->result, "an earlier write to object %#x has failed", inode->id) : 0;
}

int native_stream_finish(struct vmfs_stream *s, struct vmfs_inode *inode, struct err *err)
{
	int rc;

	pthread_mutex_lock(&mutex);
	s->streak = 0;
	rc = await_runs(inode->fs, inode, err);
	if (s->result)
		rc = report_failure(s, inode, err);
	pthread_mutex_unlock(&mutex);
	return rc;
}

void vmfs_stream_reset(struct vmfs_stream *s)
{
	pthread_mutex_lock(&mutex);
	s->streak = 0;
	s->result = 0;
	pthread_mutex_unlock(&mutex);
}

void native_stream_drain(struct vmfs_inode *inode)
{
	pthread_mutex_lock(&mutex);
	for (const uint64_t last = accepted; hurry_runs(inode->fs, inode, last);)
		pthread_cond_wait(&progressed, &mutex);
	pthread_mutex_unlock(&mutex);
}

/* ---- accepting; -EAGAIN: not now ---- */

/* Returns how many bytes fit.  The waves of a writer that leaves no gaps end with a block. */
static size_t fill_wave(struct run *run, const void *buf, size_t len, uint64_t off)
{
	struct wave *wave = run->filling;
	const bool continues = wave->n && off == run->end;
	size_t at = off % MIB;

	if (wave->n)
		at = continues ? wave->used : round_up(wave->used, ALIGNMENT) + off % ALIGNMENT;
	if (at >= WAVE_BYTES || (!continues && wave->n == WAVE_PIECES))
		return 0;
	len = min_u64(len, WAVE_BYTES - at);
	memcpy(wave->data + at, buf, len);
	accepted++;
	if (!wave->n) {
		wave->first = accepted;
		wave->due_ns = clock_boot_ns() + LINGER_NS;
	}
	if (continues)
		wave->piece[wave->n - 1].len += len;
	else
		wave->piece[wave->n++] = (struct vmfs_piece){ wave->data + at, len, off };
	wave->used = at + len;
	run->end = off + len;
	if (wave->used == WAVE_BYTES)
		hurry(run);
	return len;
}

/* 0: the file has no run. */
static ssize_t continue_run(struct vmfs_stream *s, struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off,
			    struct err *err)
{
	struct run *run;
	ssize_t n = 0;

	pthread_mutex_lock(&mutex);
	while (!n && (run = run_of(inode)) != NULL) {
		const bool yields = run->pinned && md_lock_must_yield(inode->fs->md, inode->fd_voff);

		if (yields || run->stream != s || off < run->end)
			n = -EAGAIN;
		else
			n = (ssize_t)fill_wave(run, buf, len, off);
		if (n)
			break;
		hurry(run);
		n = await_progress(inode->fs, err);
	}
	pthread_mutex_unlock(&mutex);
	return n;
}

static bool pin_lock(struct run *run)
{
	struct vmfs_inode *inode = run->inode;

	if (!vmfs_is_held(inode))
		return false;
	md_lock_make_way(inode->fs->md, inode->fd_voff);
	run->pinned = !md_lock_pin(inode->fs->md, inode->fd_voff, LOCK_TYPE_FD, NULL);
	return run->pinned;
}

/* The mutex is held, so the thread waits for the first write. */
static bool launch(struct run *run)
{
	pthread_t thread;

	run->slot = slot_of(NULL);
	if (run->slot == MAX_RUNS || stream_is_behind(run->inode) || run->stream->result)
		return false;
	if (thread_create_masked(&thread, write_waves, run))
		return false;
	turn_extend(run->inode->fs);
	pthread_detach(thread);
	runs[run->slot] = run;
	atomic_store(&files[run->slot], run->inode);
	run->oldest = accepted + 1;
	return true;
}

static ssize_t start_run(struct vmfs_stream *s, struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off)
{
	struct run *run;
	ssize_t n = -EAGAIN;

	if (slot_of(NULL) == MAX_RUNS)
		return n;
	run = mem_zalloc(sizeof(*run));
	if (!run)
		return n;
	run->inode = inode;
	run->stream = s;
	run->filling = run->wave;
	pthread_cond_init(&run->due, NULL);
	run->memory = huge_map(2 * WAVE_BYTES);
	if (run->memory && (!atomic_load(&inode->fs->crowd) || pin_lock(run))) {
		run->wave[0].data = run->memory;
		run->wave[1].data = run->memory + WAVE_BYTES;
		pthread_mutex_lock(&mutex);
		if (launch(run))
			n = (ssize_t)fill_wave(run, buf, len, off);
		pthread_mutex_unlock(&mutex);
	}
	if (n > 0)
		return n;
	if (run->memory)
		munmap(run->memory, 2 * WAVE_BYTES);
	free_run(run);
	return n;
}

/* Returns how many bytes it has taken. */
static ssize_t accept_some(struct vmfs_stream *s, struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off,
			   struct err *err)
{
	TURN_AUTO use = { 0 };
	ssize_t n;

	if (file_check_write(inode, len, off, NULL) || vmfs_lease(inode->fs) != VMFS_LEASE_OK ||
	    vmfs_free_bytes_hint(inode->fs) < MIN_FREE_BYTES)
		return -EAGAIN;
	n = turn_enter(&use, inode->fs, err);
	if (!n)
		n = continue_run(s, inode, buf, len, off, err);
	return n ? n : start_run(s, inode, buf, len, off);
}

/* Otherwise this host learns only at its next poll that another has freed space. */
static void recount_scarce_space(struct vmfs_fs *fs)
{
	struct vmfs_statfs unused;

	if (vmfs_free_bytes_hint(fs) < MIN_FREE_BYTES)
		(void)vmfs_statfs(fs, &unused, NULL);
}

/* Notes a write, and returns whether it continues a stream. */
static bool note_write(struct vmfs_stream *s, struct vmfs_fs *fs, size_t len, uint64_t off)
{
	bool continues, begins;

	pthread_mutex_lock(&mutex);
	if (off < s->end)
		s->streak = 0;
	continues = s->streak >= MIN_STREAK_BYTES && !s->result;
	begins = s->streak < MIN_STREAK_BYTES && s->streak + len >= MIN_STREAK_BYTES;
	s->streak += len;
	s->end = off + len;
	pthread_mutex_unlock(&mutex);
	if (begins)
		recount_scarce_space(fs);
	return continues;
}

static ssize_t write_now(struct vmfs_stream *s, struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off,
			 struct err *err)
{
	int rc = vmfs_await_stream(inode, err);

	if (!rc)
		rc = report_failure(s, inode, err);
	return rc ? rc : vmfs_write(inode, buf, len, off, err);
}

ssize_t native_stream_write(struct vmfs_stream *s, struct vmfs_inode *inode, const void *buf, size_t len, uint64_t off,
			    struct err *err)
{
	const uint8_t *data = buf;
	size_t done = 0;
	ssize_t n = note_write(s, inode->fs, len, off) && len ? 0 : -EAGAIN;

	while (n >= 0 && done < len) {
		n = accept_some(s, inode, data + done, len - done, off + done, err);
		done += n > 0 ? (size_t)n : 0;
	}
	if (n == -EAGAIN) {
		n = write_now(s, inode, data + done, len - done, off + done, err);
		done += n > 0 ? (size_t)n : 0;
	}
	return done ? (ssize_t)done : n;
}
