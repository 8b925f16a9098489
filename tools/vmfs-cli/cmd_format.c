/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs format, mkfs.vmfs */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"
#include "tools/lib/cli.h"
#include "tools/lib/format_checks.h"
#include "vmfs/lvm/unused.h"
#include "vmfs/lvm/discover.h"
#include "vmfs/mkfs/format.h"

enum { KEY_VERSION = 260, KEY_FS_UUID, KEY_VOLUME_UUID, KEY_DEVICE_UUID, KEY_HOST_UUID,
       KEY_TIME_US, KEY_DEVICE_MOD_TIME_US, KEY_VOLUME_TIME_US, KEY_VOLUME_MOD_TIME_US,
       KEY_FIRST_SERIAL, KEY_DEVICE_NAME, KEY_SCSI_ID, KEY_WHOLE_DISK, KEY_SMALL, KEY_SIZE,
       KEY_DISCARD, KEY_BARE };

static const struct cli_opt format_opts[] = {
	{ 'L', "label", "LABEL", "name of the volume, up to 127 bytes" },
	{ KEY_VERSION, "version", "VERSION", "VMFS version: 5 (default) or 6" },
	{ 'f', "force", NULL, "overwrite an existing filesystem, partition table or heartbeat" },
	{ 'n', "dry-run", NULL, "show the layout without writing" },
	{ KEY_SIZE, "size", "SIZE", "create a missing DEVICE as an image file of this size, such as 8G" },
	{ KEY_WHOLE_DISK, "whole-disk", NULL, "create a partition table and format its partition (default)" },
	{ KEY_BARE, "bare", NULL, "create no partition table; ESXi does not find such a volume" },
	{ KEY_SMALL, "small", NULL, "allow less than 273 MiB, which ESXi does not mount" },
	{ KEY_DISCARD, "discard", NULL, "discard the whole device first" },
	{ KEY_FS_UUID, "fs-uuid", "UUID", "filesystem UUID (this and the following: for reproducible images)" },
	{ KEY_VOLUME_UUID, "volume-uuid", "UUID", "logical volume UUID" },
	{ KEY_DEVICE_UUID, "device-uuid", "UUID", "device UUID, or a comma-separated list with one per device" },
	{ KEY_HOST_UUID, "host-uuid", "UUID", "UUID of the formatting host" },
	{ KEY_TIME_US, "time-us", "TIME", "all timestamps, in microseconds since 1970" },
	{ KEY_DEVICE_MOD_TIME_US, "device-mod-time-us", "TIME", "modification time of the device header" },
	{ KEY_VOLUME_TIME_US, "volume-time-us", "TIME", "creation time of the logical volume" },
	{ KEY_VOLUME_MOD_TIME_US, "volume-mod-time-us", "TIME", "modification time of the logical volume" },
	{ KEY_FIRST_SERIAL, "first-serial", "N", "serial number of the first lock write" },
	{ KEY_DEVICE_NAME, "device-name", "NAME", "device name to record, or a comma-separated list" },
	{ KEY_SCSI_ID, "scsi-id", "ID", "short SCSI ID to record, or a comma-separated list" },
	{ 0, NULL, NULL, NULL },
};

/* What the options say. */
struct ids {
	struct vuuid fs, volume, host;
};

static int parse_uuid(struct cli *c, const char *text, struct vuuid *u, const struct vuuid **p)
{
	if (vuuid_parse(text, u)) {
		cli_error(c, "\"%s\": not a UUID like 01234567-89abcdef-0123-456789abcdef", text);
		return EXIT_USAGE;
	}
	*p = u;
	return EXIT_OK;
}

static int get_uuid(struct cli *c, int key, struct vuuid *u, const struct vuuid **p)
{
	return cli_has(c, key) ? parse_uuid(c, c->value[key], u, p) : EXIT_OK;
}

static int get_num(struct cli *c, int key, uint64_t *v)
{
	if (cli_has(c, key) && !number_parse(c->value[key], 0, UINT64_MAX, v)) {
		cli_error(c, "\"%s\": not a number", c->value[key]);
		return EXIT_USAGE;
	}
	return EXIT_OK;
}

/* Lists separated by commas, one for each device. */
struct names {
	char *text[3];                  /* copies, cut up */
	struct vuuid uuid[CLI_MAX_DEVS];
	struct vmfs_format_device dev[CLI_MAX_DEVS];
};

static int get_list(struct cli *c, int key, char **text, const char **item)
{
	char *save = NULL;
	int n = 0;

	if (!cli_has(c, key))
		return EXIT_OK;
	*text = strdup(c->value[key]);
	for (char *t = *text ? strtok_r(*text, ",", &save) : NULL; t; t = strtok_r(NULL, ",", &save)) {
		if (n == c->ndevs) {
			cli_error(c, "\"%s\": expected one value for each of the %d devices", c->value[key], c->ndevs);
			return EXIT_USAGE;
		}
		item[n++] = t;
	}
	return EXIT_OK;
}

static int get_names(struct cli *c, struct vmfs_format_params *p, struct names *names)
{
	const char *name[CLI_MAX_DEVS] = { NULL }, *id[CLI_MAX_DEVS] = { NULL };
	const char *uuid[CLI_MAX_DEVS] = { NULL };
	int r = get_list(c, KEY_DEVICE_NAME, &names->text[0], name);

	if (!r)
		r = get_list(c, KEY_SCSI_ID, &names->text[1], id);
	if (!r)
		r = get_list(c, KEY_DEVICE_UUID, &names->text[2], uuid);
	for (int i = 0; !r && i < c->ndevs; i++) {
		names->dev[i] = (struct vmfs_format_device){ .name = name[i], .scsi_id = id[i] };
		if (uuid[i])
			r = parse_uuid(c, uuid[i], &names->uuid[i], &names->dev[i].uuid);
	}
	p->device_name = names->dev[0].name;
	p->scsi_id = names->dev[0].scsi_id;
	p->device_uuid = names->dev[0].uuid;
	p->more = names->dev + 1;
	return r;
}

static void free_names(struct names *names)
{
	for (size_t i = 0; i < ARRAY_LEN(names->text); i++)
		free(names->text[i]);
}

static int get_params(struct cli *c, struct vmfs_format_params *p, struct ids *ids,
		      struct names *names)
{
	uint64_t version = 5;

	if (cli_has(c, KEY_WHOLE_DISK) && cli_has(c, KEY_BARE)) {
		cli_error(c, "--whole-disk cannot be combined with --bare");
		return EXIT_USAGE;
	}
	p->label = c->value['L'];
	p->root = c->source.root;
	p->whole_disk = !cli_has(c, KEY_BARE);
	p->small = cli_has(c, KEY_SMALL);
	p->discard = cli_has(c, KEY_DISCARD);
	p->dry_run = cli_has(c, 'n');
	p->progress = &c->progress;
	if (get_num(c, KEY_VERSION, &version) ||
	    get_uuid(c, KEY_FS_UUID, &ids->fs, &p->fs_uuid) ||
	    get_uuid(c, KEY_VOLUME_UUID, &ids->volume, &p->volume_uuid) ||
	    get_names(c, p, names) ||
	    get_uuid(c, KEY_HOST_UUID, &ids->host, &p->host_uuid) ||
	    get_num(c, KEY_TIME_US, &p->time_us) ||
	    get_num(c, KEY_DEVICE_MOD_TIME_US, &p->device_mod_time_us) ||
	    get_num(c, KEY_VOLUME_TIME_US, &p->volume_time_us) ||
	    get_num(c, KEY_VOLUME_MOD_TIME_US, &p->volume_mod_time_us) ||
	    get_num(c, KEY_FIRST_SERIAL, &p->first_serial))
		return EXIT_USAGE;
	p->version = (unsigned)version;
	return EXIT_OK;
}

static void set_uuid(json_t *o, const char *key, const struct vuuid *u)
{
	char text[VUUID_TEXT_LEN + 1];

	vuuid_format(u, text);
	if (!vuuid_is_zero(u))
		js_str(o, key, text);
}

static json_t *extent_json(const struct cli *c, const struct vmfs_format_result *res, unsigned i)
{
	const struct vmfs_format_extent *x = &res->plan.ext[i];
	json_t *o = json_object();

	js_str(o, "device", c->devices[i]);
	set_uuid(o, "device_uuid", &res->device_uuid[i]);
	json_object_set_new(o, "device_bytes", json_integer((json_int_t)x->device_bytes));
	json_object_set_new(o, "sector_size", json_integer((json_int_t)x->sector));
	json_object_set_new(o, "partition_offset", json_integer((json_int_t)x->part_off));
	json_object_set_new(o, "partition_bytes", json_integer((json_int_t)x->part_bytes));
	json_object_set_new(o, "volume_offset", json_integer((json_int_t)x->voff));
	json_object_set_new(o, "volume_bytes", json_integer((json_int_t)x->bytes));
	return o;
}

static int report_json(const struct cli *c, const struct vmfs_format_params *p,
		       const struct vmfs_format_result *res)
{
	const struct vmfs_format_plan *plan = &res->plan;
	const char *const *text = vmfs_format_assumptions(plan->version);
	json_t *o = extent_json(c, res, 0), *extents = json_array(), *assumed = json_array();

	json_object_set_new(o, "dry_run", json_boolean(p->dry_run));
	json_object_set_new(o, "version", json_integer(plan->version));
	js_str(o, "label", p->label ? p->label : "");
	set_uuid(o, "uuid", &res->fs_uuid);
	set_uuid(o, "volume_uuid", &res->volume_uuid);
	set_uuid(o, "host_uuid", &res->host_uuid);
	json_object_set_new(o, "size", json_integer((json_int_t)plan->volume_bytes));
	json_object_set_new(o, "blocks", json_integer((json_int_t)plan->blocks));
	json_object_set_new(o, "metadata_blocks", json_integer((json_int_t)plan->metadata_blocks));
	for (unsigned i = 0; i < plan->extents; i++)
		json_array_append_new(extents, extent_json(c, res, i));
	json_object_set_new(o, "devices", extents);
	while (*text)
		json_array_append_new(assumed, json_string(*text++));
	json_object_set_new(o, "assumptions", assumed);
	return cli_print_json(o);
}

static int report(struct cli *c, const struct vmfs_format_params *p,
		  const struct vmfs_format_result *res)
{
	const struct vmfs_format_plan *plan = &res->plan;
	char text[VUUID_TEXT_LEN + 1], size[16], more[32] = "";

	if (c->json)
		return report_json(c, p, res);
	vuuid_format(&res->fs_uuid, text);
	cli_human_size(plan->volume_bytes, size);
	if (plan->extents > 1)
		snprintf(more, sizeof(more), " and %u more", plan->extents - 1);
	printf("%s%s: %s VMFS-%u, %s, %llu blocks, %llu used by metadata%s%s%s%s\n", c->devices[0],
	       more, p->dry_run ? "would be" : "formatted as", plan->version, size,
	       (unsigned long long)plan->blocks, (unsigned long long)plan->metadata_blocks,
	       p->label && p->label[0] ? ", label " : "", p->label ? p->label : "",
	       p->dry_run ? "" : ", UUID ", p->dry_run ? "" : text);
	if (!p->dry_run && *vmfs_format_assumptions(plan->version))
		printf("Parts of VMFS-%u are inferred, and ESXi may not mount this volume. --dry-run lists them.\n",
		       plan->version);
	for (const char *const *t = vmfs_format_assumptions(plan->version); p->dry_run && *t; t++)
		printf("  assumed: %s\n", *t);
	return EXIT_OK;
}

static int open_devices(struct cli *c, const struct vmfs_format_params *p, struct bio_dev **devs,
			struct err *err)
{
	const struct bio_open_params bp = { .flags = p->dry_run ? 0 : BIO_OPEN_RDWR | BIO_OPEN_EXCL };
	int r = 0;

	for (int i = 0; !r && i < c->ndevs; i++)
		r = bio_open(c->devices[i], &bp, &devs[i], err);
	return r;
}

static int format(struct cli *c, const struct vmfs_format_params *p)
{
	MEM_AUTO struct vmfs_format_result *res = mem_zalloc(sizeof(*res));
	struct bio_dev *devs[CLI_MAX_DEVS] = { NULL };
	int r, status = EXIT_OK;
	struct err err;

	err_clear(&err);
	if (!res)
		r = err_set(&err, ERR_NOMEM, "format");
	else
		r = open_devices(c, p, devs, &err);
	if (!r)
		r = vmfs_format_plan_devices(devs, c->ndevs, p, &res->plan, &err);
	for (int i = 0; !r && cli_has(c, KEY_WHOLE_DISK) && i < c->ndevs; i++)
		if (res->plan.ext[i].is_partition)
			r = err_set(&err, ERR_INVALID, "%s is a partition; omit --whole-disk, or name its disk", c->devices[i]);
	for (int i = 0; !r && !status && !p->dry_run && i < c->ndevs; i++)
		status = format_check_content(c, c->devices[i], CONTENT_WIPE);
	if (!r && !status)
		r = vmfs_format_devices(devs, c->ndevs, p, res, &err);
	for (int i = 0; i < c->ndevs; i++)
		if (devs[i])
			bio_close(devs[i]);
	cli_progress_end(c);
	if (status)
		return status;
	return r ? cli_fail(c, &err) : report(c, p, res);
}

static int take_devices(struct cli *c)
{
	for (int i = 0; i < c->nargs; i++) {
		if (c->ndevs == CLI_MAX_DEVS) {
			cli_error(c, "a volume has up to %d devices", CLI_MAX_DEVS);
			return EXIT_USAGE;
		}
		c->devices[c->ndevs++] = c->args[i];
	}
	return EXIT_OK;
}

static int check_unused(struct cli *c, const char *device)
{
	const struct vmfs_unused_params params = {
		.root = c->source.root, .watch = cli_has(c, 'f'), .progress = &c->progress,
	};
	struct err err = { 0 };
	struct bio_dev *dev;
	int r = bio_open(device, NULL, &dev, &err);

	if (r)
		return cli_fail(c, &err);
	r = vmfs_check_unused(dev, &params, &err);
	bio_close(dev);
	return r ? cli_fail(c, &err) : EXIT_OK;
}

static int check_all(struct cli *c, const bool *created)
{
	bool force = cli_has(c, 'f');
	int r = format_check_same(c);

	for (int i = 0; !r && i < c->ndevs; i++) {
		if (created[i])
			continue;
		r = check_unused(c, c->devices[i]);
		if (!r)
			r = format_check_content(c, c->devices[i],
						 force ? CONTENT_ANY : CONTENT_NONE);
	}
	return r;
}

static int run_format(struct cli *c)
{
	bool created[CLI_MAX_DEVS] = { false };
	struct vmfs_format_params p = { 0 };
	struct names names = { 0 };
	struct ids ids;
	int r = take_devices(c);

	if (!r)
		r = get_params(c, &p, &ids, &names);
	for (int i = 0; !r && i < c->ndevs; i++)
		r = format_make_image(c, c->devices[i], c->value[KEY_SIZE], &created[i]);
	if (!r)
		r = check_all(c, created);
	if (!r)
		r = format(c, &p);
	for (int i = 0; i < c->ndevs; i++)
		if (created[i] && (r || p.dry_run))
			unlink(c->devices[i]);
	free_names(&names);
	return r;
}

const struct cli_verb cmd_format = {
	"format", "[DEVICE...]", "create a VMFS volume (datastore)", format_opts, 0, CLI_MAX_DEVS - 1, run_format
};
