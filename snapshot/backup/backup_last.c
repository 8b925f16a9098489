/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What is there already, when a backup is made: is it of the same machine, and can another one build on it? */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/dict.h"
#include "snapshot/backup/backup.h"

/* What tells machines apart, if both have it; copied with their files. */
static const char *const uuids[] = { "vc.uuid", "uuid.bios" };

void last_note_machine(json_t *m, const struct dict *vmx, const char *place)
{
	for (size_t i = 0; i < ARRAY_LEN(uuids); i++)
		if (dict_get(vmx, uuids[i]))
			json_object_set_new(m, uuids[i], json_string(dict_get(vmx, uuids[i])));
	json_object_set_new(m, "place", json_string(place));
}

/* "/mnt/web/web.vmx" may be what "UUID:/web/web.vmx" is: a volume that is mounted. */
static bool may_be_same(const char *a, const char *b)
{
	const char *in_a = *a == '/' ? a : strchr(a, '/'), *in_b = *b == '/' ? b : strchr(b, '/');
	size_t na = in_a ? strlen(in_a) : 0, nb = in_b ? strlen(in_b) : 0;

	if (strcmp(a, b) == 0)
		return true;
	if (!na || !nb || (in_a == a) == (in_b == b))
		return false;
	return in_a == a ? na >= nb && strcmp(in_a + na - nb, in_b) == 0 : nb >= na && strcmp(in_b + nb - na, in_a) == 0;
}

/* Is the machine that was at @old still there, beside that at @now, with the same UUIDs? */
static bool is_copy(struct snap_store *s, const json_t *m, const char *old, const char *now)
{
	MEM_AUTO char *text = NULL;
	struct dict *d;
	size_t len;
	bool same = true;

	if (may_be_same(old, now) || ss_same(s, old, now) || ss_read_file(s, old, DICT_MAX_BYTES, &text, &len, NULL) ||
	    dict_parse(text, len, &d, NULL))
		return false;
	for (size_t i = 0; i < ARRAY_LEN(uuids); i++) {
		const char *is = dict_get(d, uuids[i]);

		same = same && strcasecmp(is ? is : "", js_text(m, uuids[i])) == 0;
	}
	dict_free(d);
	return same;
}

/* @m: the new manifest; @old: one that is there. */
static int check_machine(const struct repo *repo, struct snap_store *from, const json_t *m, const json_t *old, struct err *err)
{
	const char *place = js_text(m, "place"), *was = js_text(old, "place");
	bool known = false, other = *was && strcmp(js_text(m, "machine"), js_text(old, "machine")) != 0;

	for (size_t i = 0; i < ARRAY_LEN(uuids); i++) {
		const char *a = js_text(m, uuids[i]), *b = js_text(old, uuids[i]);

		known = known || (*a && *b);
		other = other || (*a && *b && strcasecmp(a, b) != 0);
	}
	if (*js_text(m, "owner"))
		other = *js_text(old, "owner") && strcmp(js_text(m, "owner"), js_text(old, "owner")) != 0;
	else if (*was && *place && !other)
		other = known ? is_copy(from, m, was, place) : !may_be_same(was, place);
	return other ? err_set(err, ERR_REFUSED, "%s has backups of another VM, %s (%s); use a separate directory for %s",
			       repo->dir, js_text(old, "machine"), *was ? was : "?", *place ? place : js_text(m, "machine")) : 0;
}

/* All that says what backup @id and those that it needs have. */
static int check_chain(const struct repo *repo, uint32_t id, struct err *err)
{
	while (id) {
		json_t *m;
		int r = backup_refuse_damaged(repo, id, err) ?: manifest_load(repo, id, &m, err);

		if (r)
			return r;
		id = (uint32_t)js_num(m, "parent");
		json_decref(m);
	}
	return 0;
}

int last_load(const struct repo *repo, struct snap_store *from, const json_t *m, json_t **last, struct err *why,
	      struct err *err)
{
	json_t *old = NULL;
	size_t i = repo->n;
	int r;

	*last = NULL;
	err_clear(why);
	while (i && !old) {
		struct err e;

		err_clear(&e);
		r = manifest_load(repo, repo->id[--i], &old, &e);
		if (r && !why->errnum)
			*why = e;
	}
	if (!old)
		return 0;
	r = check_machine(repo, from, m, old, err);
	if (!r && i + 1 == repo->n && !backup_refuse_damaged(repo, repo->id[i], why) &&
	    !check_chain(repo, (uint32_t)js_num(old, "parent"), why))
		*last = json_incref(old);
	json_decref(old);
	return r;
}

uint32_t snap_backup_change_ids(struct snap_store *s, const char *dir,
				void (*found)(void *ctx, const char *node, const char *change_id), void *ctx)
{
	json_t *last = NULL, *disk;
	struct err ignored;
	struct repo repo;
	uint32_t id = 0;
	size_t i;

	if (repo_open(s, dir, REPO_LOOK, &repo, &ignored))
		return 0;
	if (repo.n && !manifest_load(&repo, repo.id[repo.n - 1], &last, &ignored)) {
		id = repo.id[repo.n - 1];
		json_array_foreach(json_object_get(last, "disks"), i, disk)
			if (*js_text(disk, "change_id"))
				found(ctx, js_text(disk, "node"), js_text(disk, "change_id"));
		json_decref(last);
	}
	repo_close(&repo);
	return id;
}
