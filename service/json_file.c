/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Durable JSON files, and logs with one JSON object on each line. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "service/service.h"

#define MAX_FILE_BYTES (64u << 20)

int vm_json_read(const char *path, unsigned version, json_t **out, struct err *err)
{
	json_auto_t *content = NULL;
	MEM_AUTO char *text = NULL;
	json_error_t problem;
	size_t len;
	const int r = hv_read_file(path, MAX_FILE_BYTES, &text, &len, err);

	if (r)
		return r;
	content = json_loadb(text, len, 0, &problem);
	if (!content)
		return err_set(err, ERR_CORRUPT, "cannot read %s: line %d: %s; correct or restore the file", path,
			       problem.line, problem.text);
	if (js_number(content, "version") != version)
		return err_set(err, ERR_UNSUPPORTED,
			       "cannot read %s: this release supports only version %u; upgrade Lunette", path, version);
	*out = json_incref(content);
	return 0;
}

int vm_json_write(const char *path, const json_t *content, struct err *err)
{
	char *text = json_dumps(content, JSON_INDENT(1));
	const int r = text ? hv_replace_file(path, text, strlen(text), 0600, path, err)
			   : err_set(err, ERR_INVALID, "cannot save %s: a name is not valid UTF-8", path);

	free(text);
	return r;
}

int vm_log_append(const char *path, const json_t *record, uint64_t max_bytes, struct err *err)
{
	FD_AUTO int fd = open(path, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	const off_t size = fd < 0 ? -1 : lseek(fd, 0, SEEK_END);
	char *text = json_dumps(record, JSON_COMPACT), last = '\n', older[PATH_MAX];
	MEM_AUTO char *line = NULL;
	int r = size < 0 || (size && pread(fd, &last, 1, size - 1) < 0) ? -errno : 0;

	/* A crash can have left half a line. */
	line = text ? str_fmt("%s%s\n", last == '\n' ? "" : "\n", text) : NULL;
	free(text);
	if (!r)
		r = line ? hv_write_all(fd, line, strlen(line)) : -ENOMEM;
	if (r || fdatasync(fd))
		return err_sys(err, r ? -r : errno, "cannot write %s", path);
	if ((uint64_t)size > max_bytes)
		(void)rename(path, path_format(older, "%s.1", path));
	return size ? 0 : hv_sync_parent(path, err);
}

json_t *vm_log_read(const char *path, size_t keep)
{
	char name[PATH_MAX], *line = NULL;
	json_t *records = json_array();
	size_t size = 0;

	for (int older = 1; older >= 0; older--) {
		FILE *f = fopen(path_format(name, "%s%s", path, older ? ".1" : ""), "re");

		while (f && getline(&line, &size, f) > 0)
			if (!json_array_append_new(records, json_loads(line, 0, NULL)) &&
			    json_array_size(records) > keep)
				json_array_remove(records, 0);
		if (f)
			fclose(f);
	}
	free(line);
	return records;
}
