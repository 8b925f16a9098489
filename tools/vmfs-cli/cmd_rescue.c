/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs recover and vmfs image */
#include <inttypes.h>
#include <stdio.h>

#include "tools/lib/cli.h"
#include "tools/lib/repair_out.h"

static const struct cli_opt recover_opts[] = {
	{ 's', "scan", NULL, "search the whole volume for file descriptors (default: only if .fdc.sf is damaged)" },
	{ 0, NULL, NULL, NULL },
};

static const struct cli_opt image_opts[] = { { 0, NULL, NULL, NULL } };

static int print_recovered(const struct cli *c, const struct fsck_result *r)
{
	int status = r->num_losses ? EXIT_INCOMPLETE : EXIT_OK;
	char size[16];

	if (r->before.hosts)
		cli_error(c, "warning: a heartbeat is in use; if that host is live, the copies may be inconsistent");
	if (c->json) {
		json_t *o = repair_out_json(r);

		json_object_set_new(o, "files", json_integer((json_int_t)r->files));
		json_object_set_new(o, "bytes", json_integer((json_int_t)r->bytes));
		json_object_set_new(o, "deleted", json_integer((json_int_t)r->deleted));
		return cli_print_json(o) ? EXIT_FAILED : status;
	}
	repair_out_text(r, "in the copy only");
	if (r->deleted)
		printf("%" PRIu64 " deleted file(s) cannot be recovered: deleting a file erases its block map\n",
		       r->deleted);
	cli_human_size(r->bytes, size);
	printf("%s: recovered %" PRIu64 " file(s), %s; %zu possible loss(es)\n", c->args[0], r->files, size,
	       r->num_losses);
	return status;
}

static int print_image(const struct cli *c, const struct fsck_result *r)
{
	char size[16];

	if (c->json)
		return cli_print_json(
			json_pack("{sI sI}", "files", (json_int_t)r->files, "bytes", (json_int_t)r->bytes));
	cli_human_size(r->bytes, size);
	printf("%s: copied %s of metadata for %" PRIu64 " file(s)\n", c->args[0], size, r->files);
	return EXIT_OK;
}

static int run(struct cli *c)
{
	const bool recover = c->verb == &cmd_recover;
	struct fsck_result result;
	struct fsck_devices devs;
	struct err err = { 0 };
	int rc;

	if (recover)
		c->source.flags |= VMFS_SOURCE_PARTIAL;
	if (fsck_devices_open(&c->source, &devs, &err))
		return cli_fail(c, &err);
	if (recover)
		rc = fsck_recover(&devs, c->args[0], cli_has(c, 's'), &c->progress, &result, &err);
	else
		rc = fsck_image(&devs, c->args[0], &c->progress, &result, &err);
	fsck_devices_close(&devs);
	cli_progress_end(c);
	if (rc && recover && !c->json)
		repair_out_text(&result, "in the copy only");
	if (rc)
		rc = cli_fail(c, &err);
	else
		rc = recover ? print_recovered(c, &result) : print_image(c, &result);
	fsck_result_fini(&result);
	return rc;
}

const struct cli_verb cmd_recover = {
	"recover", "DIRECTORY", "copy all files out of a damaged volume without changing it", recover_opts, 1, 1, run
};

const struct cli_verb cmd_image = { "image", "FILE", "copy the metadata of a volume into a sparse file", image_opts, 1,
				    1,	     run };
