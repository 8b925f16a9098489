/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Schedules: "manual", "hourly", "every 15m", or days and times of the local clock, such as "mon-fri 02:00,14:00". */
#include <ctype.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>

#include "backup/private.h"

#define MAX_TIMES 24u
#define MAX_PERIOD_S 86400u
#define ALL_DAYS 0x7fu
#define DEFAULT_MINUTE (2 * 60)

struct schedule {
	unsigned period_s;
	unsigned days; /* a bit for each tm_wday */
	bool monthly;
	unsigned minutes[MAX_TIMES];
	size_t n;
};

static int parse_day(const char *text, size_t len)
{
	static const char *const names[] = { "sunday",	 "monday", "tuesday", "wednesday",
					     "thursday", "friday", "saturday" };

	for (int i = 0; i < 7; i++)
		if (len >= 3 && strncasecmp(text, names[i], len) == 0)
			return i;
	return -1;
}

/* "mon", "mon-fri" or "mon..fri" */
static bool add_days(struct schedule *s, const char *word)
{
	const size_t n = strcspn(word, "-.");
	const char *rest = word + n + strspn(word + n, "-.");
	const int first = parse_day(word, n), last = word[n] ? parse_day(rest, strlen(rest)) : first;

	if (first < 0 || last < 0)
		return false;
	for (int day = first; s->days |= 1u << day, day != last;)
		day = (day + 1) % 7;
	return true;
}

static bool add_time(struct schedule *s, const char *word)
{
	unsigned hour, minute;
	int used = 0;

	if (sscanf(word, "%2u:%2u%n", &hour, &minute, &used) != 2 || word[used] || word[used - 3] != ':' || hour > 23 ||
	    minute > 59 || s->n == MAX_TIMES)
		return false;
	s->minutes[s->n++] = hour * 60 + minute;
	return true;
}

static bool add_word(struct schedule *s, const char *word)
{
	if (isdigit((unsigned char)*word))
		return add_time(s, word);
	if (strcasecmp(word, "daily") == 0)
		s->days = ALL_DAYS;
	else if (strcasecmp(word, "weekly") == 0)
		s->days |= 1;
	else if (strcasecmp(word, "monthly") == 0)
		s->monthly = true;
	else
		return strcasecmp(word, "at") == 0 || add_days(s, word);
	return true;
}

static bool parse_period(struct schedule *s, const char *text)
{
	char unit[16] = "", extra;
	unsigned n = 0;

	if (sscanf(text, " %4u %15[a-zA-Z] %c", &n, unit, &extra) != 2)
		return false;
	if (strncasecmp(unit, "minutes", strlen(unit)) == 0)
		s->period_s = n * 60;
	else if (strncasecmp(unit, "hours", strlen(unit)) == 0)
		s->period_s = n * 3600;
	return s->period_s && s->period_s <= MAX_PERIOD_S;
}

static bool parse(struct schedule *s, const char *text)
{
	char copy[256], *state;

	if (strcasecmp(text, "hourly") == 0)
		return parse_period(s, "1h");
	if (strncasecmp(text, "every ", 6) == 0)
		return parse_period(s, text + 6);
	if (strlen(text) >= sizeof(copy))
		return false;
	for (char *word = strtok_r(strcpy(copy, text), " \t,", &state); word; word = strtok_r(NULL, " \t,", &state))
		if (!add_word(s, word))
			return false;
	if (s->monthly ? s->days != 0 : !s->days && !s->n)
		return false;
	s->days = s->days ?: ALL_DAYS;
	if (!s->n)
		s->minutes[s->n++] = DEFAULT_MINUTE;
	return true;
}

/* A time that the end of daylight saving repeats counts once, because it is compared by the clock's reading. */
static uint64_t next_of_day(const struct schedule *s, const struct tm *from, int days, uint64_t after)
{
	uint64_t best = 0;

	for (size_t i = 0; i < s->n; i++) {
		struct tm tm = { .tm_year = from->tm_year,
				 .tm_mon = from->tm_mon,
				 .tm_mday = from->tm_mday + days,
				 .tm_hour = (int)s->minutes[i] / 60,
				 .tm_min = (int)s->minutes[i] % 60,
				 .tm_isdst = -1 };
		const uint64_t at = (uint64_t)mktime(&tm);

		if ((days || (int)s->minutes[i] > from->tm_hour * 60 + from->tm_min) && at > after &&
		    (s->monthly ? tm.tm_mday == 1 : s->days >> tm.tm_wday & 1) && (!best || at < best))
			best = at;
	}
	return best;
}

int backup_schedule_next(const char *text, uint64_t after, uint64_t *next, struct err *err)
{
	struct schedule s = { 0 };
	const time_t start = (time_t)after;
	struct tm from;

	*next = 0;
	if (strcasecmp(text, "manual") == 0)
		return 0;
	if (!parse(&s, text) || !localtime_r(&start, &from))
		return err_set(
			err, ERR_INVALID,
			"\"%s\" is not a schedule; write one like \"02:00\", \"mon-fri 12:00,22:30\", \"weekly\", "
			"\"monthly\", \"every 15m\" (up to 24h) or \"manual\"",
			text);
	if (s.period_s)
		*next = (after / s.period_s + 1) * s.period_s;
	for (int days = 0; !*next && days <= 32; days++)
		*next = next_of_day(&s, &from, days, after);
	return 0;
}
