/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "mount/inspect/hosts.h"

#include <stdarg.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/clock.h"
#include "common/mem.h"

#define POLL_MS 250u
#define FOREIGN_BEAT_MS 3000u           /* ESX beats every three seconds */
#define LATE_BEATS 2.5                  /* that many periods without a beat are worth a word */

const char *host_state_to_str(enum host_state state)
{
	static const char *const names[] = {
		[HOST_SELF] = "self",
		[HOST_LIVE] = "live",
		[HOST_SUSPECT] = "suspect",
		[HOST_DEAD] = "dead",
		[HOST_RECOVERING] = "being recovered",
		[HOST_SILENT] = "silent",
		[HOST_UNKNOWN] = "unknown",
		[HOST_CORRUPT] = "corrupt",
	};

	return (size_t)state < ARRAY_LEN(names) ? names[state] : "unknown";
}

const char *host_name(const struct host_row *h)
{
	return h->hb.ip[0] ? h->hb.ip : "no address";
}

bool hosts_has_age(const struct host_list *list, const struct host_row *h)
{
	return h->state != HOST_CORRUPT &&
	       (list->observed || list->samples > 1 || h->state == HOST_SELF);
}

void hosts_free(struct host_list *list)
{
	mem_free(list->rows);
	list->rows = NULL;
	list->n = 0;
}

const struct host_row *hosts_find(const struct host_list *list, const struct lkm_region *rg,
				  uint64_t hb_addr, uint64_t hb_gen)
{
	for (int i = 0; i < list->n; i++)
		if (list->rows[i].slot * (uint64_t)rg->stride + rg->off == hb_addr &&
		    list->rows[i].hb.gen == hb_gen)
			return &list->rows[i];
	return NULL;
}

/* ---- verdicts ---- */

static void say(struct host_row *h, enum host_state state, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));
static void say(struct host_row *h, enum host_state state, const char *fmt, ...)
{
	va_list ap;

	h->state = state;
	va_start(ap, fmt);
	vsnprintf(h->why, sizeof(h->why), fmt, ap);
	va_end(ap);
}

static double seconds(uint64_t ms)
{
	return (double)ms / 1000;
}

static bool is_marked(const struct hb *hb)
{
	return !vuuid_is_zero(&hb->replay_host) || hb->replay_hb || hb->replay_gen;
}

static bool in_region(const struct lkm_region *rg, uint64_t addr)
{
	return addr >= rg->off && (addr - rg->off) / rg->stride < rg->slots;
}

static void judge_marked(const struct host_list *list, const struct lkm_region *rg,
			 struct host_row *h)
{
	const struct host_row *by = hosts_find(list, rg, h->hb.replay_hb, h->hb.replay_gen);
	const unsigned long long slot = in_region(rg, h->hb.replay_hb) ?
					(h->hb.replay_hb - rg->off) / rg->stride : 0;

	if (by && by->has_kind && by->kind == LKM_HOST_LOCAL_DEAD)
		by = NULL;
	if (by)
		say(h, HOST_RECOVERING, "dead: the host in slot %llu, generation %llu (%s) recovers it",
		    slot, (unsigned long long)h->hb.replay_gen, host_name(by));
	else
		say(h, HOST_DEAD, "marked by the host in slot %llu, generation %llu, which is over: the "
		    "next one recovers both", slot, (unsigned long long)h->hb.replay_gen);
}

/* What is known of a process of this machine; false: of another one's. */
static bool judge_local(struct host_row *h, bool late)
{
	const unsigned pid = h->hb.ext.pid;

	if (!h->has_kind)
		return false;
	if (h->kind == LKM_HOST_LOCAL_DEAD) {
		say(h, HOST_DEAD, late ? "its process %u, of this machine, is gone; no heartbeat for %.1f s,"
		    " its lease is %.1f s" : "its process %u, of this machine, is gone", pid,
		    seconds(h->age_ms), seconds(h->hb.ext.lease_ms));
		return true;
	}
	if (h->kind != LKM_HOST_LOCAL_LIVE)
		return false;
	if (late)
		say(h, HOST_SUSPECT, "process %u of this host is running, but has written no heartbeat for %.1f s; it "
		    "is fenced after %.1f s", pid, seconds(h->age_ms), seconds(h->hb.ext.lease_ms));
	else if (h->changed)
		say(h, HOST_LIVE, "process %u of this host, last heartbeat %.1f s ago", pid,
		    seconds(h->age_ms));
	else
		say(h, HOST_LIVE, "process %u of this host is running", pid);
	return true;
}

/* A host of ours, not marked. */
static void judge_ours(struct host_row *h, bool watched)
{
	const struct hb_ext *x = &h->hb.ext;
	const bool over = h->age_ms >= x->lease_ms;
	const bool late = (double)h->age_ms > LATE_BEATS * x->beat_ms;

	if (!over && judge_local(h, late))
		return;
	if (over && h->has_kind && h->kind == LKM_HOST_LOCAL_DEAD)
		judge_local(h, true);
	else if (over)
		say(h, HOST_DEAD, "no heartbeat for %.1f s, longer than its lease of %.1f s",
		    seconds(h->age_ms), seconds(x->lease_ms));
	else if (late)
		say(h, HOST_SUSPECT, "no heartbeat for %.1f s; it counts as dead after %.1f s",
		    seconds(h->age_ms), seconds(x->lease_ms));
	else if (h->changed)
		say(h, HOST_LIVE, "last heartbeat %.1f s ago", seconds(h->age_ms));
	else
		say(h, HOST_UNKNOWN, watched ? "no heartbeat in %.1f s" : "looked at once only",
		    seconds(h->age_ms));
}

static void judge_foreign(struct host_row *h, bool watched)
{
	if ((double)h->age_ms > LATE_BEATS * FOREIGN_BEAT_MS - POLL_MS)
		say(h, HOST_SILENT, "another implementation's, no heartbeat for %.1f s (ESX beats every "
		    "%u s)", seconds(h->age_ms), FOREIGN_BEAT_MS / 1000);
	else if (h->changed)
		say(h, HOST_LIVE, "another implementation's, last heartbeat %.1f s ago",
		    seconds(h->age_ms));
	else
		say(h, HOST_UNKNOWN, watched ? "another implementation's, no heartbeat in %.1f s" :
		    "another implementation's, looked at once only", seconds(h->age_ms));
}

static void judge_self(struct host_row *h, struct lkm *host)
{
	struct lkm_status st;

	lkm_status(host, &st);
	h->age_ms = st.good_age_ms;
	h->changed = true;
	if (st.state == LKM_OK)
		say(h, HOST_SELF, "this process, last heartbeat %.1f s ago", seconds(st.good_age_ms));
	else if (st.state == LKM_SUSPENDED)
		say(h, HOST_SELF, "this process, suspended for %.1f s: no heartbeat has landed for %.1f s"
		    "%s%s", seconds(st.suspended_ms), seconds(st.good_age_ms),
		    st.trouble[0] ? ": " : "", st.trouble);
	else
		say(h, HOST_SELF, "this process, %s: %s", lkm_state_to_str(st.state), st.why ? st.why : "");
}

static void judge_corrupt(struct host_row *h)
{
	struct err err;
	struct hb hb;

	err_clear(&err);
	hb_decode(h->image, HB_BYTES, h->hb.addr, &hb, &err);
	say(h, HOST_CORRUPT, "%s", err.msg[0] ? err.msg : "its slot does not decode");
}

static void judge_all(struct host_list *list, const struct disk *d, struct lkm *host)
{
	const bool watched = list->observed || list->samples > 1;

	for (int i = 0; i < list->n; i++) {
		struct host_row *h = &list->rows[i];

		if (h->has_kind && h->kind == LKM_HOST_CORRUPT)
			judge_corrupt(h);
		else if (host && h->hb.addr == lkm_slot_voff(host) && h->hb.gen == lkm_gen(host))
			judge_self(h, host);
		else if (!h->hb.has_ext)
			judge_foreign(h, watched);
		else if (is_marked(&h->hb))
			judge_marked(list, &d->rg, h);
		else
			judge_ours(h, watched);
	}
}

/* ---- samples ---- */

static struct host_row *row_of(struct host_list *list, unsigned slot)
{
	for (int i = 0; i < list->n; i++)
		if (list->rows[i].slot == slot)
			return &list->rows[i];
	return NULL;
}

/* Read all slots.  What is known of those that are still in use stays. */
static int sample(const struct disk *d, struct host_list *list, struct err *err)
{
	struct host_list now = { .observed = list->observed };
	struct lkm_host *hosts = NULL;
	const uint64_t begun = clock_boot_ns();
	int n = lkm_scan(&d->io, &d->rg, &hosts, err);
	uint64_t ended;

	if (n < 0)
		return n;
	ended = clock_boot_ns();
	now.rows = mem_calloc((size_t)n + 1, sizeof(*now.rows));
	if (!now.rows) {
		mem_free(hosts);
		return err_set(err, ERR_NOMEM, "list of %d hosts", n);
	}
	for (int i = 0; i < n; i++) {
		const struct host_row *was = row_of(list, hosts[i].slot);
		struct host_row *h = &now.rows[now.n++];

		if (was && was->hb.gen != hosts[i].hb.gen)
			was = NULL;
		h->slot = hosts[i].slot;
		h->hb = hosts[i].hb;
		memcpy(h->image, hosts[i].image, HB_BYTES);
		h->kind = hosts[i].kind;
		h->has_kind = true;
		/* one that is new since the first sample has just joined */
		h->changed = was ? was->changed : list->rows != NULL;
		h->first_ns = was ? was->first_ns : ended;
		h->last_ns = begun;
		if (was && memcmp(was->image, h->image, HB_BYTES)) {
			h->changed = true;
			h->first_ns = ended;
		}
		h->age_ms = h->last_ns > h->first_ns ? (h->last_ns - h->first_ns) / 1000000 : 0;
	}
	mem_free(hosts);
	mem_free(list->rows);
	list->rows = now.rows;
	list->n = now.n;
	list->samples++;
	return 0;
}

/* For how long is it worth looking at this one?  0: what there is to know is known. */
static uint64_t worth_ms(const struct host_row *h)
{
	if (h->changed || h->kind == LKM_HOST_CORRUPT || h->kind == LKM_HOST_LOCAL_DEAD ||
	    h->kind == LKM_HOST_SELF || is_marked(&h->hb))
		return 0;
	return (uint64_t)(LATE_BEATS * (h->hb.has_ext ? h->hb.ext.beat_ms : FOREIGN_BEAT_MS)) + POLL_MS;
}

static uint64_t worth_all(const struct host_list *list)
{
	uint64_t ms = 0;

	for (int i = 0; i < list->n; i++)
		ms = max_u64(ms, worth_ms(&list->rows[i]));
	return ms;
}

static int watch(const struct disk *d, uint64_t wait_ms, const struct progress *progress,
		 struct host_list *list, struct err *err)
{
	const struct timespec step = { .tv_nsec = POLL_MS * 1000000L };
	const uint64_t begun = clock_boot_ns();
	int r = sample(d, list, err);

	while (!r) {
		const uint64_t worth = worth_all(list);
		const uint64_t most = wait_ms == HOSTS_WAIT_DEFAULT ? worth : wait_ms;

		list->watched_ms = (clock_boot_ns() - begun) / 1000000;
		if (!worth || list->watched_ms >= most)
			break;
		if (!progress_report(progress, "watching heartbeats", list->watched_ms, most, "ms"))
			return err_set(err, ERR_INTERRUPTED, "heartbeats: stopped");
		nanosleep(&step, NULL);
		r = sample(d, list, err);
	}
	return r;
}

/* ---- the observer ---- */

static void take_view(struct host_row *h, const struct lkm_host_view *v)
{
	const uint64_t now = clock_boot_ns();

	h->slot = v->slot;
	h->hb = v->hb;
	h->changed = true;              /* the observer has seen it beat, or since when it doesn't */
	h->age_ms = v->age_ms + v->sampled_ms;
	h->first_ns = now - min_u64(now, h->age_ms * 1000000);
	if (v->view == LKM_VIEW_CORRUPT) {
		h->has_kind = true;
		h->kind = LKM_HOST_CORRUPT;
	}
}

/* The slots once more, for what the observer doesn't know: who is a process of this machine.  Whoever
 * beats has another image by now. */
static void refine(const struct disk *d, struct host_list *list)
{
	struct host_list now = { 0 };
	struct err err;

	err_clear(&err);
	if (sample(d, &now, &err)) {
		snprintf(list->trouble, sizeof(list->trouble), "%s", err.msg);
		return;
	}
	for (int i = 0; i < now.n; i++) {
		struct host_row *h = &now.rows[i];
		const struct host_row *was = row_of(list, h->slot);

		h->changed = true;
		if (was && was->hb.gen == h->hb.gen && was->hb.stamp_us == h->hb.stamp_us) {
			h->age_ms = was->age_ms;
			h->first_ns = was->first_ns;
		}
	}
	mem_free(list->rows);
	list->rows = now.rows;
	list->n = now.n;
}

static int observed(const struct disk *d, const struct lkm_host_view *views, int n,
		    struct host_list *list, struct err *err)
{
	list->observed = true;
	list->rows = mem_calloc((size_t)n, sizeof(*list->rows));
	if (!list->rows)
		return err_set(err, ERR_NOMEM, "list of %d hosts", n);
	for (int i = 0; i < n; i++)
		take_view(&list->rows[list->n++], &views[i]);
	if (!list->cut_off)
		refine(d, list);
	return 0;
}

/* What this host knows of itself without a look at the device. */
static int only_self(struct lkm *host, struct host_list *list, struct err *err)
{
	struct lkm_status st;
	struct host_row *h;

	mem_free(list->rows);
	list->n = 0;
	list->rows = h = mem_zalloc(sizeof(*h));
	if (!h)
		return err_set(err, ERR_NOMEM, "list of hosts");
	list->n = 1;
	h->slot = lkm_slot_index(host);
	h->hb = (struct hb){ .in_use = true, .addr = lkm_slot_voff(host), .gen = lkm_gen(host) };
	lkm_owner(host, &h->hb.owner);
	lkm_status(host, &st);
	h->hb.has_ext = true;
	h->hb.ext = (struct hb_ext){
		.mode = st.mode, .beat_ms = st.beat_ms, .submit_ms = st.submit_ms,
		.watchdog_ms = st.watchdog_ms, .io_ms = st.io_ms, .lease_ms = st.lease_ms,
		.pid = (uint32_t)getpid(),
	};
	return 0;
}

static int look(const struct disk *d, struct lkm *host, uint64_t wait_ms,
		const struct progress *progress, struct host_list *list, struct err *err)
{
	struct lkm_host_view *views = NULL;
	struct lkm_status st;
	int n, r;

	if (!host)
		return watch(d, wait_ms, progress, list, err);
	lkm_status(host, &st);
	list->cut_off = st.state != LKM_OK;
	n = lkm_hosts(host, &views, err);
	if (n < 0)
		return n;
	if (n > 0) {
		r = observed(d, views, n, list, err);
	} else if (list->cut_off) {
		r = only_self(host, list, err);
	} else {
		struct err why;

		err_clear(&why);
		r = watch(d, wait_ms, progress, list, &why);
		if (r && r != -EINTR) {
			snprintf(list->trouble, sizeof(list->trouble), "%s", why.msg);
			r = only_self(host, list, err);
		} else if (r && err) {
			*err = why;
		}
	}
	mem_free(views);
	return r;
}

int hosts_look(const struct disk *d, struct lkm *host, uint64_t wait_ms,
	       const struct progress *progress, struct host_list *list, struct err *err)
{
	int r;

	memset(list, 0, sizeof(*list));
	r = look(d, host, wait_ms, progress, list, err);
	if (r) {
		hosts_free(list);
		return r;
	}
	judge_all(list, d, host);
	return 0;
}
