/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Schedules, and the shutdown of a site. */
#include "tools/hv-cli/hv.h"

static int prepare_schedule(struct cli *c, json_t *args)
{
	return hv_put_command(c->nargs - 1, c->args + 1, args);
}

static int confirm_shutdown(struct cli *c, json_t *args)
{
	return hv_confirm(c, js_flag(args, "vms_only") ? "Shut down all VMs of the site?"
						       : "Shut down all VMs and all hosts of the site?");
}

const struct hv_command hv_schedule_commands[] = {
	{ .verb.name = "schedule add", .prepare = prepare_schedule, .takes_command = true },
	{ .verb = { .name = "site shutdown", .opts = HV_OPTS({ 'y', "yes", NULL, "do not ask" }) },
	  .prepare = confirm_shutdown },
	{ .verb.name = NULL },
};
