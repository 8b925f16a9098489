/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs recover and vmfs image */
#include <inttypes.h>
#include <stdio.h>

#include "tools/lib/cli.h"
#include "tools/lib/repair_out.h"

static const struct cli_opt recover_opts[] = {
	{ 's', "scan", NULL, "search the whole volume for lost files (default: only if .fdc.sf is damaged)" },
	{ 0, NULL, NULL, NULL },
};

static const struct cli_opt image_opts[] = { { 0, NULL, NULL, NULL } };

static bool scans(const struct cli *c)
{
	return cli_has(c, 's') || (c->source.flags & VMFS_SOURCE_SCAN);
}

static int print_recovered(const struct cli *c, const struct fsck_result *r)
{
	int status = r->num_losses ? EXIT_INCOMPLETE : EXIT_OK;
	char size[16], volume[FSCK_VOLUME_TEXT];

	if (c->json) {
		json_t *o = repair_out_json(r);

		json_object_set_new(o, "files", json_integer((json_int_t)r->files));
		json_object_set_new(o, "bytes", json_integer((json_int_t)r->bytes));
		json_object_set_new(o, "deleted", json_integer((json_int_t)r->deleted));
		json_object_set_new(o, "volume", mnt_rescue_volume(&r->after));
		return cli_print_json(o) ? EXIT_FAILED : status;
	}
	repair_out_text(r, "in the copy only");
	if (r->deleted)
		printf("%" PRIu64 " deleted file(s) cannot be recovered: deleting a file erases its block map\n",
		       r->deleted);
	cli_human_size(r->bytes, size);
	printf("%s: recovered %" PRIu64 " file(s), %s; %zu possible loss(es); %s\n", c->args[0], r->files, size,
	       r->num_losses, fsck_report_volume(&r->after, volume));
	if (!r->files && !scans(c))
		puts("if the datastore was formatted by mistake, --scan may find parts of its disks");
	return status;
}

static int print_image(const struct cli *c, const struct fsck_result *r)
{
	char size[16], volume[FSCK_VOLUME_TEXT];

	if (c->json)
		return cli_print_json(
			json_pack("{sI sI}", "files", (json_int_t)r->files, "bytes", (json_int_t)r->bytes));
	cli_human_size(r->bytes, size);
	printf("%s: copied %s of metadata for %" PRIu64 " file(s); %s\n", c->args[0], size, r->files,
	       fsck_report_volume(&r->after, volume));
	return EXIT_OK;
}

static int run(struct cli *c)
{
	const bool recover = c->verb == &cmd_recover;
	const struct fsck_recover_params params = { .dir = c->args[0],
						    .paths = (const char *const *)c->args + 1,
						    .npaths = (size_t)c->nargs - 1,
						    .scan = scans(c),
						    .progress = &c->progress };
	struct fsck_result result;
	struct fsck_devices devs;
	struct err err = { 0 };
	int rc;

	if (recover)
		c->source.flags |= VMFS_SOURCE_PARTIAL | VMFS_SOURCE_SALVAGE;
	if (fsck_devices_open(&c->source, &devs, &err))
		return cli_fail(c, &err);
	if (recover)
		rc = fsck_recover_paths(&devs, &params, &result, &err);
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
	"recover", "DIRECTORY [PATH...]", "copy files out of a damaged volume without changing it", recover_opts, 1, -1,
	run
};

const struct cli_verb cmd_image = { "image", "FILE", "copy the metadata of a volume into a sparse file", image_opts, 1,
				    1,	     run };
