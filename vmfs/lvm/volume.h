/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The logical volume: LVM extents of one or more devices as one linear space (lvm.md 2.4). */
#ifndef LUNETTE_VMFS_VOLUME_H
#define LUNETTE_VMFS_VOLUME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "blockio/blockio.h"
#include "common/err.h"
#include "lockmgr/lockmgr.h"
#include "vmfs/ondisk/fmt_lvm.h"
#include "vmfs/ondisk/geom.h"

struct vmfs_volume;
struct vmfs_desc;

/* ---- extents: where a volume lies ---- */

/* Which part of a device.  All zero: the device itself if a volume begins there, else its VMFS
 * partitions, else its VMFS-L partitions. */
struct vmfs_place {
	bool at_offset;
	uint64_t offset;                /* with at_offset: bytes from the device's beginning */
	unsigned partition;             /* this partition, whatever its type; 0: any */
};

/* Another file system or partition over an extent. */
struct vmfs_foreign {
	struct bio_superblock sb;       /* `what` is NULL if there is none; a mere partition has no magic */
	uint64_t off, end;              /* the bytes of the device that it may have overwritten */
	bool newer_volume;              /* it is, or includes, a VMFS volume */
	bool shares_sectors;            /* with a VMFS volume that is newer, or that has the partition; even without `what` */
	uint64_t volume_off;            /* where that one starts */
};

/* An extent of a volume. */
struct vmfs_member {
	struct bio_dev *dev;            /* the whole disk */
	uint64_t off, len;              /* its part of the disk, bytes; never beyond the disk's end */
	unsigned partition;             /* its number in the partition table; 0: none */
	bool direct;                    /* without an LVM: the file system begins at @off */
	struct lvm_dev lvm;             /* zero with @direct */
	struct lvm_vol vol;             /* with @direct: as if of a volume of one extent */
	struct vmfs_foreign foreign;    /* set by vmfs_survey_member() */
};

#define VMFS_MAX_PARTITIONS 128
#define VMFS_PARTITION_GUID "AA31E02A-400F-11DB-9590-000C2911D1B8"
bool vmfs_partition_is_vmfs(const struct bio_partition *p, bool vmfs_l);
/* Find where volumes begin on @dev: dev, off, len, partition and direct of up to @max members are
 * set.  Returns how many there are (never 0: -EUCLEAN, BAD_MAGIC), or -errno. */
int vmfs_member_find(struct bio_dev *dev, const struct vmfs_place *place, struct vmfs_member *list,
		     int max, struct err *err);
/* Look in a surviving GPT and at the usual offsets for a volume that the partition table does not lead to.
 * @remains: a filesystem descriptor without an LVM header counts too.  1: *m is filled as by
 * vmfs_member_find(); 0: there is none; or -errno. */
int vmfs_member_find_lost(struct bio_dev *dev, bool remains, struct vmfs_member *m, struct err *err);
/* Fill the rest of what vmfs_member_find() found; also after an error it says what was there. */
int vmfs_member_read(struct vmfs_member *m, struct err *err);
/* Partitions of the VMFS type without a valid LVM header. */
struct vmfs_suspects { unsigned n, partition[16]; };
bool vmfs_foreign_overlaps(const struct vmfs_foreign *f, uint64_t off, uint64_t len);
/* Bytes that the LVM counts on but the device does not have (a LUN or partition that was made
 * smaller, an image that is not complete). */
uint64_t vmfs_member_missing(const struct vmfs_member *m);
/* The name that the head extent's SD table has for the volume's device @index; "" if none. */
void vmfs_member_sd_name(const struct vmfs_member *head, uint32_t index, char *name, size_t size);

/* ---- volumes ---- */

enum vmfs_volume_flags {
	VMFS_VOLUME_PARTIAL = 1u << 0,  /* extents other than the head may be missing: read-only, and
	                                   what lies on them reads as -EIO */
};

/* Open the volume on @devs: the first VMFS volume of each (disks with several: refused).  Takes
 * ownership of the devices on success only.  An extent that is longer than its device: the volume is
 * read-only, and what lies behind the end reads as -EIO. */
int vmfs_volume_open(struct bio_dev *const *devs, int ndevs, struct vmfs_volume **vol,
		     struct err *err);
/* The same on extents that were found and read, in any order. */
int vmfs_volume_open_members(const struct vmfs_member *members, int n, unsigned flags,
			     struct vmfs_volume **vol, struct err *err);
void vmfs_volume_close(struct vmfs_volume *vol);        /* closes the devices */
/* The devices belong to the caller again: the close that follows leaves them open. */
void vmfs_volume_disown(struct vmfs_volume *vol);

uint64_t vmfs_volume_bytes(const struct vmfs_volume *vol);
uint32_t vmfs_volume_sector(const struct vmfs_volume *vol);
bool vmfs_volume_read_only(const struct vmfs_volume *vol);
/* 0, or the error that says why it can't be written. */
int vmfs_volume_check_writable(const struct vmfs_volume *vol, struct err *err);
/* Refuse writing from now on; the first reason stays. */
void vmfs_volume_set_read_only(struct vmfs_volume *vol, enum err_cause cause, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));
/* Are all extents there, with all their bytes?  Otherwise parts of it can't be read. */
bool vmfs_volume_complete(const struct vmfs_volume *vol);
/* Whether @voff is on an extent that is missing altogether. */
bool vmfs_volume_is_absent(const struct vmfs_volume *vol, uint64_t voff);
/* Without an LVM (lvm.md 1): its one device has neither device metadata nor a volume entry. */
bool vmfs_volume_direct(const struct vmfs_volume *vol);
int vmfs_volume_ndevs(const struct vmfs_volume *vol);
/* Devices in the order of their extents, as they were given to open (whole disks). */
struct bio_dev *vmfs_volume_dev(const struct vmfs_volume *vol, int i);
const struct lvm_dev *vmfs_volume_lvm_dev(const struct vmfs_volume *vol, int i);
const struct lvm_vol *vmfs_volume_lvm_vol(const struct vmfs_volume *vol, int i);
/* Byte offset on the underlying whole device where device i's partition starts. */
uint64_t vmfs_volume_partition_off(const struct vmfs_volume *vol, int i);
const struct vmfs_member *vmfs_volume_member(const struct vmfs_volume *vol, int i);

/* Map a volume range to one device run: *dev (as vmfs_volume_dev()), *off on it, *run (<= len).
 * -EUCLEAN: outside the volume; -EIO: on a missing extent or behind the end of its device. */
int vmfs_volume_map(const struct vmfs_volume *vol, uint64_t voff, uint64_t len,
		    struct bio_dev **dev, uint64_t *off, uint64_t *run, struct err *err);

/* Synchronous I/O by volume offset; any run layout.  Sector-aligned. */
int vmfs_volume_read(struct vmfs_volume *vol, void *buf, size_t len, uint64_t voff,
		     struct err *err);
int vmfs_volume_readv(struct vmfs_volume *vol, const struct iovec *iov, int iovcnt, uint64_t voff,
		      struct err *err);
int vmfs_volume_write(struct vmfs_volume *vol, const void *buf, size_t len, uint64_t voff,
		      unsigned bio_flags, struct err *err);
int vmfs_volume_writev(struct vmfs_volume *vol, const struct iovec *iov, int iovcnt, uint64_t voff,
		       unsigned bio_flags, struct err *err);
int vmfs_volume_zero(struct vmfs_volume *vol, uint64_t voff, uint64_t len, struct err *err);
/* The same for file data and bulk work, which wait for the I/O budget.  A write from NULL writes zeroes. */
int vmfs_volume_read_data(struct vmfs_volume *vol, void *buf, size_t len, uint64_t voff, struct err *err);
int vmfs_volume_write_data(struct vmfs_volume *vol, const void *buf, uint64_t len, uint64_t voff, struct err *err);
/* By the devices themselves: bio_copy().  @from may be @vol. */
int vmfs_volume_copy(struct vmfs_volume *vol, uint64_t voff, const struct vmfs_volume *from, uint64_t from_voff,
		     uint64_t len, struct err *err);
int vmfs_volume_discard(struct vmfs_volume *vol, uint64_t voff, uint64_t len, struct err *err);
int vmfs_volume_flush(struct vmfs_volume *vol, struct err *err);        /* all devices */
/* Is a device refusing writes for lack of space, as a full thin LUN does?  Returns the clock_boot_ns() of the first
 * refusal, or 0.  The condition ends when the last refused write succeeds, or a few seconds after it. */
uint64_t vmfs_volume_full_since(const struct vmfs_volume *vol);
/* Refused writes of the calling thread no longer count for that.  For a thread that writes only hints. */
void vmfs_volume_ignore_refusals(void);
/* From now on whoever writes (compare-writes excepted) asks first, and fails with ERR_FENCED if he may not.  NULL:
 * no longer.  While no other thread uses the volume. */
void vmfs_volume_set_gate(struct vmfs_volume *vol, bool (*may_write)(void *ctx), void *ctx);
/* @patch may change the result of every read; NULL removes it.  While no other thread uses the volume. */
typedef void vmfs_overlay_fn(void *ctx, void *buf, size_t len, uint64_t voff);
void vmfs_volume_set_overlay(struct vmfs_volume *vol, vmfs_overlay_fn *patch, void *ctx);
/* How many threads are between asking and the end of their write.  When the gate is closed and it's 0, nothing is
 * under way, nor will be before the gate is open again. */
unsigned vmfs_volume_writing(const struct vmfs_volume *vol);
int vmfs_volume_compare_write(struct vmfs_volume *vol, uint64_t voff, const void *expect,
			      const void *image, void *found, unsigned bio_flags, struct err *err);
/* The FS descriptor, and what follows from it (NULL: not wanted). */
int vmfs_volume_read_desc(struct vmfs_volume *vol, struct vmfs_desc *desc, struct vmfs_geom *g, struct err *err);
/* Before the first lock of a volume that is open for writing: try what locks on each device are made of
 * (bio_atomic_probe()), and log it.  -EOPNOTSUPP: nothing there does what locks need. */
int vmfs_volume_probe(struct vmfs_volume *vol, struct err *err);
/* The volume as lockmgr sees it, and where its heartbeat slots are; after vmfs_volume_probe(). */
void vmfs_volume_lkm_io(struct vmfs_volume *vol, struct lkm_io *io);
/* The fencing mode that its devices are for (lkm_params.fallback: none but FILE is certain). */
enum lkm_fence_mode vmfs_volume_fence_mode(const struct vmfs_volume *vol);
/* For file locks: nobody of this machine uses the devices another way, whose locks aren't seen (a loop device, the
 * file beneath it); and, @shared, nobody of another machine can. */
int vmfs_volume_claim(struct vmfs_volume *vol, bool shared, struct err *err);
void vmfs_volume_lkm_region(const struct vmfs_volume *vol, const struct vmfs_geom *g,
			    struct lkm_region *rg);

/* ---- array faults (doc/locking.md 2.9) ---- */

/* As bio_owner.verify_locks().  Set it before lkm_join(). */
typedef int vmfs_verify_fn(void *ctx, struct lkm *host, struct bio_dev *dev, struct err *err);
void vmfs_volume_set_verifier(struct vmfs_volume *vol, vmfs_verify_fn *verify_locks_of, void *ctx);
/* bio_failing_since() of any device. */
uint64_t vmfs_volume_failing_since(const struct vmfs_volume *vol);
/* Whether any device is in @mode. */
bool vmfs_volume_has_cache(const struct vmfs_volume *vol, enum bio_cache mode);

#endif
