/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The report of a repair or rescue: actions taken and data that may be lost. */
#include "fsck/repair/repair.h"

#define MAX_DEPTH 256

void repair_action(struct repair *rp, const char *fmt, ...)
{
	struct fsck_result *r = rp->result;
	va_list ap;
	char *text;

	r->safe = false;
	if (rp->rc || !repair_grow(rp, &r->actions, r->num_actions, sizeof(char *)))
		return;
	va_start(ap, fmt);
	text = str_vfmt(fmt, ap);
	va_end(ap);
	if (text)
		r->actions[r->num_actions++] = text;
	else
		REPAIR_FAIL(rp, ERR_NOMEM, "cannot build the report: out of memory");
}

static struct fsck_loss *add_loss(struct repair *rp, uint32_t addr, const char *reason)
{
	struct fsck_result *r = rp->result;

	r->safe = false;
	if (!repair_grow(rp, &r->losses, r->num_losses, sizeof(*r->losses)))
		return NULL;
	r->losses[r->num_losses] = (struct fsck_loss){ .fd_addr = addr, .reason = reason };
	return &r->losses[r->num_losses++];
}

void repair_loss(struct repair *rp, const struct repair_file *f, uint64_t off, uint64_t len, const char *reason)
{
	struct fsck_result *r = rp->result;
	struct fsck_loss *loss = r->num_losses ? &r->losses[r->num_losses - 1] : NULL;

	if (!len || off >= f->fd.length || f->fd.type == VMFS_FD_DIR || f->fd.type == VMFS_FD_SYSTEM)
		return;
	if (!loss || loss->fd_addr != f->addr || loss->reason != reason || loss->offset + loss->length != off) {
		loss = add_loss(rp, f->addr, reason);
		if (!loss)
			return;
		loss->offset = off;
	}
	loss->length += min_u64(len, f->fd.length - off);
}

void repair_lost_file(struct repair *rp, uint32_t addr, const char *name, const char *reason)
{
	struct fsck_loss *loss = add_loss(rp, addr, reason);

	if (loss && name)
		loss->path = mem_strdup(name);
}

void repair_set_loss_path(struct repair *rp, struct fsck_loss *loss, const char *path)
{
	MEM_AUTO char *name = loss->path;

	if (!path && loss->fd_addr == VMFS_FD_ROOT)
		path = "";
	if (!path)
		loss->path = str_fmt("(file descriptor %#x)", loss->fd_addr);
	else
		loss->path = str_fmt("%s%s%s", path, name || !*path ? "/" : "", name ? name : "");
	if (!loss->path)
		REPAIR_FAIL(rp, ERR_NOMEM, "cannot build the report: out of memory");
}

static char *path_of(struct repair *rp, char *const *names, uint64_t index)
{
	char *path = mem_strdup("");

	for (int depth = 0; path && index; depth++) {
		MEM_AUTO char *below = path;

		if (depth == MAX_DEPTH || index == UINT64_MAX || !names[index])
			return NULL;
		path = str_fmt("/%s%s", names[index], below);
		index = fsck_fd_index(&rp->c, fsck_fd_info(&rp->c, index)->parent);
	}
	return path;
}

void repair_name_losses(struct repair *rp)
{
	uint64_t count = rp->c.res[VMFS_RES_FD].count;
	MEM_AUTO char **names = rp->rc || !rp->result->num_losses ? NULL : repair_alloc(rp, count * sizeof(char *));

	if (!names)
		return;
	for (uint64_t i = 0; i < count; i++) {
		struct repair_entries list;
		struct repair_file dir;

		if (!repair_fd_has(rp, i, FSCK_FD_DIR))
			continue;
		repair_load(rp, i, &dir);
		repair_read_dir(rp, &dir, false, &list);
		for (size_t k = 0; k < list.n; k++) {
			uint64_t child = fsck_fd_index(&rp->c, list.v[k].fd_addr);

			if (repair_fd_has(rp, child, FSCK_FD_ALIVE) && !names[child])
				names[child] = mem_strdup(list.v[k].name);
		}
		mem_free(list.v);
	}
	for (size_t i = 0; i < rp->result->num_losses; i++) {
		struct fsck_loss *loss = &rp->result->losses[i];
		MEM_AUTO char *path = path_of(rp, names, fsck_fd_index(&rp->c, loss->fd_addr));

		repair_set_loss_path(rp, loss, path);
	}
	for (uint64_t i = 0; i < count; i++)
		mem_free(names[i]);
}

const char *fsck_report_volume(const struct fsck_report *report, char text[FSCK_VOLUME_TEXT])
{
	const size_t size = FSCK_VOLUME_TEXT;
	char uuid[VUUID_TEXT_LEN + 1];
	size_t at;

	vuuid_format(&report->uuid, uuid);
	at = (size_t)snprintf(text, size, "volume \"%s\" (%s)", report->label, uuid);
	for (size_t i = 0; i < at; i++)
		if ((unsigned char)text[i] < ' ')
			text[i] = '?';
	if (report->partition)
		at += (size_t)snprintf(text + at, size - at, " in partition %u", report->partition);
	else if (report->offset)
		at += (size_t)snprintf(text + at, size - at, " at offset %llu", ULL(report->offset));
	for (unsigned i = 0; i < report->suspects.n; i++)
		at += (size_t)snprintf(text + at, size - at, i ? ", %u" : "; partition %u",
				       report->suspects.partition[i]);
	if (report->suspects.n)
		at += (size_t)snprintf(text + at, size - at,
				       " may be a damaged datastore (select it with --partition)");
	if (report->displaced)
		snprintf(text + at, size - at, "; the device's data is displaced: " VMFS_DISPLACED_ADVICE);
	return text;
}

void fsck_result_fini(struct fsck_result *result)
{
	fsck_report_fini(&result->before);
	fsck_report_fini(&result->after);
	for (size_t i = 0; i < result->num_actions; i++)
		mem_free(result->actions[i]);
	for (size_t i = 0; i < result->num_losses; i++)
		mem_free(result->losses[i].path);
	mem_free(result->actions);
	mem_free(result->losses);
	mem_free(result->undo_file);
	memset(result, 0, sizeof(*result));
}
