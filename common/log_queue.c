/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/log_queue.h"

#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/mem.h"
#include "common/thread.h"

#define MAX_LINES 512u
#define PUT_MS 50
#define FLUSH_MS 2000

struct entry {
	enum log_level level;
	char module[32];
	char line[];
};

static struct {
	pthread_mutex_t mutex;
	pthread_cond_t changed;
	log_sink *sink;
	void *ctx;
	pid_t pid; /* of the process that has the thread */
	struct entry *entries[MAX_LINES];
	uint64_t added, written;
	unsigned dropped;
	bool stalled;
} queue = { .mutex = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER };

/* The caller of this and the next two functions holds the mutex. */
static void add(enum log_level level, const char *module, const char *line)
{
	const size_t bytes = strlen(line) + 1;
	struct entry *entry = queue.added - queue.written < MAX_LINES ? mem_alloc(sizeof(*entry) + bytes) : NULL;

	if (!entry) {
		queue.dropped++;
		return;
	}
	entry->level = level;
	snprintf(entry->module, sizeof(entry->module), "%s", module);
	memcpy(entry->line, line, bytes);
	queue.entries[queue.added++ % MAX_LINES] = entry;
	pthread_cond_broadcast(&queue.changed);
}

static void report_dropped(void)
{
	char line[80];

	snprintf(line, sizeof(line), "%u lines were dropped while the log was stalled", queue.dropped);
	queue.dropped = 0;
	add(LOG_LVL_WARN, "log", line);
}

static void wait_until_written(int64_t ms)
{
	const uint64_t wanted = queue.added;
	struct timespec deadline;
	int64_t ns;
	int e = 0;

	clock_gettime(CLOCK_MONOTONIC, &deadline);
	ns = deadline.tv_nsec + ms * 1000000;
	deadline.tv_sec += (time_t)(ns / 1000000000);
	deadline.tv_nsec = (long)(ns % 1000000000);
	while (queue.written < wanted && !e)
		e = pthread_cond_clockwait(&queue.changed, &queue.mutex, CLOCK_MONOTONIC, &deadline);
	queue.stalled |= queue.written < wanted;
}

static void *write_lines(void *arg)
{
	(void)arg;
	pthread_mutex_lock(&queue.mutex);
	for (;;) {
		struct entry *entry;

		while (queue.written == queue.added) {
			queue.stalled = false;
			pthread_cond_wait(&queue.changed, &queue.mutex);
		}
		entry = queue.entries[queue.written % MAX_LINES];
		pthread_mutex_unlock(&queue.mutex);
		queue.sink(queue.ctx, entry->level, entry->module, entry->line);
		mem_free(entry);
		pthread_mutex_lock(&queue.mutex);
		queue.written++;
		if (queue.dropped && queue.written == queue.added)
			report_dropped();
		pthread_cond_broadcast(&queue.changed);
	}
	return NULL;
}

void log_queue_start(log_sink *sink, void *ctx)
{
	pthread_t thread;

	queue.sink = sink;
	queue.ctx = ctx;
	if (thread_create_masked(&thread, write_lines, NULL))
		return;
	pthread_detach(thread);
	queue.pid = getpid();
}

void log_queue_put(void *ctx, enum log_level level, const char *module, const char *line)
{
	(void)ctx;
	if (queue.pid != getpid()) {
		queue.sink(queue.ctx, level, module, line);
		return;
	}
	pthread_mutex_lock(&queue.mutex);
	add(level, module, line);
	if (!queue.stalled)
		wait_until_written(PUT_MS);
	pthread_mutex_unlock(&queue.mutex);
}

void log_queue_flush(void)
{
	pthread_mutex_lock(&queue.mutex);
	wait_until_written(FLUSH_MS);
	pthread_mutex_unlock(&queue.mutex);
}
