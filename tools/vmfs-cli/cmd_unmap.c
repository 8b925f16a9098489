/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs unmap */
#include <stdio.h>

#include "tools/lib/cli.h"

static const struct cli_opt no_opts[] = { { 0, NULL, NULL, NULL } };

void cmd_print_unmap(const json_t *o)
{
	char queued[16];

	printf("%-18s priority %s", "automatic unmap", cli_str(o, "priority"));
	cli_human_size(cli_num(o, "queued_bytes"), queued);
	if (cli_num(o, "rate_mib_s"))
		printf("; up to %llu MiB/s on this host, %s queued", (unsigned long long)cli_num(o, "rate_mib_s"),
		       queued);
	else if (json_is_false(json_object_get(o, "supported")))
		printf("; the device does not support UNMAP");
	else if (json_object_get(o, "rate_mib_s"))
		printf("; off on this host");
	putchar('\n');
}

static int run_unmap(struct cli *c)
{
	json_t *args, *o;
	int r = cli_open(c, c->nargs > 0);

	if (r)
		return r;
	args = json_object();
	if (c->nargs)
		js_str(args, "priority", c->args[0]);
	r = cli_call(c, c->nargs ? "set-unmap" : "unmap", args, -1, &o);
	if (r)
		return r;
	if (c->json)
		return cli_print_json(o);
	cmd_print_unmap(o);
	json_decref(o);
	return EXIT_OK;
}

const struct cli_verb cmd_unmap = {
	"unmap",  "[none|low|medium|high]", "show or set how fast freed space returns to a thin LUN", no_opts, 0, 1,
	run_unmap
};
