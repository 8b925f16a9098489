/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/state/stats.h"

#include <linux/fuse.h>
#include <string.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"
#include "mount/state/exports.h"
#include "mount/state/stats_out.h"
#include "vmfs/admin/stats.h"
#include "vmfs/lvm/volume.h"

#ifdef HAVE_CONFIG_H
#include "config.h"
#endif

/* ---- counting requests ---- */

#define OPS(X)                                                                                  \
	X(OTHER, "other") X(LOOKUP, "lookup") X(FORGET, "forget") X(GETATTR, "getattr")         \
	X(SETATTR, "setattr") X(READLINK, "readlink") X(SYMLINK, "symlink") X(MKNOD, "mknod")   \
	X(MKDIR, "mkdir") X(UNLINK, "unlink") X(RMDIR, "rmdir") X(RENAME, "rename")             \
	X(LINK, "link") X(OPEN, "open") X(READ, "read") X(WRITE, "write") X(STATFS, "statfs")   \
	X(RELEASE, "release") X(FSYNC, "fsync") X(FLUSH, "flush") X(OPENDIR, "opendir")         \
	X(READDIR, "readdir") X(RELEASEDIR, "releasedir") X(CREATE, "create")                   \
	X(FALLOCATE, "fallocate") X(LSEEK, "lseek") X(COPY, "copy")

enum op {
#define X(id, name) OP_##id,
	OPS(X)
#undef X
	OP_COUNT
};
static const char *const op_names[] = {
#define X(id, name) [OP_##id] = name,
	OPS(X)
#undef X
};

static const uint8_t op_of[64] = {
	[FUSE_LOOKUP] = OP_LOOKUP, [FUSE_FORGET] = OP_FORGET, [FUSE_BATCH_FORGET] = OP_FORGET,
	[FUSE_GETATTR] = OP_GETATTR, [FUSE_SETATTR] = OP_SETATTR, [FUSE_READLINK] = OP_READLINK,
	[FUSE_SYMLINK] = OP_SYMLINK, [FUSE_MKNOD] = OP_MKNOD, [FUSE_MKDIR] = OP_MKDIR,
	[FUSE_UNLINK] = OP_UNLINK, [FUSE_RMDIR] = OP_RMDIR, [FUSE_RENAME] = OP_RENAME,
	[FUSE_RENAME2] = OP_RENAME, [FUSE_LINK] = OP_LINK, [FUSE_OPEN] = OP_OPEN,
	[FUSE_READ] = OP_READ, [FUSE_WRITE] = OP_WRITE, [FUSE_STATFS] = OP_STATFS,
	[FUSE_RELEASE] = OP_RELEASE, [FUSE_FSYNC] = OP_FSYNC, [FUSE_FLUSH] = OP_FLUSH,
	[FUSE_OPENDIR] = OP_OPENDIR, [FUSE_READDIR] = OP_READDIR,
	[FUSE_READDIRPLUS] = OP_READDIR, [FUSE_RELEASEDIR] = OP_RELEASEDIR,
	[FUSE_CREATE] = OP_CREATE, [FUSE_FALLOCATE] = OP_FALLOCATE, [FUSE_LSEEK] = OP_LSEEK,
	[FUSE_FSYNCDIR] = OP_FSYNC, [FUSE_COPY_FILE_RANGE] = OP_COPY,
};

/* A thread keeps to one of these. */
#define SHARDS 8u
struct stats {
	struct shard {
		struct op_stats {
			struct hist took;
			atomic_uint_least64_t refused, failed;
		} op[OP_COUNT];
	} __attribute__((aligned(128))) shard[SHARDS];
	uint64_t began_s;               /* wall time */
};

int stats_new(struct stats **s, struct err *err)
{
	*s = mem_aligned(128, sizeof(**s));
	if (!*s)
		return err_set(err, ERR_NOMEM, "counters");
	memset(*s, 0, sizeof(**s));
	(*s)->began_s = clock_wall_s();
	return 0;
}

void stats_free(struct stats *s)
{
	mem_free(s);
}

/* Not what was asked for, but what is wrong here. */
static bool is_failure(int error)
{
	switch (-error) {
	case EIO: case ENXIO: case ENODEV: case ENOMEM: case ESTALE: case ETIMEDOUT: case ENOLINK:
	case EUCLEAN: case EBADE:
		return true;
	default:
		return false;
	}
}

void stats_request(struct stats *s, uint32_t opcode, uint64_t ns, int error)
{
	static atomic_uint next;
	static _Thread_local unsigned mine;     /* 1-based; 0: none yet */
	struct op_stats *o;

	if (!mine)
		mine = atomic_fetch_add(&next, 1) % SHARDS + 1;
	o = &s->shard[mine - 1].op[opcode < ARRAY_LEN(op_of) ? op_of[opcode] : OP_OTHER];
	hist_add(&o->took, ns);
	if (error)
		atomic_fetch_add_explicit(is_failure(error) ? &o->failed : &o->refused, 1,
					  memory_order_relaxed);
}

/* ---- reporting ---- */

static void of_fuse(struct mnt *m, struct out *x)
{
	struct { struct hist_sum took; uint64_t refused, failed; } sum[OP_COUNT];

	memset(sum, 0, sizeof(sum));
	for (unsigned i = 0; i < SHARDS; i++)
		for (unsigned k = 0; k < OP_COUNT; k++) {
			const struct op_stats *o = &m->stats->shard[i].op[k];

			hist_sum(&o->took, &sum[k].took);
			sum[k].refused += atomic_load_explicit(&o->refused, memory_order_relaxed);
			sum[k].failed += atomic_load_explicit(&o->failed, memory_order_relaxed);
		}
	out_family(x, OUT_HISTOGRAM, "fuse_request_duration_seconds",
		   "Requests of the kernel, from when they were taken to when they were answered.");
	for (unsigned k = 0; k < OP_COUNT; k++)
		if (sum[k].took.count)
			out_hist(x, LABELS({ "op", op_names[k] }), &sum[k].took);
	out_family(x, OUT_COUNTER, "fuse_request_errors_total",
		   "Requests that returned an error; failed: because of an internal or device error.");
	for (unsigned k = 0; k < OP_COUNT; k++) {
		if (!sum[k].took.count)
			continue;
		out_u64(x, LABELS({ "op", op_names[k] }, { "kind", "refused" }), sum[k].refused);
		out_u64(x, LABELS({ "op", op_names[k] }, { "kind", "failed" }), sum[k].failed);
	}
	out_family(x, OUT_GAUGE, "fuse_threads", "Threads that serve requests.");
	out_u64(x, NULL, atomic_load(&m->nworkers));
}

static void of_device(struct out *x, const char *name, const struct bio_stats *st)
{
	for (int op = 0; op < BIO_OPS; op++)
		if (st->op[op].ops)
			out_hist(x, LABELS({ "device", name }, { "op", bio_op_to_str((enum bio_op)op) }),
				 &st->op[op].latency);
}

static void of_path(struct out *x, const char *name, const struct bio_path_stats *p)
{
	const struct { const char *what; uint64_t n; } events[] = {
		{ "login", p->logins }, { "loss", p->losses }, { "resent", p->resent },
		{ "overdue", p->overdue }, { "aborted", p->aborted },
		{ "unit_attention", p->attentions },
		{ "reservation_conflict", p->conflicts },
		{ "discontinuity", p->discontinuities }, { "write_repeated", p->rewritten },
	};

	for (size_t i = 0; i < ARRAY_LEN(events); i++)
		out_u64(x, LABELS({ "device", name }, { "event", events[i].what }), events[i].n);
}

static void of_devices(struct mnt *m, struct out *x)
{
	struct vmfs_volume *vol = vmfs_get_volume(m->fs);
	const int n = vmfs_volume_ndevs(vol);
	struct bio_stats *st = mem_calloc((size_t)n + 1, sizeof(*st));

	if (!st) {
		x->failed = true;
		return;
	}
	for (int i = 0; i < n; i++)
		bio_stats(vmfs_volume_dev(vol, i), &st[i]);
#define NAME(i) bio_info(vmfs_volume_dev(vol, i))->name
#define OP(o) bio_op_to_str((enum bio_op)(o))
	out_family(x, OUT_HISTOGRAM, "device_request_duration_seconds",
		   "Requests to a device, from submission to completion.");
	for (int i = 0; i < n; i++)
		of_device(x, NAME(i), &st[i]);
	out_family(x, OUT_COUNTER, "device_bytes_total", "Bytes read from a device, written to it, ...");
	for (int i = 0; i < n; i++)
		for (int o = 0; o < BIO_OPS; o++)
			if (st[i].op[o].bytes)
				out_u64(x, LABELS({ "device", NAME(i) }, { "op", OP(o) }),
					st[i].op[o].bytes);
	out_family(x, OUT_COUNTER, "device_errors_total", "Requests to a device that failed.");
	for (int i = 0; i < n; i++)
		for (int o = 0; o < BIO_OPS; o++)
			out_u64(x, LABELS({ "device", NAME(i) }, { "op", OP(o) }), st[i].op[o].errors);
	out_family(x, OUT_GAUGE, "device_path_up", "1: there is a session to the device's target.");
	for (int i = 0; i < n; i++)
		if (st[i].path.has_path)
			out_u64(x, LABELS({ "device", NAME(i) }), st[i].path.up);
	out_family(x, OUT_COUNTER, "device_path_events_total",
		   "What happened on the way to the device's target.");
	for (int i = 0; i < n; i++)
		if (st[i].path.has_path || st[i].path.discontinuities)
			of_path(x, NAME(i), &st[i].path);
#undef OP
#undef NAME
	mem_free(st);
}

static void counter(struct out *x, const char *name, const char *help, uint64_t n)
{
	out_family(x, OUT_COUNTER, name, help);
	out_u64(x, NULL, n);
}

static void of_journal(struct out *x, const struct md_stats *md)
{
	counter(x, "transactions_total", "Changes of metadata that were committed.", md->transactions);
	counter(x, "journal_batches_total", "Batches written to the journal.", md->batches);
	counter(x, "journal_sectors_total", "Sectors in them.", md->sectors);
	counter(x, "journal_flushes_total", "Flushes of the devices for the journal's sake.",
		md->flushes);
	out_family(x, OUT_HISTOGRAM, "journal_commit_duration_seconds",
		   "From a batch's closing until it was durable.");
	out_hist(x, NULL, &md->commit_ns);
	out_family(x, OUT_COUNTER, "cache_pages_total", "Pages of metadata that were asked for.");
	out_u64(x, LABELS({ "result", "hit" }), md->hits);
	out_u64(x, LABELS({ "result", "miss" }), md->misses);
	out_family(x, OUT_COUNTER, "lock_requests_total",
		   "Locks needed by changes; hit: the lock was already held.");
	out_u64(x, LABELS({ "result", "hit" }), md->lock_hits);
	out_u64(x, LABELS({ "result", "acquired" }), md->lock_acquires);
}

static void of_locks(struct out *x, const struct lkm_stats *l, const struct hist_sum *waits)
{
	out_family(x, OUT_COUNTER, "lock_operations_total",
		   "On-disk locks; refused: held by a live host; broken: taken from a dead host.");
	out_u64(x, LABELS({ "operation", "acquired" }), l->locks_taken);
	out_u64(x, LABELS({ "operation", "released" }), l->locks_released);
	out_u64(x, LABELS({ "operation", "refused" }), l->locks_refused);
	out_u64(x, LABELS({ "operation", "broken" }), l->locks_broken);
	out_family(x, OUT_HISTOGRAM, "lock_wait_duration_seconds",
		   "Time that operations waited for locks of other hosts.");
	out_hist(x, NULL, waits);
	out_family(x, OUT_COUNTER, "compare_writes_total",
		   "Compare-and-writes (ATS) of heartbeats and locks; error: failed, or the outcome is unknown.");
	out_u64(x, LABELS({ "result", "ok" }), l->caws - min_u64(l->caws, l->caw_miscompares + l->caw_errors));
	out_u64(x, LABELS({ "result", "miscompare" }), l->caw_miscompares);
	out_u64(x, LABELS({ "result", "error" }), l->caw_errors);
	out_family(x, OUT_HISTOGRAM, "compare_write_duration_seconds", "How long they took.");
	out_hist(x, NULL, &l->caw_ns);
}

static void gauge_ms(struct out *x, const char *name, const char *help, uint64_t ms)
{
	out_family(x, OUT_GAUGE, name, help);
	out_real(x, NULL, (double)ms / 1000);
}

static void of_host(struct out *x, const struct vmfs_stats *st)
{
	const struct lkm_status *s = &st->status;
	const struct lkm_stats *l = &st->lkm;

	out_family(x, OUT_GAUGE, "host_state",
		   "1: this host is in that state: ok, suspended (no heartbeat lands, or the LUN is full), fenced or gone (over).");
	for (int i = LKM_OK; i <= LKM_GONE; i++)
		out_u64(x, LABELS({ "state", lkm_state_to_str((enum lkm_state)i) }), s->state == (enum lkm_state)i);
	gauge_ms(x, "lease_age_seconds", "Since the last heartbeat known to be on disk was sent.",
		 s->good_age_ms);
	gauge_ms(x, "lease_submit_seconds", "At that age this host stops writing.", s->submit_ms);
	gauge_ms(x, "lease_seconds", "At that age others may take over.", s->lease_ms);
	gauge_ms(x, "heartbeat_period_seconds", "Between two heartbeats.", s->beat_ms);
	counter(x, "heartbeats_total", "Heartbeats that landed at once.", l->beats);
	counter(x, "heartbeat_misses_total", "Heartbeats that miscompared, failed or have an unknown end.",
		l->beat_misses);
	out_family(x, OUT_HISTOGRAM, "heartbeat_duration_seconds", "Of those that landed at once.");
	out_hist(x, NULL, &l->beat_ns);
	counter(x, "suspends_total", "How often writing was suspended, no heartbeat having landed in time.",
		l->suspends);
	out_family(x, OUT_COUNTER, "suspended_seconds_total", "And for how long in all.");
	out_real(x, NULL, (double)l->suspended_ms / 1000);
	counter(x, "fenced_total", "1: another host has ended this one's time.", l->fences);
	out_family(x, OUT_COUNTER, "takeovers_total",
		   "Dead hosts: marked and fenced by this one, recovered to the end, tried in vain.");
	out_u64(x, LABELS({ "step", "begun" }), l->takeovers);
	out_u64(x, LABELS({ "step", "done" }), l->takeovers_done);
	out_u64(x, LABELS({ "step", "failed" }), l->takeovers_failed);
	of_locks(x, l, &st->wait_ns);
}

/* The others, as this host observes them. */
static void of_peers(struct lkm *host, struct out *x)
{
	struct lkm_host_view *v = NULL;
	unsigned count[LKM_VIEW_CORRUPT + 1] = { 0 };
	int n = lkm_hosts(host, &v, NULL);

	for (int i = 0; i < n; i++)
		if (v[i].view <= LKM_VIEW_CORRUPT)
			count[v[i].view]++;
	out_family(x, OUT_GAUGE, "peers", "Other hosts of the volume, by observed state.");
	for (int k = LKM_VIEW_LIVE; k <= LKM_VIEW_CORRUPT; k++)
		out_u64(x, LABELS({ "state", lkm_view_to_str((enum lkm_view)k) }), count[k]);
	out_family(x, OUT_GAUGE, "peer_heartbeat_age_seconds", "For so long another host's slot has not changed.");
	for (int i = 0; i < n; i++) {
		char slot[16], owner[VUUID_TEXT_LEN + 1];

		if (v[i].view == LKM_VIEW_SELF || v[i].view == LKM_VIEW_CORRUPT)
			continue;
		snprintf(slot, sizeof(slot), "%u", v[i].slot);
		vuuid_format(&v[i].hb.owner, owner);
		out_real(x, LABELS({ "slot", slot }, { "owner", owner }, { "ip", v[i].hb.ip }),
			 (double)(v[i].age_ms + v[i].sampled_ms) / 1000);
	}
	mem_free(v);
}

static void of_volume(struct mnt *m, struct out *x)
{
	char version[8];
	struct vmfs_fs_info i;

	vmfs_get_info(m->fs, &i);
	snprintf(version, sizeof(version), "%u", i.version);
	out_family(x, OUT_GAUGE, "volume_info", "Identifies the mounted volume; always 1.");
	out_u64(x, LABELS({ "label", i.label }, { "mountpoint", m->p.mountpoint },
			  { "vmfs", version }, { "mode", i.read_only ? "ro" : i.shared ? "shared" : "exclusive" },
			  { "program", PACKAGE_VERSION }), 1);
	out_family(x, OUT_GAUGE, "lun_full", "1: a device is refusing writes for lack of space.");
	out_u64(x, NULL, i.lun_full);
	out_family(x, OUT_GAUGE, "unmap_queued_bytes", "Freed space that waits to be returned to the LUN.");
	out_u64(x, NULL, i.unmap.queued_bytes);
	counter(x, "unmapped_bytes_total", "Freed space that was returned to the LUN automatically.",
		i.unmap.unmapped_bytes);
	out_family(x, OUT_GAUGE, "start_time_seconds", "When it was mounted, in seconds since 1970.");
	out_u64(x, NULL, m->stats->began_s);
}

static void gather(struct mnt *m, struct out *x)
{
	struct lkm *host = vmfs_get_host(m->fs);
	struct vmfs_stats *st = mem_alloc(sizeof(*st));

	if (!st) {
		x->failed = true;
		return;
	}
	vmfs_get_stats(m->fs, st);
	of_volume(m, x);
	if (st->is_host) {
		of_host(x, st);
		of_peers(host, x);
	}
	of_journal(x, &st->md);
	mem_free(st);
	of_devices(m, x);
	of_fuse(m, x);
}

static int end(const struct out *x, struct err *err)
{
	return x->failed ? err_set(err, ERR_NOMEM, "metrics") : 0;
}

int stats_json(struct mnt *m, json_t *o, struct err *err)
{
	struct out x = { .json = o };

	gather(m, &x);
	return end(&x, err);
}

int stats_text(struct mnt *m, char **text, size_t *len, struct err *err)
{
	char uuid[VUUID_TEXT_LEN + 1];
	struct out x = { .volume = uuid };

	vuuid_format(&m->info.fs_uuid, uuid);
	gather(m, &x);
	if (x.failed) {
		mem_free(x.text);
		return end(&x, err);
	}
	*text = x.text;
	*len = x.len;
	return 0;
}

int verb_stats(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err)
{
	char format[16] = "json", *text = NULL;
	size_t len;
	int r = arg_str(args, "format", false, format, sizeof(format), err);

	(void)fd;
	if (r)
		return r;
	if (!env->mnt)
		return err_set(err, ERR_NOT_FOUND, "no statistics: the volume isn't mounted on this host");
	if (strcmp(format, "prometheus") == 0) {
		r = stats_text(env->mnt, &text, &len, err);
		if (!r)
			json_object_set_new(res, "text", json_stringn(text, len));
		mem_free(text);
		return r;
	}
	if (strcmp(format, "json") != 0)
		return err_set(err, ERR_INVALID, "format \"%s\": not json or prometheus", format);
	js_uuid(res, "uuid", &env->mnt->info.fs_uuid);
	js_str(res, "mountpoint", env->mnt->p.mountpoint);
	js_u64(res, "time_ms", clock_wall_us() / 1000);
	return stats_json(env->mnt, js_obj(res, "metrics"), err);
}
