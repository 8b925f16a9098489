/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vdisk ova: machines in one file. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/str.h"
#include "tools/lib/rescue_out.h"
#include "tools/lib/vdisk.h"

static const struct cli_opt opts[] = {
	VD_VOLUME_OPT,
	{ VD_FORMAT, "format", "FORMAT", "import: disk format; thin (default), zeroedthick, ..." },
	{ VD_NAME, "name", "NAME", "import: name of the VM and its files (default: from the OVF)" },
	{ VD_SYSTEM, "system", "ID", "import: the VM to take from a package that has several" },
	{ VD_DEPLOYMENT, "deployment-option", "ID", "import: a configuration of the package, such as a size" },
	VD_UNCLEAN_OPT,
	VD_EARLIER_OPT,
	VD_OPTS_END
};

static int do_import(struct cli *c, struct snap_store *s, struct err *err)
{
	struct snap_ova_params p = { .from = c->args[1], .to = s, .dir = c->args[2], .name = c->value[VD_NAME],
				     .progress = &c->progress, .choice = { c->value[VD_SYSTEM], c->value[VD_DEPLOYMENT] },
				     .foreign_disks = true };
	const char *tmp = getenv("TMPDIR");
	char *vmx = NULL, *temp;
	int r = vd_format(c, SNAP_F_THIN, &p.format);

	if (r)
		return r;
	temp = tmp && *tmp ? mem_strdup(tmp) : path_dirname(c->args[1]);
	if (!temp)
		return EXIT_FAILED;
	p.temp = temp;
	if (snap_ova_import(&p, &vmx, err)) {
		cli_progress_end(c);
		r = cli_fail(c, err);
	}
	cli_progress_end(c);
	if (!r)
		r = cli_say(c, "vmx", vmx);
	mem_free(vmx);
	mem_free(temp);
	return r;
}

/* A damaged disk is refused, but the configuration may have losses too. */
static int do_export(struct cli *c, const struct vd *v, struct err *err)
{
	json_auto_t *report = json_object();
	int r = snap_ova_export(v->s, c->args[1], c->args[2], &c->progress, err);

	if (!r && v->nfs == 1)
		r = mnt_rescue_report(v->fs[0], c->args[1], report, err);
	cli_progress_end(c);
	return r ? cli_fail(c, err) : rescue_out_summary(c->prog, report, 0);
}

static int run(struct cli *c)
{
	bool in = strcmp(c->args[0], "import") == 0;
	struct err err;
	struct vd v;
	int r;

	if (!in && strcmp(c->args[0], "export") != 0) {
		cli_error(c, "%s: not import or export", c->args[0]);
		return EXIT_USAGE;
	}
	if (!in && (cli_has(c, VD_FORMAT) || cli_has(c, VD_NAME) || cli_has(c, VD_SYSTEM) || cli_has(c, VD_DEPLOYMENT)))
		log_warn("ovf", "--format, --name, --system and --deployment-option apply only to import");
	if (cli_salvages(c) && (in || !cli_has(c, VD_VOLUME))) {
		cli_error(c, "--salvage applies only to an export with --volume");
		return EXIT_USAGE;
	}
	if (in && !cli_has(c, VD_VOLUME))
		cli_name_directory(c, 2);
	if (!in && !cli_has(c, VD_VOLUME) && cli_name_vm(c, 1))
		return EXIT_FAILED;
	r = vd_open(c, in, &v);
	err_clear(&err);
	if (!r)
		r = in ? do_import(c, v.s, &err) : do_export(c, &v, &err);
	return vd_close(c, &v, r);
}

const struct cli_verb vd_ova = {
	"ova", "export VMX FILE|import FILE DIRECTORY", "export or import a VM as OVA or OVF", opts, 3, 3, run
};
