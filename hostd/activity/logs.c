/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The logs of the host. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "hostd/activity/activity.h"

#define KEPT_LINES 2000u
#define DEFAULT_LINES 200u
#define MAX_BYTES (4u << 20)
#define JOURNAL_TIMEOUT_S 20u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static char *kept[KEPT_LINES];
static size_t next;

void hostd_keep_log_line(const char *level, const char *line)
{
	const time_t now = time(NULL);
	char when[32] = "";
	struct tm tm;

	strftime(when, sizeof(when), "%FT%TZ", gmtime_r(&now, &tm));
	pthread_mutex_lock(&mutex);
	mem_free(kept[next]);
	kept[next] = str_fmt("%s %s: %s\n", when, level, line);
	next = (next + 1) % KEPT_LINES;
	pthread_mutex_unlock(&mutex);
}

static json_t *read_daemon_log(unsigned lines)
{
	MEM_AUTO char *text = mem_zalloc(MAX_BYTES);
	size_t used = 0;

	pthread_mutex_lock(&mutex);
	for (size_t i = KEPT_LINES - lines; text && i < KEPT_LINES && used < MAX_BYTES; i++)
		used += (size_t)snprintf(text + used, MAX_BYTES - used, "%s", kept[(next + i) % KEPT_LINES] ?: "");
	pthread_mutex_unlock(&mutex);
	return js_utf8(text ?: "");
}

/* Other programs' messages could hold their secrets. */
static int read_journal(unsigned lines, json_t **text, struct err *err)
{
	char count[32];
	const char *const argv[] = { "journalctl",
				     "--no-pager",
				     "--quiet",
				     "--utc",
				     "--output=short-iso",
				     count,
				     "_TRANSPORT=kernel",
				     "+",
				     "SYSLOG_IDENTIFIER=lunette-hostd",
				     "SYSLOG_IDENTIFIER=vmfs-fuse",
				     "SYSLOG_IDENTIFIER=corosync",
				     "SYSLOG_IDENTIFIER=multipathd",
				     "SYSLOG_IDENTIFIER=iscsid",
				     "SYSLOG_IDENTIFIER=systemd",
				     "SYSLOG_IDENTIFIER=systemd-networkd",
				     NULL };
	MEM_AUTO char *output = NULL;
	int r;

	snprintf(count, sizeof(count), "--lines=%u", lines);
	r = proc_capture(argv, &(struct proc_limits){ .timeout_s = JOURNAL_TIMEOUT_S, .max_output = MAX_BYTES },
			 &output, err);
	*text = js_utf8(output ?: "");
	return r;
}

static json_t *read_audit_log(const struct vm_call *c, unsigned lines)
{
	json_auto_t *records = audit_log_list(c, lines);
	json_t *record, *result;
	char *text = NULL;
	size_t size, i;
	FILE *out = open_memstream(&text, &size);

	if (!out)
		return NULL;
	json_array_foreach(records, i, record) {
		json_dumpf(record, out, JSON_COMPACT);
		fputc('\n', out);
	}
	result = fclose(out) ? NULL : json_string(text);
	free(text);
	return result;
}

int logs_read(const struct vm_call *c, const char *source, unsigned lines, json_t **text, struct err *err)
{
	if (strcmp(source, "system") == 0)
		return read_journal(lines, text, err);
	*text = strcmp(source, "audit") == 0 ? read_audit_log(c, lines) : read_daemon_log(lines);
	return 0;
}

static int op_logs(struct vm_call *c)
{
	const uint64_t lines = json_object_get(c->args, "lines") ? js_number(c->args, "lines") : DEFAULT_LINES;
	json_t *text = NULL;
	const int r = lines && lines <= KEPT_LINES
			      ? logs_read(c, js_string(c->args, "source") ?: "daemon", (unsigned)lines, &text, c->err)
			      : err_set(c->err, ERR_RANGE, "the number of lines must be from 1 to %u", KEPT_LINES);

	json_object_set_new(c->result, "text", text);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "host.logs",
	  .summary = "print the end of a host's log",
	  .args = VM_ARGS({ "source", VM_ARG_CHOICE, 0, "daemon|system|audit", "which log (default: daemon)" },
			  { "lines", VM_ARG_NUMBER, 0, "N", "number of lines (default: 200)" }, VM_HOST_OPTION),
	  .flags = VM_OP_API | VM_OP_ADMIN,
	  .host = VM_HOST_NAMED,
	  .run = op_logs },
};
VM_REGISTER(operations)
