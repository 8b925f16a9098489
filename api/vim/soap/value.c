/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "api/vim/soap/value.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

json_t *vim_data(const char *type, const struct member *members)
{
	json_t *data = json_object();

	json_object_set_new(data, "#type", json_string(type));
	for (const struct member *m = members; m->name; m++) {
		for (const char *name = m->name; m->value && *name; name += *name == ' ') {
			json_object_setn_nocheck(data, name, strcspn(name, " "), m->value);
			name += strcspn(name, " ");
		}
		json_decref(m->value);
	}
	return data;
}

json_t *vim_extend(json_t *base, json_t *derived)
{
	json_object_update_new(base, derived);
	return base;
}

json_t *vim_scalar(const char *type, const char *text)
{
	return text ? DATA(type, STR("#text", text)) : NULL;
}

json_t *vim_ref(const char *kind, const char *id)
{
	return id ? DATA(MOREF, STR("#kind", kind), STR("#text", id)) : NULL;
}

json_t *vim_time(uint64_t seconds)
{
	const time_t t = (time_t)seconds;
	char text[32];
	struct tm tm;

	return t && gmtime_r(&t, &tm) && strftime(text, sizeof(text), "%FT%TZ", &tm) ? vim_scalar("xsd:dateTime", text)
										     : NULL;
}

json_t *vim_number(const char *type, int64_t n)
{
	return DATA(type, VAL("#text", json_sprintf("%lld", (long long)n)));
}

json_t *vim_array(const char *item_type)
{
	return DATA(item_type, VAL("#items", json_array()));
}

json_t *vim_add(json_t *array, json_t *item)
{
	json_array_append_new(items(array), item);
	return array;
}

json_t *vim_strings(const json_t *texts)
{
	return DATA("string", VAL("#items", json_deep_copy(texts) ?: json_array()));
}

json_t *vim_description(const char *key, const char *label)
{
	return DATA(key ? "ElementDescription" : "Description", STR("label summary", label), STR("key", key));
}

json_t *vim_uuid(const char *text)
{
	char hex[33];
	size_t n = 0;

	for (; text && *text && n < sizeof(hex); text++)
		if (isxdigit((unsigned char)*text))
			hex[n++] = (char)tolower(*text);
	return n == 32 ? json_sprintf("%.8s-%.4s-%.4s-%.4s-%.12s", hex, hex + 8, hex + 12, hex + 16, hex + 20) : NULL;
}

json_t *vim_escape(const char *name)
{
	char out[PATH_MAX] = "";

	for (char *p = out; name && *name && p < out + PATH_MAX - 4; name++)
		p += sprintf(p, strchr("%/\\", *name) ? "%%%02x" : "%c", *name);
	return js_utf8(out);
}

char *vim_unescape(const char *name, char out[PATH_MAX])
{
	size_t n = 0;

	if (!name)
		return NULL;
	while (*name && n < PATH_MAX - 1) {
		const char *plain = !strncmp(name, "%25", 3)	   ? "%"
				    : !strncasecmp(name, "%2f", 3) ? "/"
				    : !strncasecmp(name, "%5c", 3) ? "\\"
								   : NULL;

		out[n++] = *(plain ?: name);
		name += plain ? 3 : 1;
	}
	out[n] = '\0';
	return out;
}

json_t *vim_arg_list(const json_t *value, const char *path)
{
	const size_t n = strcspn(path, ".");
	json_t *member = *path == '#' ? NULL : json_object_getn(value, path, n);

	return member && path[n] ? vim_arg_list(json_array_get(member, 0) ?: member, path + n + 1) : member;
}

json_t *vim_arg(const json_t *value, const char *path)
{
	json_t *member = vim_arg_list(value, path);

	return json_is_array(member) ? json_array_get(member, 0) : member;
}

const char *vim_arg_text(const json_t *value, const char *path)
{
	return text_of(vim_arg(value, path));
}

bool vim_arg_is(const json_t *value, const char *path, const char *text)
{
	return js_is(vim_arg(value, path), "#text", text);
}

bool vim_arg_flag(const json_t *value, const char *path)
{
	return json_is_true(vim_arg(value, path)) || vim_arg_is(value, path, "true") || vim_arg_is(value, path, "1");
}

int64_t vim_arg_number(const json_t *value, const char *path, int64_t absent)
{
	const char *text = vim_arg_text(value, path);

	return text ? number_or(text, INT64_MIN) : absent;
}

/* An xsd:dateTime.  Without a zone, it is in UTC. */
static bool parse_time(const char *text, int64_t *seconds)
{
	struct tm tm = { 0 }, zone = { 0 };
	const char *rest = strptime(text, "%FT%T", &tm);
	const int day = tm.tm_mday;

	if (rest && *rest == '.')
		rest += 1 + strspn(rest + 1, "0123456789");
	if (rest && *rest)
		rest = strptime(rest, "%z", &zone);
	if (!rest || *rest)
		return false;
	*seconds = timegm(&tm) - zone.tm_gmtoff;
	return tm.tm_mday == day;
}

int64_t vim_arg_time(const json_t *value, const char *path, int64_t absent)
{
	int64_t seconds;

	return parse_time(vim_arg_text(value, path) ?: "", &seconds) ? seconds : absent;
}

/* The members that are read as numbers, and as times.  No request has one of these names for other text.  Their
 * handlers check fileSize and capacityKb, which are flags in a search of a datastore. */
#define NUMBER_MEMBERS                                                                                             \
	"bootDelay bootRetryDelay busNumber capacityInBytes capacityInKB controllerKey counterId "                 \
	"deviceKey diskId eventChainId groupId index installBootStopDelay intervalId limit lines maxCount "        \
	"maxObjectUpdates maxObjects maxResults maxSample maxWaitSeconds memoryMB mtu newCapacityKb numCPUs "      \
	"numCoresPerSocket numDisplays numPorts ownerId permissions pid pids reservation shares start startDelay " \
	"startOffset startOrder stopDelay timeout unitNumber usbHidCode videoRamSizeInKB vlanId"
#define TIME_MEMBERS "accessTime beginTime endTime modificationTime startTime"

static bool is_valid(const char *name, const char *text)
{
	int64_t unused;

	if (!text || !*text) /* clients send empty elements for what they do not use */
		return true;
	if (vim_has_word(NUMBER_MEMBERS, name))
		return number_parse_signed(text, INT64_MIN, INT64_MAX, &unused);
	return !vim_has_word(TIME_MEMBERS, name) || parse_time(text, &unused);
}

const char *vim_find_invalid(const json_t *request)
{
	json_t *list, *element;
	const char *name;

	json_object_foreach((json_t *)request, name, list) {
		EACH(element, list) {
			const char *invalid = vim_find_invalid(element);

			if (invalid)
				return invalid;
			if (!is_valid(name, text_of(element)))
				return name;
		}
	}
	return NULL;
}

bool vim_arg_has(const json_t *value, const char *path, const char *text)
{
	json_t *element;

	EACH(element, vim_arg_list(value, path))
		if (text && js_is(element, "#text", text))
			return true;
	return false;
}

bool vim_has_word(const char *words, const char *word)
{
	for (size_t n; words && word && *words; words += n + !!words[n]) {
		n = strcspn(words, " ");
		if (strncmp(words, word, n) == 0 && !word[n])
			return true;
	}
	return false;
}
