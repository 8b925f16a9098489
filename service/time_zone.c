/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Time zones.  The C library can use only that of the process, so GLib reads the others. */
#include <fnmatch.h>
#include <glib.h>
#include <time.h>

#include "service/service.h"

#define DAY_S 86400

/* Reading a zone takes milliseconds, so each is kept until the program ends.  NULL: there is no such zone. */
static GTimeZone *find_zone(const char *name)
{
	static GMutex mutex;
	static GHashTable *zones;
	GTimeZone *zone;

	g_mutex_lock(&mutex);
	if (!zones)
		zones = g_hash_table_new(g_str_hash, g_str_equal);
	zone = g_hash_table_lookup(zones, name);
	if (!zone) {
		zone = g_time_zone_new_identifier(name);
		if (zone)
			g_hash_table_insert(zones, g_strdup(name), zone);
	}
	g_mutex_unlock(&mutex);
	return zone;
}

int time_zone_check(const char *zone, struct err *err)
{
	/* GLib also takes paths, and reads "UTC+1" as POSIX does: one hour west. */
	const bool is_name = !fnmatch("@(UTC|+([A-Za-z])+(/+([A-Za-z0-9_+-])))", zone, FNM_EXTMATCH);

	if (is_name && find_zone(zone))
		return 0;
	return err_set(err, ERR_INVALID,
		       "this host has no time zone \"%s\"; write one like Europe/Berlin, or install tzdata", zone);
}

int time_zone_offset(const char *zone, int64_t utc)
{
	GTimeZone *found = zone ? find_zone(zone) : NULL;
	const time_t moment = (time_t)utc;
	struct tm fields;

	if (found)
		return g_time_zone_get_offset(found, g_time_zone_find_interval(found, G_TIME_TYPE_UNIVERSAL, utc));
	tzset(); /* localtime_r() does not notice a new time zone */
	return localtime_r(&moment, &fields) ? (int)fields.tm_gmtoff : 0;
}

int64_t time_zone_to_utc(const char *zone, int64_t local)
{
	const int before = time_zone_offset(zone, local - DAY_S);
	const int after = time_zone_offset(zone, local - before);

	if (after != before && time_zone_offset(zone, local - after) == after)
		return local - after;
	return local - before;
}
