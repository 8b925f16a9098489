/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "snapshot/chain/copy/layer.h"

#include "common/checked.h"
#include "snapshot/chain/copy/disk_copy.h"

/* Zeroes count as data, which copy_without_reading() then takes. */
static int map_layer(void *ctx, uint64_t off, uint64_t *len, bool *is_data, struct err *err)
{
	const struct layer_copy *copy = ctx;
	struct snap_run run = { 0 };
	const int r = snap_disk_map(copy->from, off, *len, &run, err);

	*len = run.len;
	*is_data = layer_is_copied(copy->mode, &run);
	return r;
}

static void count_data(const struct layer_copy *copy, uint64_t len)
{
	if (copy->data_bytes)
		*copy->data_bytes += len;
}

static int copy_without_reading(void *ctx, uint64_t off, uint64_t *len, struct err *err)
{
	const struct layer_copy *copy = ctx;
	struct snap_run run;
	const int r = snap_disk_map(copy->from, off, *len, &run, err);

	if (r)
		return r;
	if (run.kind != SNAP_K_DATA) {
		*len = run.len;
		return layer_is_copied(copy->mode, &run) ? snap_disk_zero(copy->to, off, run.len, err) : 0;
	}
	*len = copy->to->view ? 0 : offload_run(copy->from, &run, copy->to);
	count_data(copy, *len);
	return 0;
}

static int read_layer(void *ctx, void *buf, size_t len, uint64_t off, struct err *err)
{
	const struct layer_copy *copy = ctx;

	count_data(copy, len);
	return snap_disk_read(copy->from, buf, len, off, err);
}

static int write_target(void *ctx, const struct copier_span *spans, unsigned n, struct err *err)
{
	const struct layer_copy *copy = ctx;
	const struct disk_copy_target to = { .disk = copy->to, .keeps_holes = true };

	return disk_copy_target_write_many(&to, spans, n, err);
}

static bool report(void *ctx, const char *what, uint64_t done, uint64_t total, const char *unit)
{
	const struct layer_copy *copy = ctx;

	(void)total;
	return progress_report(copy->progress, what, done, snap_disk_bytes(copy->from), unit);
}

static struct copier_params params_of(const struct layer_copy *copy)
{
	struct copier_params params = {
		.ops = { .map = map_layer,
			 .read = read_layer,
			 .write_many = write_target,
			 .offload = copy_without_reading },
		.ctx = (void *)(uintptr_t)copy,
		.what = copy->what,
	};

	disk_copy_tune(copy->from, &(struct disk_copy_target){ .disk = copy->to }, &params);
	params.step = max_u64(params.step, MIB);
	return params;
}

int layer_copy_ranges(const struct layer_copy *copy, struct ranges *ranges, struct err *err)
{
	struct copier_params params = params_of(copy);
	const struct progress progress = { report, params.ctx };

	if (!ranges->n)
		return 0;
	params.progress = &progress;
	params.total_bytes = ranges->v[ranges->n - 1].end;
	return copier_run(&params, ranges, NULL, err);
}

int layer_copy_all(const struct layer_copy *copy, struct err *err)
{
	RANGES_AUTO struct ranges all = { 0 };
	const int r = ranges_add(&all, 0, snap_disk_bytes(copy->from), err);

	return r ? r : layer_copy_ranges(copy, &all, err);
}

unsigned layer_threads(const struct layer_copy *copy)
{
	return params_of(copy).threads;
}

size_t layer_window_bytes(const struct layer_copy *copy)
{
	return params_of(copy).step;
}

int layer_copy_window(const struct layer_copy *copy, uint64_t off, uint64_t len, struct err *err)
{
	struct copier_params params = params_of(copy);
	RANGES_AUTO struct ranges window = { 0 };
	const int r = ranges_add(&window, off, off + len, err);

	params.threads = 1;
	params.spares = copy->spares;
	params.total_bytes = len;
	return r ? r : copier_run(&params, &window, NULL, err);
}
