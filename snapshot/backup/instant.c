/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/backup/instant.h"

#include <string.h>

#include "snapshot/store/backup_link.h"

#define PIN_PREFIX "pin-"
#define PIN_NAME_DIGITS 16
#define PIN_FIRST_LINE "version=1\n"

static int write_descriptor(const json_t *disk, const struct snap_backup_restore_params *p, const char *path,
			    const char *link, struct err *err)
{
	const enum snap_format format = traits_format(p, disk);
	MEM_AUTO char *name = mem_strdup(path_basename(link));
	const struct vmdk_extent extent = { .type = VMDK_X_BACKUP,
					    .sectors = js_num(disk, "bytes") / VMDK_SECTOR,
					    .file = name };
	uint8_t random[32];
	const struct vmdk_desc_new params = { .type = VMDK_T_VMFS,
					      .ext = &extent,
					      .next = 1,
					      .thin = format == SNAP_F_THIN,
					      .adapter = json_string_value(json_object_get(disk, "adapter")),
					      .random = random };
	struct vmdk_desc desc = { 0 };
	int r = name ? snap_random(random, sizeof(random), err) : err_set(err, ERR_NOMEM, "%s", path);

	if (!r)
		r = vmdk_desc_make(&params, &desc, err);
	if (!r)
		r = traits_set(&desc, disk, err);
	if (!r && !params.thin)
		r = vmdk_desc_set(&desc, PROVISION_KEY, snap_format_to_str(format), err);
	if (!r)
		r = desc_store(p->to, path, &desc, false, err);
	vmdk_desc_fini(&desc);
	return r;
}

static int pin_new_link(const struct repo *repo, const struct snap_backup_restore_params *p, const char *link,
			struct err *err)
{
	MEM_AUTO char *staged = snap_full_name(p->to, link), *dir = snap_full_name(p->to, p->instant_dir);
	MEM_AUTO char *renamed = dir ? str_fmt("%s/%s", dir, path_basename(link)) : NULL;

	if (!staged || !renamed)
		return err_set(err, ERR_NOMEM, "%s", link);
	return instant_pin(repo->s, repo->dir, renamed, staged, err);
}

int instant_create_disk(const struct repo *repo, const json_t *manifest, const json_t *disk,
			const struct snap_backup_restore_params *p, const char *path, struct err *err)
{
	struct snap_store *to = p->to;
	MEM_AUTO char *source = str_fmt("%s/%s", repo->dir, js_text(disk, "file"));
	MEM_AUTO char *link = name_with(path, "-flat.vmdk");
	int r = source && link ? name_is_free(to, path, err) : err_set(err, ERR_NOMEM, "%s", path);

	if (!r)
		r = name_is_free(to, link, err);
	if (!r)
		r = backup_link_create(to, link, source, js_num(manifest, "created_us"), err);
	if (r)
		return r;
	r = pin_new_link(repo, p, link, err);
	if (!r)
		r = write_descriptor(disk, p, path, link, err);
	if (r)
		(void)to->ops->unlink(to, link, NULL);
	return r;
}

/* ---- pins ---- */

int instant_pin(struct snap_store *s, const char *dir, const char *link, const char *staged, struct err *err)
{
	MEM_AUTO char *text = str_fmt(PIN_FIRST_LINE "%s%c%s", staged, 0, link), *path = NULL;
	char hash[SHA256_TEXT];
	int r = sha256_of(link, strlen(link), hash, err);

	if (r)
		return r;
	path = str_fmt("%s/" PIN_PREFIX "%.*s", dir, PIN_NAME_DIGITS, hash);
	if (!text || !path)
		return err_set(err, ERR_NOMEM, "%s", dir);
	if (ss_exists(s, path))
		return 0;
	r = ss_replace_file(s, path, text, strlen(text) + 1 + strlen(link), err);
	/* Another reader of the same link may have been faster. */
	if (!r || r == -EROFS || ss_exists(s, path))
		return 0;
	err_wrap(err, "cannot protect the backup from removal");
	return r;
}

struct pin_search {
	const struct repo *repo;
	int result;
	struct err *err;
};

static bool is_gone(struct snap_store *s, const char *pin, const char *name)
{
	MEM_AUTO char *link = snap_resolve(s, pin, name);

	return link && !ss_is_unmounted(s, link) && !ss_exists(s, link);
}

static int check_pin(struct snap_store *s, const char *path, struct err *err)
{
	MEM_AUTO char *text = NULL;
	const char *link = NULL;
	size_t len;
	const int r = ss_read_file(s, path, PATH_MAX + PATH_MAX + sizeof(PIN_FIRST_LINE), &text, &len, err);

	if (r)
		return r;
	if (strncmp(text, PIN_FIRST_LINE, strlen(PIN_FIRST_LINE)) == 0 && strlen(text) < len)
		link = text + strlen(text) + 1;
	/* In this order, a concurrent rename cannot hide the file. */
	if (link && is_gone(s, path, text + strlen(PIN_FIRST_LINE)) && is_gone(s, path, link))
		return s->ops->unlink(s, path, err);
	return err_set(err, ERR_BUSY,
		       "%s still reads from these backups; run 'hv backup finish' for its VM, or delete the VM; "
		       "if its datastore is lost, delete %s",
		       link ?: "an instant restore", path);
}

static bool on_file(void *ctx, const char *name)
{
	struct pin_search *search = ctx;
	MEM_AUTO char *path = NULL;

	if (strncmp(name, PIN_PREFIX, strlen(PIN_PREFIX)) != 0 || strlen(name) != strlen(PIN_PREFIX) + PIN_NAME_DIGITS)
		return true;
	path = str_fmt("%s/%s", search->repo->dir, name);
	if (path)
		search->result = check_pin(search->repo->s, path, search->err);
	else
		search->result = err_set(search->err, ERR_NOMEM, "%s", name);
	return !search->result;
}

int instant_check_pins(const struct repo *repo, struct err *err)
{
	struct pin_search search = { .repo = repo, .err = err };
	const int r = repo->s->ops->list(repo->s, repo->dir, on_file, &search, err);

	return r ? r : search.result;
}
