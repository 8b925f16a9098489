/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The support bundle: results of queries, and logs.  It has no file of settings, and so none of their secrets. */
#include <archive.h>
#include <archive_entry.h>
#include <stdlib.h>
#include <string.h>

#include "common/clock.h"
#include "hostd/private.h"

#define LOG_LINES 2000u
#define MAX_BUNDLE_BYTES (64u << 20)

/* Overwrites USER%SECRET in iSCSI URLs, and USER:PASSWORD in others. */
static void hide_credentials(char *text)
{
	for (char *p = text; (p = strstr(p, "://")) != NULL;) {
		const size_t n = strcspn(p += 3, " \n\"");
		const char *at = memrchr(p, '@', n);

		if (at)
			memset(p, '*', (size_t)(at - p));
	}
}

/* Users keep passwords in notes, and a private task can quote a guest. */
static void redact(json_t *value)
{
	const char *key;
	json_t *member;
	size_t i;

	json_object_del(value, "annotation");
	json_object_del(value, "details");
	if (js_flag(value, "private")) {
		json_object_del(value, "result");
		json_object_del(value, "error");
	}
	json_array_foreach(value, i, member)
		redact(member);
	json_object_foreach(value, key, member)
		redact(member);
}

static void add_file(struct archive *a, const char *name, const char *content)
{
	struct archive_entry *entry = archive_entry_new();
	MEM_AUTO char *text = mem_strdup(content ?: "");
	char path[PATH_MAX];

	if (entry && text) {
		hide_credentials(text);
		archive_entry_set_pathname(entry, path_format(path, "lunette-support/%s", name));
		archive_entry_set_mode(entry, AE_IFREG | 0600);
		archive_entry_set_mtime(entry, clock_wall_s(), 0);
		archive_entry_set_size(entry, (la_int64_t)strlen(text));
		if (archive_write_header(a, entry) >= ARCHIVE_WARN)
			(void)archive_write_data(a, text, strlen(text));
	}
	archive_entry_free(entry);
}

/* A query that fails is part of the picture. */
static void ask(json_t *query, void *h)
{
	json_t *result = NULL;
	struct err err;

	if (hostd_call(h, "host", js_string(query, "name"), NULL, NULL, &result, &err))
		result = ctl_error_reply(&err);
	json_object_set_new(query, "result", json_deep_copy(result));
	json_decref(result);
}

static void add_queries(struct vm_call *c, struct archive *a)
{
	static const char *const names[] = { "host.status",  "host.check",	    "datastore.list", "storage.list",
					     "network.list", "host.interface.list", "list",	      "cluster.status",
					     "ha.status",    "drs.rule.list",	    "update.status",  "backup.job.list",
					     "alarm.list",   "alarm.rule.list",	    "task.list",      "events" };
	json_auto_t *queries = json_array();
	char name[PATH_MAX];
	json_t *query;
	size_t i;

	for (i = 0; i < ARRAY_LEN(names); i++)
		js_str(js_add(queries), "name", names[i]);
	vm_for_each_parallel(queries, ARRAY_LEN(names), ask, hostd_of(c));
	json_array_foreach(queries, i, query) {
		char *text;

		redact(query);
		text = json_dumps(json_object_get(query, "result"), JSON_INDENT(1));
		add_file(a, path_format(name, "%s.json", js_string(query, "name")), text);
		free(text);
	}
}

static void add_logs(struct vm_call *c, struct archive *a)
{
	static const char *const sources[] = { "daemon", "system" };
	char name[PATH_MAX], path[PATH_MAX];
	json_auto_t *vms = list_directory(path_format(path, "%s/vm", c->env->control_dirs[0]));
	struct err err;
	json_t *vm;
	size_t i;

	for (i = 0; i < ARRAY_LEN(sources); i++) {
		json_auto_t *text = NULL;
		const int r = logs_read(c, sources[i], LOG_LINES, &text, &err);

		add_file(a, path_format(name, "%s.log", sources[i]), r ? err.msg : json_string_value(text));
	}
	json_array_foreach(vms, i, vm) {
		json_auto_t *text = read_tail(
			path_format(path, "%s/vm/%s/supervisor.log", c->env->control_dirs[0], json_string_value(vm)),
			64u << 10);

		add_file(a, path_format(name, "vm/%s.log", json_string_value(vm)), json_string_value(text));
	}
}

static int op_collect(struct vm_call *c)
{
	MEM_AUTO char *data = mem_alloc(MAX_BUNDLE_BYTES);
	struct archive *a = archive_write_new();
	size_t size = 0;
	bool failed = !a || !data || archive_write_set_format_pax_restricted(a) || archive_write_add_filter_gzip(a) ||
		      archive_write_open_memory(a, data, MAX_BUNDLE_BYTES, &size);

	if (!failed) {
		add_queries(c, a);
		add_logs(c, a);
		failed = archive_write_close(a);
	}
	archive_write_free(a);
	if (failed)
		return err_set(c->err, ERR_TOO_BIG, "cannot create the support bundle: it needs more than %u MiB",
			       MAX_BUNDLE_BYTES >> 20);
	json_object_set_new(c->result, "data", base64_encode(data, size));
	return 0;
}

/* The API deletes a file that is "temporary" once it has opened it. */
static int op_bundle(struct vm_call *c)
{
	json_auto_t *reply = NULL, *data = NULL;
	const char *file = js_string(c->args, "file");
	char path[PATH_MAX];
	const int r =
		vm_run_anywhere(c, "host.bundle-data", json_pack("{s:s*}", "host", js_string(c->args, "host")), &reply);

	if (r)
		return r;
	data = base64_decode(js_string(reply, "data") ?: "");
	if (!file)
		js_bool(c->result, "temporary", true);
	path_format(path, "%s/support-%llu.tar.gz", c->env->control_dirs[0], (unsigned long long)clock_boot_ns());
	js_str(c->result, file ? "file" : "source", file ?: path);
	return hv_write_new(file ?: path, json_string_value(data), json_string_length(data), 0600, c->err);
}

static const struct vm_op operations[] = {
	{ .name = "host.bundle",
	  .summary = "write a support bundle with a host's state and logs, without secrets",
	  .args = VM_ARGS(HOSTD_FILE_ARG, VM_HOST_OPTION),
	  .flags = VM_OP_API | VM_OP_ADMIN | VM_OP_UNHURRIED | VM_OP_DOWNLOAD,
	  .output = "=file",
	  .run = op_bundle },
	{ .name = "host.bundle-data",
	  .args = VM_ARGS(VM_HOST_OPTION),
	  .flags = VM_OP_UNHURRIED,
	  .host = VM_HOST_NAMED,
	  .run = op_collect },
};
VM_REGISTER(operations)
