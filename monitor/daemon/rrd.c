/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The history of one object is a round-robin database of fixed size. */
#include <fcntl.h>
#include <math.h>
#include <rrd.h>
#include <stdio.h>
#include <stdlib.h>

#include "monitor/daemon/daemon.h"

#define SPARE_ROWS 4u
#define MAX_STEP_S 86400 /* a longer one may be a jump of the clock */
#define SKEW_S 600

/* librrd's file locks do not keep the threads of a process apart. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static int failure(const char *action, const char *path, struct err *err)
{
	const int r = err_set(err, ERR_IO, "cannot %s the history in %s: %s", action, path, rrd_get_error());

	rrd_clear_error();
	return r;
}

/* A step counts as soon as a small part of it is known. */
static int create(const char *path, uint64_t time)
{
	const unsigned step = monitor_ranges[0].step_s;
	char text[MONITOR_SERIES + MONITOR_RANGES][64];
	const char *argv[ARRAY_LEN(text)];

	for (unsigned i = 0; i < ARRAY_LEN(text); i++) {
		if (i < MONITOR_SERIES)
			snprintf(text[i], sizeof(text[i]), "DS:s%u:GAUGE:%u:0:U", i, step);
		else
			snprintf(text[i], sizeof(text[i]), "RRA:AVERAGE:0.9999:%u:%u",
				 monitor_ranges[i - MONITOR_SERIES].step_s / step,
				 monitor_ranges[i - MONITOR_SERIES].rows + SPARE_ROWS);
		argv[i] = text[i];
	}
	rrd_clear_error();
	return rrd_create_r(path, step, (time_t)time, (int)ARRAY_LEN(argv), argv);
}

static int update(const char *path, uint64_t time, const double *values)
{
	char text[32 * (MONITOR_SERIES + 1)];
	const char *argv[] = { text };
	int n = sprintf(text, "%llu", (unsigned long long)time);

	for (size_t i = 0; i < MONITOR_SERIES; i++)
		n += values && isfinite(values[i]) ? sprintf(text + n, ":%.12g", values[i]) : sprintf(text + n, ":U");
	return rrd_update_r(path, NULL, 1, argv);
}

static char *aside_path(char aside[PATH_MAX], const char *path)
{
	return path_format(aside, "%s.aside", path);
}

/* Has the clock returned to where it was before a jump?  @last is the end of the current history. */
static bool has_returned(const char *aside, time_t last, time_t now)
{
	const time_t before = last >= 0 && labs(now - last) > MAX_STEP_S ? rrd_last_r(aside) : -1;

	rrd_clear_error();
	return before >= 0 && before <= now + SKEW_S && now - before < labs(now - last);
}

static void exchange(const char *aside, const char *path)
{
	if (renameat2(AT_FDCWD, aside, AT_FDCWD, path, RENAME_EXCHANGE))
		(void)rename(aside, path);
}

/* A jump in either direction would erase the history, so it is set aside.  Returns the time of the last sample. */
static time_t follow_clock(const char *path, time_t now)
{
	const time_t last = rrd_last_r(path);
	char aside[PATH_MAX];

	if (last < 0 || labs(now - last) <= MAX_STEP_S)
		return last;
	if (has_returned(aside_path(aside, path), last, now))
		exchange(aside, path);
	else if (last > now)
		(void)rename(path, aside);
	else
		(void)copy_file(path, aside, NULL, NULL);
	return rrd_last_r(path);
}

/* A file that is damaged starts again. */
static int store(const char *path, uint64_t time, const double *values)
{
	const uint64_t previous = time - monitor_ranges[0].step_s;
	const time_t last = follow_clock(path, (time_t)time);
	int r;

	if (last < 0) {
		r = create(path, previous);
		if (r)
			return r;
		return update(path, time, values);
	}
	if (last >= (time_t)time)
		return 0;
	r = last < (time_t)previous ? update(path, previous, NULL) : 0;
	if (r)
		return r;
	return update(path, time, values);
}

int monitor_rrd_store(const char *path, uint64_t time, const double *values, struct err *err)
{
	int r;

	pthread_mutex_lock(&mutex);
	r = store(path, time, values) ? failure("save", path, err) : 0;
	pthread_mutex_unlock(&mutex);
	return r;
}

int monitor_rrd_fetch(const char *path, const struct monitor_range *range, uint64_t end, double *values,
		      struct err *err)
{
	const time_t wanted = (time_t)(end - (uint64_t)range->rows * range->step_s);
	time_t first = wanted, last = (time_t)end - 1;
	unsigned long step = range->step_s, n = 0;
	rrd_value_t *data = NULL;
	char **names = NULL, aside[PATH_MAX];
	int r;

	pthread_mutex_lock(&mutex);
	if (has_returned(aside_path(aside, path), rrd_last_r(path), clock_wall_s()))
		path = aside;
	r = rrd_fetch_r(path, "AVERAGE", &first, &last, &step, &n, &names, &data) ? failure("read", path, err) : 0;
	pthread_mutex_unlock(&mutex);
	if (r)
		return r;
	/* The library may answer with longer steps. */
	for (size_t i = 0; i < (size_t)range->rows * MONITOR_SERIES; i++) {
		const time_t at = wanted + (time_t)(i / MONITOR_SERIES * range->step_s);

		values[i] = n == MONITOR_SERIES && at >= first && at < last
				    ? data[(size_t)(at - first) / step * n + i % MONITOR_SERIES]
				    : NAN;
	}
	while (n--)
		rrd_freemem(names[n]);
	rrd_freemem(names);
	rrd_freemem(data);
	return 0;
}
