/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * mount: the volume's process, and the way to it.
 *
 * mnt_run() serves an open volume through FUSE and a control socket.  The verbs are what the tools
 * do with a volume; they are implemented once, over vmfs.h, and run either in the volume's process
 * (asked over the control socket) or in the tool's own, when the volume isn't mounted on this host.
 * mnt_target hides which of both it is.
 */
#ifndef LUNETTE_MOUNT_H
#define LUNETTE_MOUNT_H

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/err.h"
#include "common/progress.h"
#include "common/uuid.h"
#include "mount/client/client.h"
#include "mount/client/ctl_link.h"
#include "mount/client/view.h"
#include "vmfs/lvm/discover.h"
#include "vmfs/vmfs.h"

/* ---- serving a mount ---- */

struct mnt_params {
	const char *mountpoint;
	const char *fsname;             /* shown as the device of the mount */
	const char *kernel_options;     /* "nosuid,noatime"; NULL: none */
	const char *control_dir;        /* of the control socket; NULL: no socket */
	const char *metrics;            /* an absolute path: where metrics go; NULL: nowhere.  A
	                                   directory: UUID.prom in it, X.prom: that file, replaced
	                                   every few seconds; else a socket there that answers HTTP */
	bool allow_other;
	bool no_default_permissions;
	bool writeback_cache;           /* small writes wait in the page cache: faster, but "no
	                                   space" is only seen by fsync and close */
	bool stale_mmap;                /* allow shared mappings of files that other hosts may change */
	bool qemu_locks;                /* on-disk locks follow QEMU's image locks; needs a shared mount */
	uint32_t handover_wait_s;       /* with it: how long a writer waits for another host's file */
	bool yield_locks;               /* with it: an idle file that QEMU has not locked goes to the next writer */
	bool rdm;                       /* reading an RDM reads its LUN */
	const char *sysroot;            /* where LUNs are looked for; NULL: this machine */
	bool debug;                     /* libfuse's trace of requests on stderr */
	bool set_uid, set_gid;          /* show uid, gid as the owner of everything */
	uint32_t uid, gid;
	uint32_t umask;                 /* permission bits not shown */
	unsigned max_threads;           /* 0: 32 */
	unsigned readahead_kb;          /* the kernel's, per file; 0: 256 */
	/* Called once, from the calling thread, when the mount is usable. */
	void (*ready)(void *ctx);
	/* Called from the same thread when the mount begins to end, which may wait for the device.  May be NULL. */
	void (*ending)(struct vmfs_fs *fs);
	void *ctx;
};
/* Mount and serve until it is unmounted or SIGTERM, SIGINT or SIGHUP arrives (they are blocked in
 * the calling thread and stay so).  Returns 0 after a regular end.  The caller then closes @fs; no
 * inode is referenced any more. */
int mnt_run(struct vmfs_fs *fs, const struct mnt_params *params, struct err *err);

/* Before a socket is made at @path: one that is left over from a process that is gone is removed; one that somebody listens
 * at, or anything else, is not (-EBUSY, -EEXIST). */
int mnt_socket_make_way(const char *path, struct err *err);
/* Give a file of this machine the owner and permissions of another one. */
int mnt_same_mode(const char *from, const char *to, struct err *err);

/* ---- verbs ---- */

/*
 * Run one verb on an open volume.  @args: a JSON object, hostile until checked.  @fd: the file that
 * cat, get and put copy to or from; -1: none.  *result: a new reference to a JSON object.
 * @changed, which may be NULL, is told of each name that was added or removed.
 */
struct exports;
struct mnt;
struct verb_env {
	struct vmfs_fs *fs;
	const struct progress *progress;
	void (*changed)(void *ctx, uint32_t dir_id, const char *name);
	void *ctx;
	const char *root;               /* where LUNs are looked for: vmfs/lvm/discover.h */
	struct exports *exports;        /* of the process that serves it; NULL: this isn't one */
	struct mnt *mnt;                /* likewise */
	const struct verb_caller *caller;       /* of a process that serves; NULL: there is none to talk to */
	const char *const *control_dirs;        /* if it isn't one: where those of other volumes are found; NULL: nowhere */
};
/*
 * ready(): the caller is told of a progress that is called VERB_READY, and when it has taken that, it answers by any message
 * (ctl_call()); waits for a moment; 1: it has; -ENOTCONN: it has closed its side, or is gone.
 * waits(): true: the caller has been told of VERB_HELD, and neither has it closed its side since nor is it gone.  Waits for that,
 * for a moment.
 * @told: not for the first time.  ending(): this process.
 */
#define VERB_READY "ready"
#define VERB_HELD "held"
struct verb_caller {
	int (*ready)(void *ctx, bool told);
	bool (*waits)(void *ctx, bool told);
	bool (*ending)(void *ctx);
	void *ctx;
	struct vmfs_handover *handover; /* ends with the connection */
};
int verb_run(struct verb_env *env, const char *verb, const json_t *args, int fd, json_t **result,
	     struct err *err);

/* ---- a volume, wherever it is served ---- */

struct mnt_target;
struct mnt_target_params {
	const struct vmfs_source *source;       /* vmfs/lvm/discover.h */
	bool write;                     /* verbs that change it will be run */
	const char *const *control_dirs;        /* where sockets may be; NULL-terminated */
};
/* Find the volume's process, or open the devices.  Read-only without a heartbeat unless @write.  A mount
 * point in place of a device: its process, without a look at the devices. */
int mnt_target_open(const struct mnt_target_params *params, struct mnt_target **t,
		    struct err *err);
bool mnt_target_is_mounted(const struct mnt_target *t);
/* Where, put into @text; "": nowhere. */
const char *mnt_target_mountpoint(const struct mnt_target *t, char *text, size_t size);
/* As verb_run(). */
int mnt_target_call(struct mnt_target *t, const char *verb, const json_t *args, int fd,
		    const struct progress *progress, json_t **result, struct err *err);
/* Frees @t in any case; an error says that changes could not be written. */
int mnt_target_close(struct mnt_target *t, struct err *err);

/* Open all devices of @src as it says; they are closed again if one fails. */
int mnt_devs_open(const struct vmfs_source *src, bool write, struct bio_dev **devs,
		  struct err *err);
/* For a tool that changes something and ends: beside the hosts that use the volume, if they share it. */
/* Opens the volume with VMFS_OPEN_ADOPT if it needs that (*@changed), and closes it. */
int mnt_adopt(const struct vmfs_source *src, const char *const *control_dirs, bool *changed, struct err *err);
#define MNT_OPEN_BRIEFLY (VMFS_OPEN_RDWR | VMFS_OPEN_SHARED | VMFS_OPEN_OR_ALONE | VMFS_OPEN_UNMAP)
/* Open a volume; while its last process on this host is still ending, wait for that. */
int mnt_volume_open(const struct vmfs_source *source, const struct vmfs_open_params *params,
		    const char *const *control_dirs, struct vmfs_fs **fs, struct err *err);

/* -EPERM: the block device holds a VMFS volume, or is on a disk of one of the @n @sources. */
int mnt_check_destination(const char *device, struct vmfs_fs *const *sources, size_t n, struct err *err);
/* If @fs is a rescue view, adds "volume", "actions", and the "losses" that may affect the file or tree at @path. */
int mnt_rescue_report(struct vmfs_fs *fs, const char *path, json_t *out, struct err *err);
struct fsck_report;
/* That "volume". */
json_t *mnt_rescue_volume(const struct fsck_report *report);
/* True: volumes are mounted at @path, which is @name in full (PATH_MAX bytes).  Never waits for the mount. */
bool mnt_point_name(const char *path, char *name);

/* ---- copying a volume's content to another volume ---- */

struct mnt_convert_params {
	const char *const *paths;       /* of the source: files and trees; npaths 0: everything */
	int npaths;
	bool resume;                    /* keep what an earlier run has copied whole */
	bool thin;                      /* blocks of zeroes become holes */
	const struct progress *progress;
	/* Told of each object that can't be copied; may be NULL. */
	void (*skipped)(void *ctx, const char *path, const char *why);
	void *ctx;
};
struct mnt_convert_result {
	uint64_t dirs, files, symlinks; /* copied, or compared */
	uint64_t kept;                  /* files that were there from an earlier run */
	uint64_t skipped;
	uint64_t data_bytes;            /* written, or compared */
};
/* Copy @src to @dst, which is open read-write: names, contents (holes as holes, preallocated blocks
 * as blocks), permissions, owners, times.  A file appears under its name when it is whole.  Before
 * anything is written: -ENOSPC if it can't fit, -EEXIST if something else is in the way.  Durable
 * on return.  System files belong to a volume and aren't copied; RDM files are skipped. */
int mnt_convert(struct vmfs_fs *src, struct vmfs_fs *dst, const struct mnt_convert_params *params,
		struct mnt_convert_result *res, struct err *err);
/* Compare what mnt_convert() with the same parameters copies, byte by byte; -EUCLEAN: a difference,
 * the message names it. */
int mnt_convert_verify(struct vmfs_fs *src, struct vmfs_fs *dst,
		       const struct mnt_convert_params *params, struct mnt_convert_result *res,
		       struct err *err);

/* ---- the control socket, client side ---- */

struct ctl_client;
/* -ENOENT: no process serves the volume with this UUID; -EBUSY: it is there, but does not answer.  @nth counts processes that serve copies of
 * one volume, 0 to CTL_MAX_COPIES - 1. */
#define CTL_MAX_COPIES 8
int ctl_connect(const char *dir, const struct vuuid *fs_uuid, unsigned nth, struct ctl_client **c,
		struct err *err);
/* By the socket's path, as ctl_path() says it: the same process again, or its successor. */
int ctl_connect_path(const char *path, struct ctl_client **c, struct err *err);
const char *ctl_path(const struct ctl_client *c);
int ctl_call(struct ctl_client *c, const char *verb, const json_t *args, int fd,
	     const struct progress *progress, json_t **result, struct err *err);
const json_t *ctl_greeting(const struct ctl_client *c);  /* the "lunette" object */
void ctl_close(struct ctl_client *c);
/* The process whose socket is in @dir and whose greeting, or mountpoint, is the one.  -ENOENT. */
int ctl_search(const char *dir, bool (*is_it)(void *ctx, const json_t *greeting), void *ctx, struct ctl_client **c);
int ctl_find(const char *dir, bool (*is_it)(void *ctx, const char *mountpoint), void *ctx,
	     struct ctl_client **c);
/* That of the volume that @path, which exists and is real (realpath()), lies on.  -ENOENT. */
int mnt_find(const char *path, const char *const *control_dirs, struct ctl_client **c);
/* What a real path is on the volume; NULL: it doesn't lie on it. */
const char *mnt_below(const struct ctl_client *c, const char *path);
/* Ask the daemon which host has the file at @path open for writing or locked exclusively: see
 * vmfs_file_holder().  Another host's lock may be reported for a moment after its last use.
 * 0: *holder is filled; -ENODATA: no host, or no such file; 1: @path is not on a datastore whose
 * daemon is reachable in @control_dirs; or another -errno. */
int mnt_file_holder(const char *path, const char *const *control_dirs, struct vmfs_holder *holder,
		    struct err *err);
/* vmfs_file_readers() for a real path on a mounted volume.  It reports no hosts if it cannot tell. */
struct vmfs_readers mnt_file_readers(const char *path, const char *const *control_dirs);
/* A descriptor of the process, readable when it has ended; the caller's.  -1. */
int ctl_pidfd(const struct ctl_client *c);

/* ---- virtual disks among the files of this machine ---- */

struct snap_store;
/* As snap_store_host(); raw device mappings on volumes that are mounted here are made, and read and written
 * through, with the help of those volumes' processes.  @control_dirs lives as long. */
int mnt_store_host(const char *const *control_dirs, struct snap_store **s, struct err *err);
/* snap_vmfs_check_fencing() for the mapping file at @path, which may be in use.  -ENOENT: this host lacks the LUN. */
int mnt_rdm_check_fencing(const char *const *control_dirs, const char *path, struct err *err);
/* As snap_store_volumes(); links on other volumes, as linked clones' parents, are read if those are mounted here. */
int mnt_store_volumes(struct vmfs_fs *const *fs, size_t n, const char *root, const char *const *control_dirs,
		      struct snap_store **s, struct err *err);

/* ---- a file of a mounted volume as a machine's disk ---- */

struct mnt_disk;
struct mnt_disk_params {
	const char *path;               /* a descriptor or a flat file, on this host */
	const char *vmx;                /* who names it: vmfs export --vmx; NULL: what lies beside it */
	/* What @path is now, that of a disk may change; mem_free() it.  NULL: it never does. */
	char *(*path_now)(void *ctx);
	void *ctx;
	bool read_only;
	unsigned queues;
	const char *const *control_dirs;
	/* Asked before the disk is exported by a restarted daemon; false: not yet.  May be NULL. */
	bool (*may_reconnect)(void *ctx);
	/* The daemon has died with the only safe copy of unflushed writes, so the disk stays disconnected.  May be NULL. */
	void (*writes_in_doubt)(void *ctx);
	/* From mnt_disk_describe() on the host that has the disk open; NULL: none has.  The disk is not opened before
	 * mnt_disk_resume().  Until mnt_disk_suspend(), a placeholder of its size answers a starting QEMU. */
	const json_t *incoming;
	uint32_t sector_bytes;          /* that the guest already has; 0: the disk's own */
	unsigned shares;                /* of the I/O budget; 0: normal */
	bool resumes;                   /* the guest continues from saved memory: no new content ID until it writes */
	bool emulated;                  /* its requests pass through QEMU's block layer */
	/* Other VMs write to it too.  No second daemon ever gets its requests: writes_in_doubt() is called instead.  If it is
	 * @incoming, it is opened at once, and stays so until mnt_disk_resume(). */
	bool multi_writer;
};
/* Have the process of the volume that @path lies on export it over vhost-user, and should that process
 * end and another one serve the volume, that one.  1: it doesn't lie on a volume that is mounted here. */
int mnt_disk_attach(const struct mnt_disk_params *params, struct mnt_disk **d, struct err *err);
/* A connected socket at which the machine finds it, whichever process serves it; stays the disk's, and is closed on exec(). */
int mnt_disk_fd(const struct mnt_disk *d);
/* The same for QEMU's libblkio driver. */
int mnt_disk_fd_for_blkio(struct mnt_disk *d);
/* Changes mnt_disk_params.shares, also for a daemon that serves the disk later. */
int mnt_disk_set_shares(struct mnt_disk *d, unsigned shares, struct err *err);
/* Adds "size", "block" and "read_only" to @out. */
int mnt_disk_describe(const struct mnt_disk *d, json_t *out, struct err *err);
/* Where the disk is served now.  Unlike the disk, it can be used while another thread detaches that. */
struct mnt_disk_address { char control[128], socket[256]; };
void mnt_disk_locate(const struct mnt_disk *d, struct mnt_disk_address *address);
/* Has the daemon verify all metadata of the disk.  -EUCLEAN: it is damaged.  -EOPNOTSUPP: the daemon is too old. */
int mnt_disk_verify(const struct mnt_disk_address *address, struct err *err);
/* The sector size that the guest sees; 0 if the daemon is too old to tell. */
uint32_t mnt_disk_sector_bytes(const struct mnt_disk *d);
/* End the export but keep the VM's connection: requests wait. */
void mnt_disk_suspend(struct mnt_disk *d);
/* Export it again, wherever it is now, for the VM @vmx.  After a failure this is retried in the background. */
int mnt_disk_resume(struct mnt_disk *d, const char *vmx, struct err *err);
/* End that.  Frees it.  NULL is allowed. */
void mnt_disk_detach(struct mnt_disk *d);

/* ---- a disk that is served over vhost-user, for a program that has no guest ---- */

/* What a guest's driver does.  Calls wait as long as the server does, and may come from many threads at once. */
#define VHOST_DRIVER_DEPTH 16u          /* requests at the server at a time: as many as QEMU sends over NBD */
struct vhost_driver;
/* @sock: connected to the server, and taken over, also on failure. */
int vhost_driver_open(int sock, struct vhost_driver **d, struct err *err);
void vhost_driver_close(struct vhost_driver *d);

uint64_t vhost_driver_bytes(const struct vhost_driver *d);
uint32_t vhost_driver_block(const struct vhost_driver *d);     /* bytes; what all offsets and lengths are multiples of */
bool vhost_driver_is_read_only(const struct vhost_driver *d);

/* 0; -EIO, -EOPNOTSUPP: as the disk says; -EPIPE: the server makes no sense, and isn't asked again.  What has been written is durable
 * after vhost_driver_flush(). */
int vhost_driver_read(struct vhost_driver *d, void *buf, uint64_t len, uint64_t off);
int vhost_driver_write(struct vhost_driver *d, const void *buf, uint64_t len, uint64_t off);
int vhost_driver_flush(struct vhost_driver *d);
/* @unmap: its space may be given back. */
int vhost_driver_zero(struct vhost_driver *d, uint64_t len, uint64_t off, bool unmap);
int vhost_driver_discard(struct vhost_driver *d, uint64_t len, uint64_t off);

/* Serves the disk to one NBD client until that disconnects or @sock is shut down.  No other call may use @d meanwhile.
 * The thread must block SIGPIPE. */
void vhost_driver_serve_nbd(struct vhost_driver *d, int sock);

/* Unmount and wait until the volume's process has ended, so that the volume is free. */
int mnt_unmount(const char *mountpoint, bool lazy, const char *const *control_dirs,
		struct err *err);

/* In the control directory: a link to the host daemon's state directory. */
#define MNT_STATE_LINK "state"

#endif
