/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the parts of the formatter share. */
#ifndef LUNETTE_VMFS_FORMAT_PRIV_H
#define LUNETTE_VMFS_FORMAT_PRIV_H

#include "vmfs/ondisk/fmt_fs.h"
#include "vmfs/mkfs/format.h"

/* What differs between versions: format_plan5.c, format_plan6.c; directories in format_dir*.c. */
struct format_recipe {
	uint32_t lvm_major;
	uint32_t lvm_align;             /* of the LVM's structures, bytes */
	uint64_t entry_bytes;           /* that one PE-table entry describes at most */
	uint64_t entry_gap;             /* unused bytes between two entries */
	uint64_t region_entries;        /* that a region's tables hold; more need extended regions */
	bool counts_units;              /* 256 MiB units are counted beside PE-table entries */
	uint32_t max_sector;            /* largest sector that fits the structures */
	uint64_t min_small_bytes;
	/* The constants (vmfs.md 3) that format_desc() leaves.  @sector: the devices'. */
	void (*fill_desc)(struct vmfs_desc *d, uint32_t sector);
	/* Names, kinds, counts, lengths of plan->file (vmfs.md 11.2); blocks is known. */
	void (*plan_files)(struct vmfs_format_plan *plan);
	/* After the files are placed: what ESXi's first mount adds.  NULL: nothing. */
	void (*extend)(struct vmfs_format_plan *plan);
	/* The directory's first round_up(length, 4096) bytes, zero before. */
	void (*fill_root)(const struct vmfs_format_plan *plan, uint8_t *buf);
	void (*fill_sdd)(const struct vmfs_format_plan *plan, uint8_t *buf);
	const char *const *assumptions;
};
extern const struct format_recipe format_recipe5, format_recipe6;
const struct format_recipe *format_recipe(unsigned version);    /* NULL: none */

struct format_ctx {
	struct bio_dev *const *dev;     /* plan->extents of them */
	const struct vmfs_format_params *params;
	const struct format_recipe *recipe;
	struct vmfs_format_result res;
	const struct vmfs_format_plan *plan;    /* &res.plan */
	uint64_t serial;                /* of the next lock */
	uint8_t *buf;                   /* FORMAT_BUF_BYTES, aligned */
	uint64_t done_bytes, total_bytes;       /* progress */
};
#define FORMAT_BUF_BYTES ((size_t)4 << 20)

/* ---- format_io.c ---- */

/* At an offset of extent @ext's partition; counts. */
int format_write(struct format_ctx *c, unsigned ext, const void *buf, size_t len, uint64_t off,
		 struct err *err);
int format_zero(struct format_ctx *c, unsigned ext, uint64_t off, uint64_t len, struct err *err);
/* By volume offset and by offset in a metadata file. */
int format_write_voff(struct format_ctx *c, const void *buf, size_t len, uint64_t voff,
		      struct err *err);
int format_write_file(struct format_ctx *c, const struct vmfs_format_file *f, const uint8_t *buf,
		      uint64_t len, uint64_t foff, struct err *err);
int format_flush(struct format_ctx *c, struct err *err);        /* all devices */
/* Old volumes are none from here on, whatever happens. */
int format_invalidate(struct format_ctx *c, struct err *err);
int format_zero_metadata(struct format_ctx *c, struct err *err);
/* Volume offset of a file offset, and how many bytes follow in the same run. */
uint64_t format_file_voff(const struct vmfs_format_plan *plan, const struct vmfs_format_file *f,
			  uint64_t foff, uint64_t *run);

/* ---- format_lvm.c ---- */

/* Everything of the LVM but the device metadata, on all devices; then that, on one. */
int format_lvm_tables(struct format_ctx *c, struct err *err);
int format_lvm_device(struct format_ctx *c, unsigned ext, struct err *err);
uint64_t format_lvm_bytes(const struct format_recipe *r, const struct vmfs_format_plan *plan);
/* Partition offset of @off in extent @ext's part of the volume, and how much follows. */
uint64_t format_lvm_map(const struct format_recipe *r, const struct vmfs_format_extent *ext,
			uint64_t off, uint64_t *run);

/* ---- format_res.c ---- */

/* Resource files and the FDs of all files; serials as ESX counts them (vmfs.md 11.3). */
int format_files(struct format_ctx *c, struct err *err);
uint64_t format_files_bytes(const struct vmfs_format_plan *plan);

/* ---- format_plan.c ---- */

void format_plan_plain(struct vmfs_format_file *f, const char *name, unsigned slot, uint64_t length,
		       uint64_t blocks);
/* A resource file with header @h, of which cg_bytes and what is derived are filled in here. */
void format_plan_resource(const struct vmfs_geom *g, struct vmfs_format_file *f, const char *name,
			  unsigned slot, enum vmfs_res_kind kind, const struct vmfs_res_hdr *h);
/* The descriptor without ids, times and label. */
void format_desc(const struct format_recipe *r, const struct vmfs_format_plan *plan, struct vmfs_desc *d);
void format_finish_hdr(const struct vmfs_geom *g, struct vmfs_res_hdr *h);

/* ---- format_dir5.c, format_dir6.c ---- */

void format_root5(const struct vmfs_format_plan *plan, uint8_t *buf);
void format_sdd5(const struct vmfs_format_plan *plan, uint8_t *buf);
void format_root6(const struct vmfs_format_plan *plan, uint8_t *buf);
void format_sdd6(const struct vmfs_format_plan *plan, uint8_t *buf);

#endif
