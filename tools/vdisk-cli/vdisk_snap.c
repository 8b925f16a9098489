/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vdisk snapshot: create, list, revert, delete, consolidate. */
#include <stdio.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "tools/lib/vdisk.h"

static const struct cli_opt opts[] = {
	VD_VOLUME_OPT,
	{ VD_FORMAT, "format", "FORMAT", "vmfssparse or sesparse (default: by parent, VMFS version and size)" },
	{ VD_TOP, "top", "DISK", "revert, delete: the top of the chain" },
	VD_OPTS_END
};

/* The path that the machine's configuration has to name from now on. */
static int say_top(struct cli *c, const char *top)
{
	return cli_say(c, "top", top);
}

static int do_create(struct cli *c, struct snap_store *s, struct err *err)
{
	struct snap_snapshot_params p = { 0 };
	char *child;
	int r = vd_format(c, SNAP_F_THIN, &p.format);

	if (r)
		return r;
	if (snap_snapshot(s, c->args[1], &p, &child, err))
		return cli_fail(c, err);
	vd_warn_of_length(c, s, child);
	r = say_top(c, child);
	mem_free(child);
	return r;
}

static int do_list(struct cli *c, struct snap_store *s, struct err *err)
{
	json_t *list = json_array(), *o = json_object();
	struct snap_link_info info;
	struct snap_disk *d;
	int r = snap_disk_open(s, c->args[1], 0, &d, err);

	for (unsigned i = 0; !r && i < snap_disk_nlinks(d); i++) {
		r = snap_disk_link(d, i, &info, err);
		if (!r && c->json)
			json_array_append_new(list, json_string(info.path));
		else if (!r)
			printf("%2u %s\n", i, info.path);
	}
	if (!r)
		(void)snap_disk_close(d, NULL);
	json_object_set_new(o, "links", list);
	if (!r && c->json)
		return cli_print_json(o);
	json_decref(o);
	return r ? cli_fail(c, err) : EXIT_OK;
}

static int do_revert(struct cli *c, struct snap_store *s, struct err *err)
{
	struct snap_snapshot_params p = { 0 };
	char *child;
	int r = vd_format(c, SNAP_F_THIN, &p.format);

	if (r)
		return r;
	if (snap_snapshot(s, c->args[1], &p, &child, err))
		return cli_fail(c, err);
	if (cli_has(c, VD_TOP) && snap_disk_delete(s, c->value[VD_TOP], err))
		r = cli_fail(c, err);
	if (!r)
		r = say_top(c, child);
	mem_free(child);
	return r;
}

/* The link above @path in the chain of @top; *above NULL: it is the top. */
static int find_above(struct snap_store *s, const char *top, const char *path, char **above,
		      struct err *err)
{
	struct snap_link_info info;
	struct snap_disk *d = NULL;
	int r = snap_disk_open(s, top, 0, &d, err), found = 0;

	*above = NULL;
	for (unsigned i = r ? 0 : snap_disk_nlinks(d); i-- > 0 && !found;) {
		r = snap_disk_link(d, i, &info, err);
		if (r)
			break;
		if (strcmp(info.path, path) == 0) {
			found = 1;
		} else {
			mem_free(*above);
			*above = mem_strdup(info.path);
		}
	}
	if (!r && !found)
		r = err_set(err, ERR_NOT_FOUND, "%s is not in the chain of %s", path, top);
	(void)snap_disk_close(d, NULL);
	return r;
}

/* Before the top of @d goes: a machine that names it would look for a file that isn't there.  *below: its parent, NULL if it has
 * none; mem_free(). */
static int check_unnamed(struct snap_store *s, struct snap_disk *d, char **below, struct err *err)
{
	const unsigned n = snap_disk_nlinks(d);
	struct snap_link_info top, parent;
	MEM_AUTO char *vmx = NULL;
	int r;

	*below = NULL;
	if (n < 2)
		return 0;
	r = snap_disk_link(d, n - 1, &top, err);
	if (!r)
		r = snap_disk_link(d, n - 2, &parent, err);
	if (r)
		return r;
	vmx = snap_vm_of_disk(s, top.path);
	if (vmx)
		r = snap_vm_may_fold(s, vmx, top.path, parent.path, true, err);
	if (vmx && !r)
		r = err_set(err, ERR_REFUSED, "%s is the disk of %s; use 'hv snapshot delete' or 'hv snapshot "
					      "consolidate', which update the VM", top.path, vmx);
	if (!r)
		*below = mem_strdup(parent.path);
	return r;
}

static int do_delete(struct cli *c, struct snap_store *s, struct err *err)
{
	const char *top = cli_has(c, VD_TOP) ? c->value[VD_TOP] : c->args[1];
	MEM_AUTO char *above = NULL;
	struct snap_disk *d;
	char *now = NULL;
	int r = find_above(s, top, c->args[1], &above, err);

	if (!r && !above) {             /* its parent is the top then */
		r = snap_disk_open(s, top, 0, &d, err);
		if (!r) {
			r = check_unnamed(s, d, &now, err);
			(void)snap_disk_close(d, NULL);
		}
	}
	if (!r)
		r = snap_fold(s, c->args[1], above, NULL, &c->progress, err);
	cli_progress_end(c);
	if (!r)
		r = say_top(c, now ? now : top);
	else
		r = cli_fail(c, err);
	mem_free(now);
	return r;
}

static int do_consolidate(struct cli *c, struct snap_store *s, struct err *err)
{
	struct snap_disk *d;
	char *base, *below = NULL;
	int r = snap_disk_open(s, c->args[1], 0, &d, err);

	if (!r) {
		r = snap_disk_nlinks(d) > snap_disk_own_base(d) + 1 ? check_unnamed(s, d, &below, err) : 0;
		(void)snap_disk_close(d, NULL);
	}
	mem_free(below);
	if (!r)
		r = snap_consolidate(s, c->args[1], &base, &c->progress, err);
	cli_progress_end(c);
	if (r)
		return cli_fail(c, err);
	r = say_top(c, base);
	mem_free(base);
	return r;
}

/* A child of a backup's disk does that no harm. */
static int open_for(struct cli *c, bool change, bool create, struct vd *v)
{
	const char *top = cli_has(c, VD_TOP) ? c->value[VD_TOP] : c->args[1];
	int r;

	if (change && !create)
		return vd_open_to_change(c, top, v);
	r = vd_open(c, change, v);
	return r || !change ? r : vd_keep_others_off(c, v, top);
}

static int run(struct cli *c)
{
	static const struct { const char *name; int (*run)(struct cli *, struct snap_store *, struct err *); } what[] = {
		{ "create", do_create }, { "list", do_list }, { "revert", do_revert },
		{ "delete", do_delete }, { "consolidate", do_consolidate },
	};
	struct err err;
	struct vd v;
	int r;

	while (strncmp(c->args[1], "./", 2) == 0)       /* as links are named */
		c->args[1] += 2;
	for (size_t i = 0; i < ARRAY_LEN(what); i++) {
		if (strcmp(c->args[0], what[i].name) != 0)
			continue;
		r = open_for(c, what[i].run != do_list, what[i].run == do_create, &v);
		err_clear(&err);
		if (!r)
			r = what[i].run(c, v.s, &err);
		return vd_close(c, &v, r);
	}
	cli_error(c, "%s: not create, list, revert, delete or consolidate", c->args[0]);
	return EXIT_USAGE;
}

const struct cli_verb vd_snapshot = {
	"snapshot", "create|list|revert|delete|consolidate DISK", "manage the snapshots of one disk", opts, 2, 2, run
};
