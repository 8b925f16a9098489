/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Turns the messages of a guest into JSON.  Any user in the guest can send them.  Nothing here keeps state. */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/le.h"
#include "vmtools/vmtools.h"

/* The numbers of SetGuestInfo, and its record of a filesystem, from open-vm-tools' guestInfo.h. */
enum { INFO_HOST_NAME = 1, INFO_DISKS = 3, INFO_BUILD, INFO_OS, INFO_OS_ID, INFO_UPTIME, INFO_MEMORY, INFO_NICS = 10 };
struct filesystem {
	le64 free_bytes, bytes;
	char mountpoint[100];
};
enum { DEPLOY_DONE = 5, DEPLOY_ENABLE_NICS = 103, DEPLOY_QUERY_NICS };
#define NO_NUMBER UINT64_MAX

struct span {
	const char *data;
	size_t len;
};

static bool take_prefix(struct span *s, const char *prefix)
{
	const size_t n = strlen(prefix);

	if (s->len < n || memcmp(s->data, prefix, n) != 0)
		return false;
	s->data += n;
	s->len -= n;
	return true;
}

static bool equals(struct span s, const char *text)
{
	return take_prefix(&s, text) && !s.len;
}

/* Takes the spaces before the word, and one after it. */
static struct span take_word(struct span *s)
{
	struct span word = { 0 };

	while (take_prefix(s, " "))
		;
	word.data = s->data;
	while (word.len < s->len && word.data[word.len] && word.data[word.len] != ' ')
		word.len++;
	s->data += word.len;
	s->len -= word.len;
	(void)take_prefix(s, " ");
	return word;
}

static uint64_t take_number(struct span *s)
{
	const struct span word = take_word(s);
	uint64_t value = 0;

	for (size_t i = 0; i < word.len; i++) {
		if (!isdigit((unsigned char)word.data[i]) || value > UINT32_MAX)
			return NO_NUMBER;
		value = value * 10 + (uint64_t)(word.data[i] - '0');
	}
	return word.len ? value : NO_NUMBER;
}

/* The text up to a NUL.  NULL if it is not UTF-8, or has control characters other than those in @allowed. */
static json_t *to_text(struct span s, const char *allowed)
{
	const size_t len = strnlen(s.data, s.len);

	for (size_t i = 0; i < len; i++)
		if (iscntrl((unsigned char)s.data[i]) && !strchr(allowed, s.data[i]))
			return NULL;
	return json_stringn(s.data, len);
}

static json_t *to_line(struct span s)
{
	return strnlen(s.data, s.len) > VMTOOLS_MAX_TEXT ? NULL : to_text(s, "");
}

static json_t *plain(enum vmtools_request kind)
{
	return json_pack("{s:i}", "kind", kind);
}

/* Steals @members.  This and the parsers below return NULL for a message that is not valid. */
static json_t *info(json_t *members)
{
	return json_pack("{s:i, s:o}", "kind", VMTOOLS_INFO, "info", members);
}

static json_t *parse_get(struct span s)
{
	return json_pack("{s:i, s:o}", "kind", VMTOOLS_GET, "key", to_line(take_word(&s)));
}

static json_t *parse_set(struct span s)
{
	const struct span key = take_word(&s);

	return json_pack("{s:i, s:o, s:o}", "kind", VMTOOLS_SET, "key", to_line(key), "value", to_text(s, "\t\r\n"));
}

static json_t *parse_filesystems(struct span s)
{
	const size_t count = s.len ? (uint8_t)s.data[0] : 0;
	json_t *list;

	if (s.len < 1 + count * sizeof(struct filesystem))
		return NULL;
	list = json_array();
	for (size_t i = 0; i < count; i++) {
		const struct filesystem *f = (const struct filesystem *)(s.data + 1) + i;
		const uint64_t bytes = min_u64(le64_get(f->bytes), INT64_MAX);
		json_t *entry = js_add(list);

		json_object_set_new(entry, "mountpoint",
				    to_line((struct span){ f->mountpoint, sizeof(f->mountpoint) }));
		js_u64(entry, "bytes", bytes);
		js_u64(entry, "used_bytes", bytes - min_u64(le64_get(f->free_bytes), bytes));
	}
	return info(json_pack("{s:o}", "filesystems", list));
}

/* When a form is unknown, the Tools fall back to an older one. */
static json_t *parse_info(struct span s)
{
	switch (take_number(&s)) {
	case INFO_HOST_NAME:
		return info(json_pack("{s:o}", "host_name", to_line(s)));
	case INFO_OS:
		return info(json_pack("{s:o}", "os", to_line(s)));
	case INFO_DISKS:
		return parse_filesystems(s);
	case INFO_NICS:
		return info(vmtools_parse_network((const uint8_t *)s.data, s.len));
	case INFO_BUILD:
	case INFO_OS_ID:
	case INFO_UPTIME:
	case INFO_MEMORY:
		return plain(VMTOOLS_NOTICE);
	default:
		return plain(VMTOOLS_UNKNOWN);
	}
}

static json_t *parse_version(struct span s)
{
	const uint64_t version = take_number(&s);

	return version > INT32_MAX ? NULL : info(json_pack("{s:i}", "tools_version", (int)version));
}

#define SCRIPT_ERROR 2 /* the code of an event */

static json_t *parse_freeze_event(struct span s)
{
	const struct span event = take_word(&s);
	const bool of_script = take_number(&s) == SCRIPT_ERROR;

	if (equals(event, "req.genericManifest") || equals(event, "req.manifest"))
		return plain(VMTOOLS_FREEZE_MANIFEST);
	if (equals(event, "req.error") && of_script)
		return json_pack("{s:i, s:o*}", "kind", VMTOOLS_FREEZE_SCRIPT_ERROR, "text", to_line(s));
	if (equals(event, "prov.snapshotCommit"))
		return plain(VMTOOLS_FREEZE_READY);
	if (equals(event, "req.done"))
		return plain(VMTOOLS_FREEZE_END);
	if (equals(event, "req.error") || equals(event, "req.aborted") || equals(event, "req.writerError") ||
	    equals(event, "prov.snapshotAbort"))
		return json_pack("{s:i, s:o*}", "kind", VMTOOLS_FREEZE_ERROR, "text", to_line(s));
	return plain(VMTOOLS_FREEZE_BUSY);
}

static json_t *parse_script_status(struct span s)
{
	return plain(take_number(&s) ? VMTOOLS_NOTICE : VMTOOLS_SCRIPT_FAILED);
}

static json_t *parse_deploy_state(struct span s)
{
	const uint64_t state = take_number(&s);
	const uint64_t code = take_number(&s);

	if (code > INT32_MAX || code == DEPLOY_ENABLE_NICS || code == DEPLOY_QUERY_NICS ||
	    (!code && state != DEPLOY_DONE))
		return plain(VMTOOLS_NOTICE);
	return json_pack("{s:i, s:i}", "kind", VMTOOLS_DEPLOY_END, "code", (int)code);
}

static json_t *parse_request(struct span s)
{
	static const struct {
		const char *name;
		json_t *(*parse)(struct span arguments);
	} requests[] = {
		{ "info-get", parse_get },
		{ "info-set", parse_set },
		{ "SetGuestInfo", parse_info },
		{ "tools.set.version", parse_version },
		{ "tools.set.versiontype", parse_version },
		{ "tools.os.statechange.status", parse_script_status },
		{ "vmbackup.eventSet", parse_freeze_event },
		{ "deployPkg.update.state", parse_deploy_state },
	};
	struct span name = take_word(&s);

	for (size_t i = 0; i < ARRAY_LEN(requests); i++)
		if (equals(name, requests[i].name))
			return requests[i].parse(s) ?: plain(VMTOOLS_INVALID);
	if (equals(name, "machine.id.get"))
		return json_pack("{s:i, s:s}", "kind", VMTOOLS_GET, "key", "machine.id");
	if (equals(name, "log") || equals(name, "vmx.capability.unified_loop") ||
	    take_prefix(&name, "tools.capability."))
		return plain(VMTOOLS_NOTICE);
	return plain(VMTOOLS_UNKNOWN);
}

static json_t *parse_result(struct span s)
{
	json_t *result = json_object();

	js_bool(result, "ok", equals(take_word(&s), "OK"));
	json_object_set_new(result, "text", to_line(s));
	/* The reply to a file command begins with its ID, which is always 0. */
	if (s.len >= 8 && !le32_at(s.data)) {
		js_u64(result, "status", le32_at(s.data + 4));
		js_u64(result, "value", s.len >= 12 ? le32_at(s.data + 8) : 0);
	}
	return result;
}

json_t *vmtools_parse(enum vmtools_frame_type type, const void *data, size_t len)
{
	const struct span payload = { data, len };

	return type == VMTOOLS_RESULT ? parse_result(payload) : parse_request(payload);
}

void vmtools_serve_parser(int sock)
{
	static struct vmtools_packet packet;
	static char text[VMTOOLS_MAX_PARSED];
	ssize_t n;

	while ((n = recv(sock, &packet, sizeof(packet), 0)) >= (ssize_t)sizeof(packet.frame)) {
		json_auto_t *parsed =
			vmtools_parse(packet.frame.type, packet.payload, (size_t)n - sizeof(packet.frame));
		const size_t len = json_dumpb(parsed, text, sizeof(text), JSON_COMPACT);

		if (len > sizeof(text) || send(sock, text, len, MSG_NOSIGNAL) <= 0)
			return;
	}
}
