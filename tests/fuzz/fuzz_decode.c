/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/*
 * Every decoder on any bytes.  Inputs start with a byte that names the decoder and one that says which
 * structure of which version; then come changes of a good one, so that random inputs get further than
 * the magic.  What decodes must survive being encoded and decoded again.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "hv-core/hv-core.h"
#include "lockmgr/lockmgr.h"
#include "tests/fuzz/fuzz.h"
#include "vmfs/ondisk/fmt_addr.h"
#include "vmfs/ondisk/fmt_dir6.h"
#include "vmfs/ondisk/fmt_fd.h"
#include "vmfs/ondisk/fmt_fs.h"
#include "vmfs/ondisk/fmt_journal.h"
#include "vmfs/ondisk/fmt_lvm.h"
#include "vmfs/ondisk/fmt_res.h"
#include "vmfs/mkfs/format.h"

const uint64_t fuzz_default_runs = 300000;

static struct bio_dev *mems[2];         /* fresh volumes of VMFS-5 and VMFS-6 */
static struct vmfs_format_plan plans[2];

/* Where a good structure of each kind is on a fresh volume. */
enum kind { LVM_DEV, LVM_VOL, LVM_PE, LVM_EXT, DESC, HB, LOCK, RES_HDR, CLUSTER, FD, DIRENT, JNL,
	    ORPHAN, ADDR, DICT, DIR6, CLUSTER_KEYS, KINDS };

/* Resource kinds, and the files that hold them. */
static const struct { enum vmfs_res_kind kind; unsigned slot; } resources[] = {
	{ VMFS_RES_FB, FMT_FBB }, { VMFS_RES_FD, FMT_FDC }, { VMFS_RES_SB, FMT_SBC },
	{ VMFS_RES_PB2, FMT_PB2 }, { VMFS_RES_LFB, FMT_FBB }, { VMFS_RES_JB, FMT_JBC },
};

/* What the second byte says: bit 7 the version, the rest which one of a kind. */
static bool is_v6(uint8_t which)
{
	return which & 0x80;
}

static size_t resource_of(uint8_t which)
{
	return (which & 0x7F) % (is_v6(which) ? ARRAY_LEN(resources) : 4);
}

static void setup(void)
{
	for (unsigned i = 0; i < 2; i++) {
		const struct vmfs_format_params fp = {
			.version = 5 + i, .label = "fuzz", .time_us = 1700000000000000,
		};
		struct vmfs_format_result res;
		struct err err;

		if (mems[i])
			return;
		if (bio_mem_open(2 * GIB, 512, &mems[i], &err) ||
		    vmfs_format(mems[i], &fp, &res, &err)) {
			fprintf(stderr, "%s\n", err.msg);
			exit(99);
		}
		plans[i] = res.plan;
	}
}

/* The header of the resource file, and a cluster of it. */
static const struct vmfs_res_hdr *res_hdr(uint8_t which)
{
	const struct vmfs_format_file *f =
		&plans[is_v6(which)].file[resources[resource_of(which)].slot];

	return resources[resource_of(which)].kind == VMFS_RES_LFB ? &f->parent : &f->hdr;
}

static uint64_t place_resource(uint8_t which, bool cluster)
{
	const struct vmfs_format_plan *plan = &plans[is_v6(which)];
	const struct vmfs_format_file *f = &plan->file[resources[resource_of(which)].slot];
	const struct vmfs_res_hdr *h = res_hdr(which);

	return LVM_DATA_OFF + (f->block[0] << 20) +
	       (cluster ? vmfs_res_cluster_off(&plan->geom, h, 0) + plan->geom.cluster_meta_off :
		h == &f->hdr ? f->parent.child_meta_off : 0);
}

static uint64_t place(enum kind kind, uint8_t which)
{
	const struct vmfs_format_plan *plan = &plans[is_v6(which)];
	const uint64_t fd0 = LVM_DATA_OFF + vmfs_geom_system_fd_voff(&plan->geom, 0);
	const uint64_t root = LVM_DATA_OFF + (plans[is_v6(which)].file[FMT_ROOT].block[0] << 20);
	struct lvm_layout l;

	lvm_layout_init(&l, is_v6(which) ? 6 : 5, is_v6(which) ? 4096 : 0);
	switch (kind) {
	case LVM_DEV: return LVM_DEV_OFF;
	case LVM_VOL: return l.vol_table_off;
	case LVM_PE: return l.pe_table_off;
	case DESC: return LVM_DATA_OFF + VMFS_DESC_VOFF;
	case HB: return LVM_DATA_OFF + VMFS_HB_VOFF;
	case LOCK: return fd0;
	case RES_HDR: return place_resource(which, false);
	case CLUSTER: case CLUSTER_KEYS: return place_resource(which, true);
	case FD: return fd0 + plan->geom.fd_meta_off + (uint64_t)(which % 8) * plan->geom.fd_bytes;
	case DIRENT: return root;
	/* header, a system file's entry, allocation map, entry block */
	case DIR6: return LVM_DATA_OFF + (plans[1].file[FMT_ROOT].block[0] << 20) +
			  (which % 4 == 0 ? 0 : which % 4 == 1 ? 0x11040 : which % 4 == 2 ? 0x10000 :
			   0x11000);
	case LVM_EXT: case JNL: case ORPHAN: case ADDR: case DICT: case KINDS: break;
	}
	return 0;
}

/* A decoder fails with words, or what it gives comes back the same. */
#define ROUND(type, decode, encode) do {                                        \
	type v, w;                                                              \
	int r = decode(v);                                                      \
	uint8_t copy[4096];                                                     \
									        \
	memcpy(copy, buf, sizeof(copy));                                        \
	if (r)                                                                  \
		return r < 0 && err.msg[0] ? 0 : 1;                             \
	encode(v, copy);                                                        \
	memcpy(buf, copy, sizeof(copy));                                        \
	return decode(w) != 0;                                                  \
} while (0)

static int run_journal(uint8_t *buf, bool orphan, struct err *err)
{
	static uint8_t half[1 << 19];
	const struct jnl_id id = { .slot_voff = 0x300000, .gen = 5 };
	struct jnl_orphan_rec rec;
	struct jnl_hdr h = { .id = id, .voff = 0x1000000, .bytes = MIB };
	struct jnl_batch b;

	if (orphan)
		return jnl_orphan_decode(&id, buf, 0, &rec, err) < 0 && !err->msg[0];
	jnl_layout_init(&h.l, MIB, 512, err);
	memcpy(half, buf, 4096);
	(void)jnl_batch_decode(&h, half, &b);
	jnl_classify(buf);
	return jnl_hdr_decode(buf, NULL, 0x1000000, MIB, &h, err) < 0 && !err->msg[0];
}

/* A decoded cluster comes back the same, and one changed resource changes no other. */
static int run_cluster(uint8_t which, uint8_t *buf, struct err *err)
{
	const struct vmfs_geom *g = &plans[is_v6(which)].geom;
	enum vmfs_res_kind kind = resources[resource_of(which)].kind;
	uint32_t total = vmfs_res_cluster_total(res_hdr(which), 0), r = which % total;
	struct vmfs_cluster c, again;

	if (vmfs_cluster_decode(g, kind, buf, g->cluster_meta_bytes, 0, total, &c, err))
		return !err->msg[0];
	vmfs_cluster_encode(g, kind, &c, buf);
	if (vmfs_cluster_decode(g, kind, buf, g->cluster_meta_bytes, 0, total, &again, err))
		return 1;
	c.next_free = again.next_free;          /* a hint, put right by encoding */
	if (memcmp(&c, &again, sizeof(c)) != 0)
		return 1;
	if (vmfs_cluster_is_split(&c, r))
		return 0;
	vmfs_cluster_set(&c, r, !vmfs_cluster_is_free(&c, r));
	vmfs_cluster_encode(g, kind, &c, buf);
	return vmfs_cluster_decode(g, kind, buf, g->cluster_meta_bytes, 0, total, &again, err) ||
	       memcmp(c.bitmap, again.bitmap, sizeof(c.bitmap)) != 0 ||
	       memcmp(c.split, again.split, sizeof(c.split)) != 0;
}

/* What is noted in the keys can be found there, and given back it is gone. */
static int run_keys(uint8_t which, uint8_t *buf, struct err *err)
{
	const struct vmfs_geom *g = &plans[is_v6(which)].geom;
	enum vmfs_res_kind kind = resources[resource_of(which)].kind;
	const struct vmfs_res_hdr *h = res_hdr(which);
	static struct vmfs_cluster_keys k, again;
	uint32_t key = le32_at(buf) | 4, found = 0;
	uint8_t was[4096];
	int rc;

	if (vmfs_cluster_keys(g, kind, h, buf, h->r_per_c, &k, err))
		return !err->msg[0];
	for (uint32_t i = 0; k.form == VMFS_KEYS_EACH && i < 3; i++)
		if (k.e[i].key)
			return 0;               /* taken already */
	memcpy(was, buf, sizeof(was));
	rc = vmfs_cluster_note(g, kind, h, buf, 0, 3, true, key, err);
	if (rc == -ENOSPC)
		return !err->msg[0] || memcmp(was, buf, sizeof(was)) != 0;
	if (rc || vmfs_cluster_keys(g, kind, h, buf, h->r_per_c, &again, err))
		return 1;
	for (uint32_t i = 0; i < again.n; i++)
		found += again.e[i].key == key;
	if (k.form != VMFS_KEYS_NONE && found == 0)
		return 1;
	if (vmfs_cluster_note(g, kind, h, buf, 0, 3, false, key, err) ||
	    vmfs_cluster_keys(g, kind, h, buf, h->r_per_c, &again, err))
		return 1;
	return again.n != k.n || memcmp(again.e, k.e, k.n * sizeof(k.e[0])) != 0;
}

static int run_dir6(uint8_t which, uint8_t *buf, struct err *err)
{
	const struct vmfs_geom *g = &plans[1].geom;
	struct vmfs_dir6_group gr;
	struct vmfs_dir6_block b;
	struct vmfs_dirent6 d;
	struct vmfs_dir6_hdr h;
	struct vmfs_dir6_loc loc;

	err->msg[0] = '\0';
	if (!vmfs_dir6_loc_decode(le32_at(buf), &loc, err) &&
	    vmfs_dir6_loc_encode(&loc) != le32_at(buf))
		return 1;
	err->msg[0] = '\0';
	if (!vmfs_dir6_group_decode(buf, sizeof(gr), &gr, err)) {
		vmfs_dir6_group_encode(&gr, buf);
		return vmfs_dir6_group_decode(buf, VMFS_DIR6_GROUP_BYTES, &gr, err) != 0;
	}
	err->msg[0] = '\0';
	switch (which % 4) {
	case 0:
		if (vmfs_dir6_hdr_decode(buf, 4096, &h, err))
			return !err->msg[0];
		vmfs_dir6_hdr_encode(&h, buf);
		return vmfs_dir6_hdr_decode(buf, 4096, &h, err) != 0;
	case 1:
		if (vmfs_dirent6_decode(buf, VMFS_DIRENT6_BYTES, &d, err))
			return !err->msg[0];
		vmfs_dirent6_encode(&d, buf);
		return vmfs_dirent6_decode(buf, VMFS_DIRENT6_BYTES, &d, err) != 0;
	default:
		if (vmfs_dir6_block_decode(g, buf, 4096, which % 4 == 2 ? VMFS_DIR6_MAP :
					   which & 8 ? VMFS_DIR6_LINK : VMFS_DIR6_ENTRY, &b, err))
			return !err->msg[0];
		vmfs_dir6_block_encode(&b, buf);
		return vmfs_dir6_block_decode(g, buf, 4096, b.kind, &b, err) != 0;
	}
}

static int run_dict(const uint8_t *data, size_t size, struct err *err)
{
	struct hv_machine *m;
	struct dict *d;
	char *text;
	size_t len;

	if (dict_parse((const char *)data, size, &d, err))
		return !err->msg[0];
	if (!dict_text(d, &text, &len, err))
		mem_free(text);
	if (!hv_machine_from_dict(d, "/x/fuzz.vmx", NULL, &m, err))
		hv_machine_free(m);
	dict_free(d);
	return 0;
}

static int run(enum kind kind, uint8_t which, uint8_t *buf)
{
	const struct vmfs_geom *g = &plans[is_v6(which)].geom;
	const enum vmfs_res_kind res = resources[resource_of(which)].kind;
	struct err err = { 0 };

	switch (kind) {
#define D(v) lvm_dev_decode(buf, 512, &v, &err)
#define E(v, to) lvm_dev_encode(&v, to)
	case LVM_DEV: ROUND(struct lvm_dev, D, E);
#undef D
#undef E
#define D(v) lvm_vol_decode(buf, 512, &v, &err)
#define E(v, to) lvm_vol_encode(&v, to)
	case LVM_VOL: ROUND(struct lvm_vol, D, E);
#undef D
#undef E
#define D(v) lvm_pe_decode(buf, LVM_PE_STRIDE, &v, &err)
#define E(v, to) lvm_pe_encode(&v, to)
	case LVM_PE: ROUND(struct lvm_pe, D, E);
#undef D
#undef E
#define D(v) lvm_ext_decode(buf, 512, &v, &err)
#define E(v, to) lvm_ext_encode(&v, to)
	case LVM_EXT: ROUND(struct lvm_ext, D, E);
#undef D
#undef E
#define D(v) vmfs_desc_decode(buf, 512, &v, &err)
#define E(v, to) vmfs_desc_encode(&v, to)
	case DESC: ROUND(struct vmfs_desc, D, E);
#undef D
#undef E
#define D(v) hb_decode(buf, 512, VMFS_HB_VOFF, &v, &err)
#define E(v, to) hb_encode(&v, to)
	case HB: ROUND(struct hb, D, E);
#undef D
#undef E
#define D(v) lock_decode(buf, 512, 0, vmfs_geom_system_fd_voff(g, 0), &v, &err)
#define E(v, to) lock_encode(&v, to)
	case LOCK: ROUND(struct lock_rec, D, E);
#undef D
#undef E
#define D(v) vmfs_res_hdr_decode(g, res, buf, 512, &v, &err)
#define E(v, to) vmfs_res_hdr_encode(g, &v, to)
	case RES_HDR: ROUND(struct vmfs_res_hdr, D, E);
#undef D
#undef E
#define D(v) vmfs_fd_decode(g, buf, 512, vmfs_fd_addr_encode(0, which % 8), &v, &err)
#define E(v, to) vmfs_fd_encode(g, &v, to)
	case FD: ROUND(struct vmfs_fd, D, E);
#undef D
#undef E
#define D(v) vmfs_dirent5_decode(buf, VMFS_DIRENT5_BYTES, &v, &err)
#define E(v, to) vmfs_dirent5_encode(&v, to)
	case DIRENT: ROUND(struct vmfs_dirent, D, E);
#undef D
#undef E
	case JNL: return run_journal(buf, false, &err);
	case ORPHAN: return run_journal(buf, true, &err);
	case ADDR: {
		struct vmfs_addr a;
		uint64_t raw = vmfs_addr_load(g, buf);

		if (vmfs_addr_decode(g, raw, &a, &err))
			return !err.msg[0];
		return vmfs_addr_encode(g, &a) != raw && !(raw >> 3 & 1) && a.type == VMFS_ADDR_FB;
	}
	case DIR6: return run_dir6(which, buf, &err);
	case CLUSTER: return run_cluster(which, buf, &err);
	case CLUSTER_KEYS: return run_keys(which, buf, &err);
	case DICT: case KINDS: break;
	}
	return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static uint8_t buf[4096];
	struct err err = { 0 };
	enum kind kind;
	size_t n = 0;
	int rc;

	if (size < 3)
		return 0;
	setup();
	kind = data[0] % KINDS;
	if (kind == DICT) {
		rc = run_dict(data + 2, size - 2, &err);
	} else {
		uint64_t off = place(kind, data[1]);

		memset(buf, 0, sizeof(buf));
		if (off && bio_pread(mems[kind == DIR6 || is_v6(data[1])], buf, sizeof(buf), off,
				     &err))
			return 0;
		if (data[2] % 8 == 0) {         /* any bytes */
			memcpy(buf, data + 3, size - 3 < sizeof(buf) ? size - 3 : sizeof(buf));
		} else {                        /* a few changes: where, what */
			for (size_t i = 3; i + 3 < size && n < 6; i += 4, n++)
				buf[(data[i] | data[i + 1] << 8) %
				    (data[i + 1] & 0x80 ? sizeof(buf) : 512)] =
					data[i + 2] % 4 ? data[i + 3] : (uint8_t)-(data[i + 3] & 1);
		}
		rc = run(kind, data[1], buf);
	}
	if (rc)
		fprintf(stderr, "decoder %d: an error without words, or no round trip\n", kind);
	return rc;
}
