/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads the audit log. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "hostd/activity/activity.h"

#define DEFAULT_RECORDS 200u
#define TAIL_BYTES (2u << 20) /* of a file that is read for the first time */

static void keep_last(json_t *records, size_t count)
{
	while (json_array_size(records) > count)
		json_array_remove(records, 0);
}

/* Appends the complete lines after @cursor.  Returns false if the cursor was not in this file. */
static bool read_file(const char *path, json_t *cursor, json_t *records)
{
	FILE *f = fopen(path, "re");
	uint64_t offset = js_number(cursor, "audit_offset");
	struct stat st = { 0 };
	char *line = NULL;
	size_t size = 0;
	bool continues;

	if (!f)
		return false;
	continues = !fstat(fileno(f), &st) && st.st_ino == js_number(cursor, "audit_inode") &&
		    offset <= (uint64_t)st.st_size;
	if (!continues)
		offset = (uint64_t)st.st_size - min_u64((uint64_t)st.st_size, TAIL_BYTES);
	(void)fseeko(f, (off_t)offset, SEEK_SET);
	for (ssize_t n; (n = getline(&line, &size, f)) > 0 && line[n - 1] == '\n'; offset += (uint64_t)n)
		json_array_append_new(records, json_loads(line, 0, NULL));
	js_u64(cursor, "audit_inode", st.st_ino);
	js_u64(cursor, "audit_offset", offset);
	free(line);
	fclose(f);
	return continues;
}

json_t *audit_log_export(const struct vm_env *env, json_t *cursor)
{
	json_auto_t *former = json_copy(cursor), *newer = json_array();
	json_t *records = json_array();
	char path[PATH_MAX];

	if (!read_file(path_format(path, "%s/" VM_AUDIT_FILE, env->state_dir), cursor, newer) &&
	    json_array_size(newer) < ACTIVITY_KEPT_AUDIT)
		(void)read_file(path_format(path, "%s/" VM_AUDIT_FILE ".1", env->state_dir), former, records);
	json_array_extend(records, newer);
	keep_last(records, ACTIVITY_KEPT_AUDIT);
	return records;
}

json_t *audit_log_list(const struct vm_call *c, size_t count)
{
	json_auto_t *cursor = json_object(), *all = NULL;

	activity_refresh(c, NULL);
	all = activity_merge(c, ACTIVITY_AUDIT, audit_log_export(c->env, cursor));
	keep_last(all, count);
	return json_deep_copy(all);
}

static void put_target(json_t *record)
{
	static const char *const keys[] = { "vm", "name", "path", "folder", "pool", "user", "host", "method" };
	const json_t *args = json_object_get(record, "arguments");

	for (size_t i = 0; i < ARRAY_LEN(keys) && !js_string(record, "target"); i++)
		json_object_set_new(record, "target", json_string(js_string(args, keys[i])));
}

static int list_records(struct vm_call *c)
{
	const uint64_t count = json_object_get(c->args, "lines") ? js_number(c->args, "lines") : DEFAULT_RECORDS;
	json_t *record;
	size_t i;

	if (!count || count > ACTIVITY_KEPT_AUDIT)
		return err_set(c->err, ERR_RANGE, "the number of lines must be from 1 to %u", ACTIVITY_KEPT_AUDIT);
	json_object_set_new(c->result, "records", audit_log_list(c, count));
	json_array_foreach(json_object_get(c->result, "records"), i, record) {
		const struct vm_op *op = vm_op_named(js_string(record, "action") ?: "");

		put_target(record);
		json_object_set_new(
			record, "summary",
			activity_summary(op, json_object_get(record, "arguments"), js_string(record, "target")));
	}
	return 0;
}

static int op_list(struct vm_call *c)
{
	return activity_list(c, list_records);
}

static const struct vm_op operations[] = {
	{ .name = "audit",
	  .summary = "show who has logged in or changed something",
	  .args = VM_ARGS({ "lines", VM_ARG_NUMBER, 0, "N", "number of records (default: 200)" }, ACTIVITY_ARGS),
	  .flags = VM_OP_API | VM_OP_ADMIN,
	  .host = VM_HOST_CALLER,
	  .output = "records: TIME (UTC)=time HOST=host USER=user FROM=address "
		    "ACTION=action TARGET=target OUTCOME=outcome",
	  .run = op_list },
};
VM_REGISTER(operations)
