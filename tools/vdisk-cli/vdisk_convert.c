/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Disks from and to formats of others: raw bytes by ourselves, the rest by way of qemu-img. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"
#include "common/str.h"
#include "tools/lib/program.h"
#include "tools/lib/vdisk.h"

static const struct cli_opt convert_opts[] = {
	VD_PAIR_OPTS,
	{ VD_FROM, "from", "FORMAT", "input: raw, vmdk or a qemu-img format (default: by file extension)" },
	{ VD_AS, "as", "FORMAT", "output: raw, qcow2 or a VMDK format (default: by file extension, else thin)" },
	{ VD_ADAPTER, "adapter", "NAME", "adapter type (default: same as the source)" },
	{ VD_VERIFY, "verify", NULL, "compare the result with the source" },
	VD_SALVAGE_OPT,
	VD_UNCLEAN_OPT,
	VD_OPTS_END
};

/* ---- qemu-img ---- */

/* "a:b" would be a protocol to it, "-a" an option. */
static char *plain_name(const char *path)
{
	char *s = mem_alloc(strlen(path) + 3);

	if (s)
		sprintf(s, "%s%s", *path == '/' ? "" : "./", path);
	return s;
}

/* A name for a raw copy on its way from or to another format, in this machine's files. */
static char *temp_name(const char *beside)
{
	const char *dir = getenv("TMPDIR");
	size_t n = strlen(beside) + 64 + (dir ? strlen(dir) : 0);
	char *s = mem_alloc(n);

	if (s && dir && *dir)
		snprintf(s, n, "%s/vdisk-%d.raw", dir, (int)getpid());
	else if (s)
		snprintf(s, n, "%s.%d.raw", beside, (int)getpid());
	return s;
}

int vd_qemu_raw(struct cli *c, const char *format, const char *image, const char *raw)
{
	MEM_AUTO char *from = plain_name(image), *to = plain_name(raw);
	const char *const argv[] = { "qemu-img", "convert", "-f", format, "-O", "raw", from, to, NULL };

	return from && to ? program_run(c, argv) : EXIT_FAILED;
}

/* ---- from ---- */

enum source { FROM_DISK, FROM_RAW, FROM_FOREIGN };

/* *format: for qemu-img, if it's foreign.  0 or an exit status. */
static int pick_source(struct cli *c, enum source *from, const char **format)
{
	const char *said = c->value[VD_FROM], *name = c->args[0], *begins;
	struct stat st;

	*from = FROM_RAW;
	*format = said;
	if (said) {
		if (strcmp(said, "vmdk") == 0)
			*from = FROM_DISK;
		else if (strcmp(said, "raw") != 0)
			*from = FROM_FOREIGN;
		return EXIT_OK;
	}
	if (str_ends_nocase(name, ".raw") || str_ends_nocase(name, ".img") || str_ends_nocase(name, ".iso") ||
	    (!cli_has(c, VD_VOLUME) && !cli_has(c, VD_FROM_VOLUME) && stat(name, &st) == 0 && S_ISBLK(st.st_mode))) {
		/* A guest can write anything to its raw disk: it isn't taken for another format just so. */
		begins = snap_image_format_by_content(name);
		if (!begins)
			return EXIT_OK;
		cli_error(c, "%s looks like a %s image: use --from %s, or --from raw to copy it unchanged",
			  name, begins, begins);
		return EXIT_USAGE;
	}
	*format = snap_image_format_by_name(name);
	*from = *format && strcmp(*format, "vmdk") != 0 ? FROM_FOREIGN : FROM_DISK;
	return EXIT_OK;
}

/* Raw bytes in a file of this machine's to a disk in @to. */
static int import_raw(struct cli *c, const char *raw, struct snap_store *to, const char *path,
		      struct snap_clone_params *p, struct err *err)
{
	struct snap_store *host;
	int r = snap_store_host(&host, err);

	if (!r) {
		r = snap_disk_import_raw(host, raw, to, path, p, err);
		snap_store_close(host);
	}
	cli_progress_end(c);
	return r ? cli_fail(c, err) : EXIT_OK;
}

static int import_foreign(struct cli *c, const char *format, struct snap_store *to, struct snap_clone_params *p,
			  struct err *err)
{
	MEM_AUTO char *temp = temp_name(cli_has(c, VD_VOLUME) || cli_has(c, VD_TO_VOLUME) ? c->args[0] : c->args[1]);
	int r = temp ? vd_qemu_raw(c, format, c->args[0], temp) : EXIT_FAILED;

	if (!r)
		r = import_raw(c, temp, to, c->args[1], p, err);
	if (temp)
		unlink(temp);
	return r;
}

/* ---- to ---- */

enum target { TO_RAW, TO_QCOW2, TO_DISK };

static int pick_target(struct cli *c, enum target *t, enum snap_format *f)
{
	const char *as = c->value[VD_AS], *name = c->args[1];

	*f = SNAP_F_THIN;
	*t = TO_DISK;
	if (as && strcmp(as, "raw") && strcmp(as, "qcow2")) {
		if (!snap_format_parse(as, f))
			return EXIT_OK;
		cli_error(c, "--as %s: not raw, qcow2 or a VMDK format", as);
		return EXIT_USAGE;
	}
	if (as ? !strcmp(as, "raw") : str_ends_nocase(name, ".raw") || str_ends_nocase(name, ".img"))
		*t = TO_RAW;
	else if (as ? !strcmp(as, "qcow2") : str_ends_nocase(name, ".qcow2"))
		*t = TO_QCOW2;
	return EXIT_OK;
}

/* What @d shows, as raw bytes at @path of this machine's files. */
static int export_raw(struct cli *c, struct snap_disk *d, const char *path,
		      struct snap_clone_params *p, struct err *err)
{
	struct snap_store *host;
	int r = snap_store_host(&host, err);

	p->raw = true;
	if (!r) {
		r = snap_disk_clone(d, host, path, p, NULL, err);
		snap_store_close(host);
	}
	cli_progress_end(c);
	return r ? cli_fail(c, err) : EXIT_OK;
}

/* Has its name when it's whole; what is there stays. */
static int export_qcow2(struct cli *c, struct snap_disk *d, struct snap_clone_params *p,
			struct err *err)
{
	MEM_AUTO char *temp = temp_name(c->args[1]), *raw = temp ? plain_name(temp) : NULL;
	MEM_AUTO char *to = plain_name(c->args[1]), *part = to ? mem_alloc(strlen(to) + 8) : NULL;
	const char *const argv[] = { "qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, part, NULL };
	const char *const same[] = { "qemu-img", "compare", "-q", "-f", "raw", "-F", "qcow2", raw, part, NULL };
	int r = raw && part ? EXIT_OK : EXIT_FAILED;

	if (r)
		return r;
	sprintf(part, "%s.part~", to);
	if (access(to, F_OK) == 0) {
		cli_error(c, "%s exists", c->args[1]);
		return EXIT_FAILED;
	}
	r = export_raw(c, d, raw, p, err);
	if (!r)
		r = program_run(c, argv);
	if (!r && p->verify)
		r = program_run(c, same);
	unlink(raw);
	if (!r && renameat2(AT_FDCWD, part, AT_FDCWD, to, RENAME_NOREPLACE)) {
		cli_error(c, "%s: %s", c->args[1], strerror(errno));
		r = EXIT_FAILED;
	}
	if (r)
		unlink(part);
	return r;
}

static int report_losses(struct cli *c, struct snap_disk *d)
{
	json_auto_t *o = json_object();
	const int r = vd_report_losses(c, d, o);

	return c->json && (!r || r == EXIT_INCOMPLETE) ? cli_print_json(json_incref(o)) ?: r : r;
}

static int run_convert(struct cli *c)
{
	struct snap_clone_params p = { .adapter = c->value[VD_ADAPTER], .progress = &c->progress,
				       .verify = cli_has(c, VD_VERIFY) };
	const char *format;
	struct snap_disk *d = NULL;
	enum source from;
	enum target to;
	struct err err;
	struct vd_pair v;
	int r = pick_target(c, &to, &p.format);

	if (!r)
		r = pick_source(c, &from, &format);
	if (r)
		return r;
	err_clear(&err);
	if (from != FROM_DISK && to != TO_DISK) {
		cli_error(c, "neither %s nor %s is a VMDK disk", c->args[0], c->args[1]);
		return EXIT_USAGE;
	}
	if (cli_has(c, from == FROM_DISK ? VD_TO_VOLUME : VD_FROM_VOLUME) && (from != FROM_DISK || to != TO_DISK)) {
		cli_error(c, "%s must be a local file", c->args[from == FROM_DISK]);
		return EXIT_USAGE;
	}
	if (from != FROM_DISK && cli_has(c, VD_SALVAGE)) {
		cli_error(c, "--salvage needs a VMDK source; copy other damaged images with ddrescue");
		return EXIT_USAGE;
	}
	r = vd_open_pair(c, to == TO_DISK, &v);
	if (!r && from == FROM_RAW)
		r = import_raw(c, c->args[0], v.to.s, c->args[1], &p, &err);
	else if (!r && from == FROM_FOREIGN)
		r = import_foreign(c, format, v.to.s, &p, &err);
	else if (!r && snap_disk_open(v.from.s, c->args[0], vd_read_flags(c), &d, &err))
		r = cli_fail(c, &err);
	if (!r && d && to == TO_DISK && snap_disk_clone(d, v.to.s, c->args[1], &p, NULL, &err))
		r = cli_fail(c, &err);
	else if (!r && d && to == TO_RAW)
		r = export_raw(c, d, c->args[1], &p, &err);
	else if (!r && d && to == TO_QCOW2)
		r = export_qcow2(c, d, &p, &err);
	if (!r && cli_has(c, VD_SALVAGE))
		r = report_losses(c, d);
	(void)snap_disk_close(d, NULL);
	return vd_close_pair(c, &v, r);
}

const struct cli_verb vd_convert = {
	"convert", "FROM TO", "convert between VMDK, raw, qcow2 and other formats", convert_opts, 2, 2,
	run_convert
};
