/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Space that is allocated ahead is wasted if the stream ends.  The window is therefore at most half of what the stream
 * has written, and grows only while the stream uses it up quickly.
 */
#include "mount/vdisk/streams.h"

#include "common/checked.h"

#define MIN_WRITES 16u
#define MIN_WINDOW_BYTES (2u << 20)
#define REORDER_BYTES (1u << 20) /* concurrent requests need not arrive in order */
#define ALIGN_BYTES (64u << 10)
#define FAST_NS 250000000u
#define MAX_CREDIT 1024u

static bool continues(const struct write_stream *w, uint64_t off, uint64_t len)
{
	const uint64_t slack = min_u64(16 * len, REORDER_BYTES);

	return w->writes && off >= w->start && off + slack >= w->end && off <= w->end + slack;
}

static uint64_t window_of(const struct write_stream *w)
{
	return round_down(min_u64(w->window, (w->end - w->start) / 2), ALIGN_BYTES);
}

static bool is_due(const struct write_stream *w)
{
	const bool dense = w->bytes >= (w->end - w->start) / 8 * 7;
	const uint64_t window = window_of(w);

	return w->allocates && w->writes >= MIN_WRITES && dense && window / 2 >= ALIGN_BYTES &&
	       w->ready <= w->end + window / 2;
}

static struct write_stream *find_or_replace(struct streams *s, uint64_t off, uint64_t len)
{
	struct write_stream *oldest = s->stream;

	for (struct write_stream *w = s->stream; w < s->stream + STREAMS_MAX; w++) {
		if (continues(w, off, len))
			return w;
		if (w->keep_until < oldest->keep_until)
			oldest = w;
	}
	*oldest = (struct write_stream){ .start = off, .window = MIN_WINDOW_BYTES };
	return oldest;
}

bool streams_note_write(struct streams *s, uint64_t off, uint64_t len)
{
	struct write_stream *w;
	bool due;

	pthread_mutex_lock(&s->mutex);
	w = find_or_replace(s, off, len);
	w->end = max_u64(w->end, off + len);
	w->bytes += len;
	/* A long stream outlasts scattered writes. */
	w->keep_until = ++s->writes + min_u64(w->writes * STREAMS_MAX, MAX_CREDIT);
	w->writes++;
	due = is_due(w);
	pthread_mutex_unlock(&s->mutex);
	return due;
}

void streams_note_first_write(struct streams *s, uint64_t off)
{
	pthread_mutex_lock(&s->mutex);
	for (struct write_stream *w = s->stream; w < s->stream + STREAMS_MAX; w++)
		if (off >= w->start && off < w->end)
			w->allocates = true;
	pthread_mutex_unlock(&s->mutex);
}

static struct streams_step plan_step(struct write_stream *w, unsigned index, uint64_t now_ns)
{
	const uint64_t off = max_u64(w->ready, w->end);
	uint64_t end;

	if (now_ns < w->ready_ns + FAST_NS)
		w->window = min_u64(max_u64(2 * window_of(w), w->window), STREAMS_MAX_AHEAD_BYTES);
	end = min_u64(w->end + window_of(w), off + STREAMS_MAX_AHEAD_BYTES / 2);
	return (struct streams_step){ off, round_down(end, ALIGN_BYTES) - off, index, w->start };
}

bool streams_next_step(struct streams *s, uint64_t now_ns, struct streams_step *step)
{
	bool found = false;

	pthread_mutex_lock(&s->mutex);
	for (unsigned i = 0; i < STREAMS_MAX && !found; i++) {
		s->turn = (s->turn + 1) % STREAMS_MAX;
		found = is_due(&s->stream[s->turn]);
	}
	if (found)
		*step = plan_step(&s->stream[s->turn], s->turn, now_ns);
	pthread_mutex_unlock(&s->mutex);
	return found;
}

void streams_end_step(struct streams *s, uint64_t now_ns, const struct streams_step *step, uint64_t ready)
{
	struct write_stream *w = &s->stream[step->index];

	pthread_mutex_lock(&s->mutex);
	if (w->start == step->start) {
		w->allocates = ready != 0;
		w->ready = step->off + ready;
		w->ready_ns = now_ns;
	}
	pthread_mutex_unlock(&s->mutex);
}
