/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Replaces the link of an instantly restored disk with what is readable of its backup.  The delta disks stay valid. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "snapshot/backup/instant.h"
#include "snapshot/store/backup_link.h"

#define MAX_REPORT ((size_t)256 << 20)

struct salvage {
	struct snap_store *store;
	const struct progress *progress;
	struct vmdk_desc desc;
	struct backup_link_greeting source;
	char *link, *dir, *copy;
	FILE *report;
};

static void salvage_close(struct salvage *v)
{
	vmdk_desc_fini(&v->desc);
	mem_free(v->link);
	mem_free(v->dir);
	mem_free(v->copy);
}
#define SALVAGE_AUTO __attribute__((cleanup(salvage_close)))

static int salvage_open(struct salvage *v, const char *disk, struct err *err)
{
	struct vmdk_desc desc;
	bool embedded;
	int r = desc_load(v->store, disk, &desc, &embedded, err);

	if (r)
		return r;
	v->desc = desc;
	if (desc.next != 1 || desc.ext[0].type != VMDK_X_BACKUP)
		return err_set(err, ERR_INVALID, "%s does not read from a backup", disk);
	v->link = snap_resolve(v->store, disk, desc.ext[0].file);
	v->copy = name_with(disk, ".salvaged-flat.vmdk");
	if (!v->link || !v->copy)
		return err_set(err, ERR_NOMEM, "%s", disk);
	r = backup_link_load(v->store, v->link, &v->source, err);
	if (r)
		return r;
	v->dir = path_dirname(v->source.disk);
	return v->dir ? 0 : err_set(err, ERR_NOMEM, "%s", disk);
}

int snap_instant_source(struct snap_store *s, const char *disk, char **dir, struct err *err)
{
	SALVAGE_AUTO struct salvage v = { .store = s };
	const int r = salvage_open(&v, disk, err);

	*dir = v.dir;
	v.dir = NULL;
	return r;
}

static void note_mismatch(void *salvage, const char *what)
{
	const struct salvage *v = salvage;

	fprintf(v->report, "%s\n", what);
}

static int copy_data(struct salvage *v, const struct backup_disk *disk, struct err *err)
{
	const enum snap_format format = provision_parse(vmdk_desc_get(&v->desc, PROVISION_KEY));
	struct backup_copy copy = { .from = *disk,
				    .to = v->store,
				    .path = v->copy,
				    .clone = { .raw = true, .format = format, .progress = v->progress },
				    .salvage = true,
				    .found = note_mismatch,
				    .ctx = v };

	(void)v->store->ops->unlink(v->store, v->copy, NULL); /* of an interrupted attempt */
	return backup_copy_disk(&copy, err);
}

static int verify_and_copy(struct salvage *v, struct repo *repo, struct err *err)
{
	const char *file = path_basename(v->source.disk), *rest;
	const uint32_t id = repo_id_of(file, &rest);
	json_auto_t *manifest = NULL;
	const json_t *disk;
	int r = manifest_load(repo, id, &manifest, err);

	if (r)
		return r;
	disk = backup_find_disk(manifest, "file", file);
	if (!disk || js_num(manifest, "created_us") != v->source.created_us)
		return err_set(err, ERR_STALE, "%s is of another backup; mount the right target", v->source.disk);
	return copy_data(v, &(struct backup_disk){ repo, manifest, disk }, err);
}

static int append_report(struct snap_store *s, const char *path, const char *lines, struct err *err)
{
	MEM_AUTO char *before = NULL, *text = NULL;
	size_t len;
	const int r = ss_exists(s, path) ? ss_read_file(s, path, MAX_REPORT, &before, &len, err) : 0;

	if (r)
		return r;
	text = str_fmt("%s%s", before ?: "", lines);
	if (!text)
		return err_set(err, ERR_NOMEM, "%s", path);
	return ss_replace_file(s, path, text, strlen(text), err);
}

static int copy_and_report(struct salvage *v, struct repo *repo, const char *report, struct err *err)
{
	char *lines = NULL;
	size_t len = 0;
	bool failed;
	int r;

	v->report = open_memstream(&lines, &len);
	if (!v->report)
		return err_set(err, ERR_NOMEM, "%s", report);
	r = verify_and_copy(v, repo, err);
	failed = ferror(v->report);
	if (fclose(v->report) || failed)
		r = err_set(err, ERR_NOMEM, "%s", report);
	if (!r && len)
		r = append_report(v->store, report, lines, err);
	free(lines);
	return r;
}

static int switch_extent(struct salvage *v, const char *disk, struct err *err)
{
	const struct vmdk_extent extent = { .type = VMDK_X_VMFS,
					    .sectors = v->desc.sectors,
					    .file = (char *)path_basename(v->copy) };
	int r = vmdk_desc_set_extents(&v->desc, &extent, 1, err);

	if (!r)
		r = vmdk_desc_set(&v->desc, PROVISION_KEY, NULL, err);
	if (!r)
		r = desc_store(v->store, disk, &v->desc, false, err);
	if (!r)
		r = v->store->ops->unlink(v->store, v->link, err);
	return r;
}

int snap_instant_salvage(struct snap_store *s, const char *disk, const char *report, const struct progress *progress,
			 struct err *err)
{
	SALVAGE_AUTO struct salvage v = { .store = s, .progress = progress };
	struct repo repo;
	int r = salvage_open(&v, disk, err);

	if (!r)
		r = repo_open(s, v.dir, REPO_READ, &repo, err);
	if (r)
		return r;
	r = copy_and_report(&v, &repo, report, err);
	repo_close(&repo);
	return r ? r : switch_extent(&v, disk, err);
}
