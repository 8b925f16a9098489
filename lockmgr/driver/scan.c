/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Looking at the heartbeat region: who is there, who is alive (doc/format/heartbeat-extension.md). */
#include "lockmgr/driver/private.h"

#include "common/checked.h"
#include "common/mem.h"

const char *lkm_host_kind_to_str(enum lkm_host_kind kind)
{
	static const char *const names[] = {
		[LKM_HOST_SELF] = "self",
		[LKM_HOST_LOCAL_LIVE] = "local, live",
		[LKM_HOST_LOCAL_DEAD] = "local, dead",
		[LKM_HOST_REMOTE] = "remote",
		[LKM_HOST_FOREIGN] = "foreign",
		[LKM_HOST_CORRUPT] = "corrupt",
		[LKM_HOST_DEAD] = "dead",
	};

	return (size_t)kind < ARRAY_LEN(names) ? names[kind] : "unknown";
}

static bool all_zero(const uint8_t id[16])
{
	static const uint8_t zero[16];

	return !memcmp(id, zero, 16);
}

/* 1 held by somebody, 0 by nobody, -EOPNOTSUPP no such locks, other -errno: can't be told */
static int presence(const struct lkm_io *io, unsigned slot)
{
	return io->presence_test ? io->presence_test(io->ctx, slot, NULL) : -EOPNOTSUPP;
}

int lkm_present(const struct lkm_io *io, unsigned slot)
{
	return presence(io, slot);
}

bool lkm_earlier_boot(const struct lkm_identity *id, const struct hb *hb)
{
	return hb->has_ext && memcmp(hb->ext.boot_id, id->boot_id, 16) &&
	       !all_zero(id->machine_id) && !memcmp(hb->ext.machine_id, id->machine_id, 16);
}

static enum lkm_host_kind judge_local(const struct lkm_io *io, const struct lkm_identity *id,
				      unsigned slot, const struct hb_ext *x)
{
	bool same_ns = x->pid_ns == id->pid_ns;
	int held = presence(io, slot);

	if (held != 0 && held != -EOPNOTSUPP)
		return LKM_HOST_LOCAL_LIVE;
	if (same_ns && x->pid == id->pid && x->pid_start == id->pid_start)
		return LKM_HOST_LOCAL_DEAD;     /* ours, and not in the registry: abandoned */
	if (!same_ns)                           /* its pid says nothing here */
		return held == 0 ? LKM_HOST_LOCAL_DEAD : LKM_HOST_LOCAL_LIVE;
	return lkm_process_alive(x->pid, x->pid_start) ? LKM_HOST_LOCAL_LIVE : LKM_HOST_LOCAL_DEAD;
}

/* A process of this machine that is gone, or of an earlier boot. */
static bool is_earlier_self(const struct lkm_identity *id, const struct hb *hb)
{
	const struct hb_ext *x = &hb->ext;

	if (memcmp(x->boot_id, id->boot_id, 16))
		return lkm_earlier_boot(id, hb);
	return x->pid_ns == id->pid_ns && !memcmp(x->machine_id, id->machine_id, 16) &&
	       !lkm_process_alive(x->pid, x->pid_start);
}

static enum lkm_host_kind judge(const struct lkm_io *io, const struct lkm_identity *id,
				unsigned slot, const struct hb *hb)
{
	if (lkm_registry_has(&hb->owner))
		return LKM_HOST_SELF;
	if (!hb->has_ext)
		return LKM_HOST_FOREIGN;
	if (hb->ext.mode == LKM_FENCE_TIME)
		return LKM_HOST_REMOTE;         /* what it sent may live on after it */
	if (hb->ext.mode == LKM_FENCE_PR)       /* that goes with its key */
		return is_earlier_self(id, hb) ? LKM_HOST_LOCAL_DEAD : LKM_HOST_REMOTE;
	if (!memcmp(hb->ext.boot_id, id->boot_id, 16))
		return judge_local(io, id, slot, &hb->ext);
	if (lkm_earlier_boot(id, hb)) {
		int held = presence(io, slot);

		return held == 0 || held == -EOPNOTSUPP ? LKM_HOST_LOCAL_DEAD : LKM_HOST_LOCAL_LIVE;
	}
	return LKM_HOST_REMOTE;
}

int lkm_scan_image(const struct lkm_io *io, const struct lkm_region *rg,
		   const struct lkm_identity *id, unsigned slot, const uint8_t *buf,
		   struct lkm_host *h)
{
	memset(h, 0, sizeof(*h));
	h->slot = slot;
	if (hb_decode(buf, HB_BYTES, region_slot_voff(rg, slot), &h->hb, NULL)) {
		memset(&h->hb, 0, sizeof(h->hb));
		h->hb.addr = region_slot_voff(rg, slot);
		h->kind = LKM_HOST_CORRUPT;
	} else if (!h->hb.in_use) {
		return 0;
	} else {
		h->kind = judge(io, id, slot, &h->hb);
	}
	memcpy(h->image, buf, HB_BYTES);
	return 1;
}

int lkm_scan_slot(const struct lkm_io *io, const struct lkm_region *rg, unsigned slot,
		  struct lkm_host *h, struct err *err)
{
	MEM_AUTO uint8_t *buf = lkm_sector_alloc(rg);
	struct lkm_identity id;
	int r;

	if (!buf)
		return err_set(err, ERR_NOMEM, "heartbeat slot");
	r = lkm_identity_get(&id, err);
	if (!r)
		r = io->read(io->ctx, region_slot_voff(rg, slot), buf, region_sector(rg), err);
	return r ? r : lkm_scan_image(io, rg, &id, slot, buf, h);
}

struct host_list {
	struct lkm_host *v;
	size_t n, room;
	uint64_t departures;
};

static int append(struct host_list *l, const struct lkm_host *h, struct err *err)
{
	if (l->n == l->room) {
		size_t room = l->room ? 2 * l->room : 4;
		struct lkm_host *v = mem_realloc(l->v, room * sizeof(*v));

		if (!v)
			return err_set(err, ERR_NOMEM, "list of %zu hosts", room);
		l->v = v;
		l->room = room;
	}
	l->v[l->n++] = *h;
	return 0;
}

static int scan_all(const struct lkm_io *io, const struct lkm_region *rg,
		    const struct lkm_identity *id, uint8_t *buf, uint32_t per_chunk,
		    struct host_list *list, struct err *err)
{
	for (uint32_t first = 0; first < rg->slots; first += per_chunk) {
		uint32_t n = rg->slots - first < per_chunk ? rg->slots - first : per_chunk;
		int r = io->read(io->ctx, region_slot_voff(rg, first), buf, (size_t)n * rg->stride, err);

		if (r) {
			err_wrap(err, "heartbeat region");
			return r;
		}
		for (uint32_t i = 0; i < n; i++) {
			struct lkm_host h;
			const bool listed = lkm_scan_image(io, rg, id, first + i, buf + (size_t)i * rg->stride, &h);

			list->departures += h.hb.gen / 2;
			if (!listed)
				continue;
			r = append(list, &h, err);
			if (r)
				return r;
		}
	}
	return 0;
}

/* Without /proc, as in a bare rescue root, every slot counts as another host's.  Taking a slot still fails there. */
static int identity_for_reading(struct lkm_identity *id, struct err *err)
{
	const int r = lkm_identity_get(id, err);

	if (r != -ENOENT)
		return r;
	*id = (struct lkm_identity){ 0 };
	return 0;
}

int lkm_scan(const struct lkm_io *io, const struct lkm_region *rg, struct lkm_host **hosts,
	     struct err *err)
{
	uint64_t departures;

	return lkm_census(io, rg, hosts, &departures, err);
}

int lkm_census(const struct lkm_io *io, const struct lkm_region *rg, struct lkm_host **hosts, uint64_t *departures,
	       struct err *err)
{
	uint32_t per_chunk = rg->stride < LKM_SCAN_BYTES && rg->stride ? LKM_SCAN_BYTES / rg->stride : 1;
	struct host_list list = { 0 };
	struct lkm_identity id;
	uint8_t *buf;
	int r;

	*hosts = NULL;
	r = lkm_region_check(rg, err);
	if (!r)
		r = identity_for_reading(&id, err);
	if (r)
		return r;
	buf = mem_aligned(4096, (size_t)per_chunk * rg->stride);
	if (!buf)
		return err_set(err, ERR_NOMEM, "heartbeat region");
	r = scan_all(io, rg, &id, buf, per_chunk, &list, err);
	mem_free(buf);
	if (r) {
		mem_free(list.v);
		return r;
	}
	*hosts = list.v;
	*departures = list.departures;
	return (int)list.n;
}

static bool not_in_region(const struct lkm_region *rg, uint64_t hb_addr)
{
	return hb_addr < rg->off || (hb_addr - rg->off) % rg->stride ||
	       (hb_addr - rg->off) / rg->stride >= rg->slots;
}

int lkm_finished(const struct lkm_io *io, const struct lkm_region *rg, uint64_t hb_addr,
		 uint64_t hb_gen, const struct vuuid *owner, struct err *err)
{
	MEM_AUTO uint8_t *buf = NULL;
	int r;

	r = lkm_region_check(rg, err);
	if (r)
		return r;
	if (not_in_region(rg, hb_addr))
		return err_set(err, ERR_CORRUPT, "holder's slot %#llx is outside the heartbeat region",
			       (unsigned long long)hb_addr);
	buf = lkm_sector_alloc(rg);
	if (!buf)
		return err_set(err, ERR_NOMEM, "heartbeat slot");
	r = io->read(io->ctx, hb_addr, buf, region_sector(rg), err);
	return r ? r : lock_judge_holder(buf, hb_addr, hb_gen, owner, err);
}
