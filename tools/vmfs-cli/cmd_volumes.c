/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs volumes: which devices hold which volumes. */
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "lockmgr/lockmgr.h"
#include "tools/lib/cli.h"
#include "tools/lib/vols.h"

static const struct cli_opt volumes_opts[] = {
	{ 's', "scan", NULL, "read each DEVICE from end to end to find volumes without a partition table" },
	{ 0, NULL, NULL, NULL },
};

static void put_u64(json_t *o, const char *key, uint64_t v)
{
	json_object_set_new(o, key, json_integer((json_int_t)v));
}

static json_t *add_object(json_t *list)
{
	json_t *o = json_object();

	json_array_append_new(list, o);
	return o;
}

static json_t *add_array(json_t *o, const char *key)
{
	json_t *a = json_array();

	json_object_set_new(o, key, a);
	return a;
}

static void put_uuid(json_t *o, const char *key, const struct vuuid *u)
{
	char text[VUUID_TEXT_LEN + 1];

	vuuid_format(u, text);
	js_str(o, key, text);
}

static void put_extent(json_t *o, const struct vmfs_sighting *s)
{
	char was[128], is[128];

	js_str(o, "path", s->path);
	if (s->m.partition)
		put_u64(o, "partition", s->m.partition);
	put_u64(o, "offset", s->m.off);
	put_u64(o, "bytes", s->m.len);
	put_u64(o, "first_unit", s->m.vol.first_pe);
	put_u64(o, "last_unit", s->m.vol.last_pe);
	put_u64(o, "missing_bytes", vmfs_member_missing(&s->m));
	if (s->id.wwid[0])
		js_str(o, "wwid", s->id.wwid);
	if (s->m.direct)
		return;
	put_uuid(o, "device_uuid", &s->m.lvm.dev_id);
	lvm_scsi_id_format(&s->m.lvm.disk_id, was, sizeof(was));
	js_str(o, "made_on", was);
	if (vmfs_identity_differs(s, was, is))
		json_object_set_new(o, "other_lun", json_true());
}

/* Who uses it: slots that are not free. */
static void put_hosts(json_t *o, struct vmfs_fs *fs)
{
	json_t *res = NULL, *h, *list = add_array(o, "hosts");
	struct verb_env env = { .fs = fs };
	struct vmfs_fs_info info;
	struct err err;
	size_t i;

	vmfs_get_info(fs, &info);
	if (verb_run(&env, "heartbeats", NULL, -1, &res, &err))
		return;
	json_array_foreach(json_object_get(res, "heartbeats"), i, h)
		json_array_append(list, h);
	json_decref(res);
	js_str(o, "state", info.needs_recovery ? "needs recovery" :
			   json_array_size(list) ? "in use" : "clean");
}

/* What is known only by opening it. */
static void put_opened(json_t *o, const struct vol *vol, const char *root)
{
	struct vmfs_source src = vol_source(vol, VMFS_SOURCE_PARTIAL | VMFS_SOURCE_PEEK, root);
	struct vmfs_volume *v = NULL;
	struct vmfs_fs *fs;
	struct err err, why;
	int r;

	err_clear(&err);
	src.flags &= ~(unsigned)VMFS_SOURCE_PARTIAL;
	r = vmfs_source_open(&src, &v, &err);
	json_object_set_new(o, "complete", json_boolean(!r && vmfs_volume_complete(v)));
	if (r) {                                /* once more, with what there is */
		js_str(o, "problem", err.msg);
		src.flags |= VMFS_SOURCE_PARTIAL;
		if (vmfs_source_open(&src, &v, NULL)) {
			js_str(o, "state", "incomplete");
			return;
		}
	} else if (!vmfs_volume_complete(v) && vmfs_volume_check_writable(v, &why)) {
		js_str(o, "problem", why.msg);
	}
	err_clear(&err);
	r = vmfs_open_volume(v, NULL, &fs, &err);
	if (r) {
		vmfs_volume_close(v);
		js_str(o, "state", "unreadable");
		if (!json_object_get(o, "problem"))
			js_str(o, "problem", err.msg);
		return;
	}
	put_hosts(o, fs);
	if (!json_is_true(json_object_get(o, "complete")))
		js_str(o, "state", "incomplete");
	vmfs_close(fs, NULL);
}

static void put_overlap(json_t *o, const struct vmfs_sighting *s)
{
	char text[ERR_MSG_MAX];

	if (!s->m.foreign.sb.what)
		return;
	snprintf(text, sizeof(text), "%s: %s overlaps the volume from byte %llu on; use vmfs recover", s->path,
		 s->m.foreign.sb.what, (unsigned long long)s->m.foreign.off);
	js_str(o, "state", "overlapped");
	js_str(o, "problem", text);
}

static json_t *describe(const struct vol *vol, const char *root)
{
	static const char *const kinds[] = { "copy", "path", "stale" };
	const struct lvm_vol *lv = &vol->ext[0]->m.vol;
	json_t *o = json_object(), *list;
	char version[24];

	if (vol->desc) {
		js_str(o, "label", vol->desc->label);
		put_uuid(o, "uuid", &vol->desc->uuid);
	}
	put_uuid(o, "volume_uuid", &lv->uuid);
	put_u64(o, "snapshot_id", lv->snap_id);
	vol_version(vol, version);
	js_str(o, "version", version);
	put_u64(o, "lvm", vol->ext[0]->m.lvm.major);
	put_u64(o, "bytes", lv->logical_size);
	put_u64(o, "extents_all", lv->num_devs);
	list = add_array(o, "extents");
	for (int i = 0; i < vol->n; i++)
		put_extent(add_object(list), vol->ext[i]);
	list = add_array(o, "others");
	for (int i = 0; i < vol->nother; i++) {
		json_t *x = add_object(list);

		js_str(x, "kind", kinds[vol->other[i].kind]);
		put_extent(x, vol->other[i].s);
	}
	json_object_set_new(o, "copies", json_boolean(vol->copies));
	put_opened(o, vol, root);
	for (int i = 0; i < vol->n; i++)
		put_overlap(o, vol->ext[i]);
	return o;
}

/* ---- for people ---- */

static const char *str(const json_t *o, const char *key)
{
	const char *s = json_string_value(json_object_get(o, key));

	return s ? s : "";
}

static uint64_t num(const json_t *o, const char *key)
{
	return (uint64_t)json_integer_value(json_object_get(o, key));
}

static void print_extent(const json_t *x, const char *what)
{
	printf("    %-8s ", what);
	cli_print_name(str(x, "path"));
	if (num(x, "partition"))
		printf(" partition %llu", (unsigned long long)num(x, "partition"));
	else if (num(x, "offset"))
		printf(" offset %llu", (unsigned long long)num(x, "offset"));
	printf(", units %llu..%llu", (unsigned long long)num(x, "first_unit"),
	       (unsigned long long)num(x, "last_unit"));
	if (str(x, "wwid")[0])
		printf(", %s", str(x, "wwid"));
	if (json_is_true(json_object_get(x, "other_lun")))
		printf(" (a copy: made on %s)", str(x, "made_on"));
	putchar('\n');
}

static void print_volume(const json_t *o)
{
	bool has_desc = json_object_get(o, "uuid") != NULL;
	const json_t *x;
	char size[16];
	size_t i;

	cli_human_size(num(o, "bytes"), size);
	printf("%-35s  %-11s %6s  %-14s ", str(o, has_desc ? "uuid" : "volume_uuid"),
	       has_desc ? str(o, "version") : "?", size, str(o, "state"));
	cli_print_name(str(o, "label"));
	putchar('\n');
	json_array_foreach(json_object_get(o, "extents"), i, x)
		print_extent(x, "extent");
	json_array_foreach(json_object_get(o, "others"), i, x)
		print_extent(x, str(x, "kind"));
	json_array_foreach(json_object_get(o, "hosts"), i, x)
		printf("    %-8s slot %llu, %s, %s %s\n", "host", (unsigned long long)num(x, "slot"),
		       str(x, "kind"), str(x, "owner"), str(x, "ip"));
	if (str(o, "problem")[0]) {
		printf("    %-8s ", "problem");
		cli_print_name(str(o, "problem"));
		putchar('\n');
	}
}

static void say(void *ctx, const char *msg)
{
	cli_error(ctx, "%s", msg);
}

/* What was found before an error or an interrupt is still listed. */
static int scan(struct cli *c, struct vols *v, struct err *err)
{
	int r = vols_scan(v, c->args, c->nargs, c->source.root, &c->progress, err);

	cli_progress_end(c);
	if (!r && !v->s.n)
		r = err_set(err, ERR_NOT_FOUND, "no VMFS volume was found");
	if (r && v->v)
		say(c, err->msg);
	return r;
}

static int run_volumes(struct cli *c)
{
	const char *root = c->source.root;
	json_t *out = json_object(), *list = add_array(out, "volumes"), *damaged, *o;
	struct vols v;
	struct err err;
	size_t i;
	int r;

	err_clear(&err);
	if (cli_has(c, 's') && !c->nargs) {
		cli_error(c, "--scan needs a device or image");
		json_decref(out);
		return EXIT_USAGE;
	}
	r = cli_has(c, 's') ? scan(c, &v, &err) : vols_find(&v, c->args, c->nargs, root, say, c, &err);
	if (r && (!v.v || !c->nargs)) {
		vols_fini(&v);
		json_decref(out);
		return cli_fail(c, &err);
	}
	for (int k = 0; k < v.n; k++)
		json_array_append_new(list, describe(&v.v[k], root));
	damaged = add_array(out, "damaged");
	for (size_t k = 0; k < v.s.n; k++) {
		if (!v.s.v[k].error)
			continue;
		o = add_object(damaged);
		js_str(o, "path", v.s.v[k].path);
		js_str(o, "problem", v.s.v[k].why ? v.s.v[k].why : "");
	}
	vols_fini(&v);
	if (c->json)
		return cli_print_json(out) || r ? EXIT_FAILED : EXIT_OK;
	json_array_foreach(list, i, o)
		print_volume(o);
	json_array_foreach(damaged, i, o)
		printf("damaged: %s\n", str(o, "problem"));
	json_decref(out);
	return r ? EXIT_FAILED : EXIT_OK;
}

const struct cli_verb cmd_volumes = {
	"volumes", "[DIRECTORY|DEVICE...]", "find VMFS volumes (default: on all block devices)",
	volumes_opts, 0, -1, run_volumes
};
