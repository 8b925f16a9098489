/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Codec of the heartbeat slot extension (doc/format/heartbeat-extension.md). */
#ifndef LUNETTE_LOCKMGR_FMT_EXT_H
#define LUNETTE_LOCKMGR_FMT_EXT_H

#include "lockmgr/lockmgr.h"

#define HB_EXT_MAGIC 0x4C4E5448u /* "HTNL" on disk */
#define HB_EXT_VERSION 1u

struct hb_ext_disk {
	le32 magic;		/* 0x00 HB_EXT_MAGIC */
	le16 version;		/* 0x04 HB_EXT_VERSION */
	le16 bytes;		/* 0x06 128 */
	le32 crc;		/* 0x08 CRC-32C of the 128 bytes, this field zero */
	le32 mode;		/* 0x0C enum lkm_fence_mode */
	le64 gen;		/* 0x10 generation of the slot that it belongs to */
	le32 beat_ms;		/* 0x18 B */
	le32 submit_ms;		/* 0x1C F */
	le32 watchdog_ms;	/* 0x20 T */
	le32 io_ms;		/* 0x24 D */
	le32 lease_ms;		/* 0x28 L */
	le32 pid;		/* 0x2C */
	le64 pid_start;		/* 0x30 */
	le64 pid_ns;		/* 0x38 */
	le64 pr_key;		/* 0x40 */
	le64 features;		/* 0x48 */
	uint8_t boot_id[16];	/* 0x50 */
	uint8_t machine_id[16]; /* 0x60 */
	le64 sector;		/* 0x70 that it's about to change */
	le32 slot;		/* 0x78 likewise, of a host: index + 1 */
	le32 knows;		/* 0x7C */
};
static_assert(offsetof(struct hb_ext_disk, gen) == 0x10, "ext gen");
static_assert(offsetof(struct hb_ext_disk, pid_start) == 0x30, "ext pid_start");
static_assert(offsetof(struct hb_ext_disk, boot_id) == 0x50, "ext boot_id");
static_assert(sizeof(struct hb_ext_disk) == 128, "ext size");

/* True if @buf (128 bytes) carries our magic. */
bool hb_ext_is_ours(const void *buf);
/* 1: decoded; 0: none, or of another generation than @gen; -errno: ours and damaged.  @addr: of the
 * slot, for messages. */
int hb_ext_decode(const void *buf, uint64_t addr, uint64_t gen, struct hb_ext *ext, struct err *err);
void hb_ext_encode(const struct hb_ext *ext, uint64_t gen, void *buf);
/* Change what may change while the slot is in use. */
void hb_ext_say(void *buf, const uint64_t says[HB_REGISTERS], uint32_t knows);

#endif
