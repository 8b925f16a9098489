/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * snapshot: virtual disks.  Descriptors and extents of every kind that ESX and QEMU write, chains of
 * them, snapshots, clones, changed blocks.  Disks lie in a store: a directory, or a VMFS volume without a
 * mount.
 *
 * Offsets and lengths of contents are bytes, multiples of 512.  Errors: 0 or a negative errno, words in
 * @err, which may be NULL.  -EUCLEAN: what is on disk makes no sense; -EOPNOTSUPP: it does, but it's
 * beyond us.
 */
#ifndef LUNETTE_SNAPSHOT_H
#define LUNETTE_SNAPSHOT_H

#include "snapshot/disks.h"
#include "snapshot/stores.h"
#include "snapshot/vms.h"

#include "snapshot/backups.h"
#include "snapshot/properties.h"

/* ---- OVA: a machine in one file ---- */

/* The machine at @vmx, which is off, in the new file @ova of this machine's: OVF, manifest with SHA-256 sums,
 * streamOptimized disks.  Until it is complete, it is "OVA.part~".  "NAME.ovf": these files, not in one. */
int snap_ova_export(struct snap_store *from, const char *vmx, const char *ova,
		    const struct progress *progress, struct err *err);
/* What to take from a package. */
struct snap_ovf_choice {
	const char *system;             /* ID or name of the VM; NULL: the package must hold only one */
	const char *option;             /* ID of the deployment option; NULL or "": the default */
};
struct snap_ova_params {
	const char *from;               /* an OVA, an OVF with its files beside it, or a directory with such; of this machine */
	const char *temp;               /* a directory for what has to be unpacked, also this machine's */
	struct snap_store *to;
	const char *dir;                /* is made */
	const char *name;               /* of the machine and its files; NULL: as the OVF has it */
	enum snap_format format;        /* of the disks */
	const struct progress *progress;
	bool foreign_disks;             /* also accept VHD, VHDX and VDI images, which qemu-nbd reads */
	struct snap_ovf_choice choice;
};
/* Make a machine of it.  Sums in its manifest must be right.  *vmx: mem_free(), may be NULL.  On failure nothing is
 * left but perhaps the directory. */
int snap_ova_import(const struct snap_ova_params *p, char **vmx, struct err *err);

/* Convert between an OVF descriptor and a configuration, without any I/O, and log a warning for what is left out.  A drive's
 * keys NODE.ovf.file, .ovf.fileBytes and .ovf.bytes have its file in the package, that file's size, and the capacity.
 * dict_free(*config) in any case; mem_free(*text). */
int snap_ovf_read(const char *text, const struct snap_ovf_choice *choice, struct dict **config, struct err *err);
int snap_ovf_write(const struct dict *config, char **text, struct err *err);
/* Reads only the descriptor of a package, and returns its OVF properties and the keys ethernetN.networkName.
 * dict_free(*config). */
int snap_ova_properties(const char *from, const struct snap_ovf_choice *choice, struct dict **config, struct err *err);

/* The configurations that these two read also list the package's deployment options.  They own the texts. */
struct snap_ovf_option {
	const char *id, *label, *description;
	bool is_default;
};
bool snap_ovf_option_at(const struct dict *config, size_t index, struct snap_ovf_option *option);

/* ---- seSparse files without a store ---- */

struct snap_span {
	uint64_t off, end;
};
typedef int snap_reader(void *ctx, void *buf, size_t len, uint64_t off, struct err *err);
/* A seSparse file has room for the tables and the back map of a full disk.  Finds the unused parts of both, in the order of
 * the file, which a copy can leave as zeroes.  They are empty if the file is not understood. */
int snap_sesparse_gaps(snap_reader *read, void *ctx, uint64_t file_bytes, struct snap_span gaps[2], struct err *err);

/* ---- streamOptimized disks without a file ---- */

typedef int snap_stream_sink(void *ctx, const void *buf, size_t len, uint64_t off, struct err *err);
/* Gives @sink the image of @d in order.  @name is its file name; @adapter may be NULL. */
int snap_stream_pack(struct snap_disk *d, const char *name, const char *adapter, snap_stream_sink *sink, void *ctx,
		     const struct progress *progress, struct err *err);
struct snap_stream_params {
	/* Returns the number of bytes, 0 at the end of the image, or a negative errno. */
	ssize_t (*read)(void *ctx, void *buf, size_t len, struct err *err);
	int (*begin)(void *ctx, uint64_t disk_bytes, struct err *err);
	snap_stream_sink *write;        /* gets the parts of the disk that are not zeroes */
	void *ctx;
};
/* Reads an untrusted image in order.  -EUCLEAN: it is damaged or incomplete. */
int snap_stream_unpack(const struct snap_stream_params *p, struct err *err);

#endif
