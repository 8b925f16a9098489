/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * blockio: block devices behind one contract.
 *
 * A `struct bio_dev` is an open image file, block device, memory area or a filter stacked on another
 * device.  A `struct bio_queue` is one thread's submission queue on a device: requests are embedded
 * in the caller's objects, submitted without allocation or lock, and complete on the thread that
 * polls the queue.  The synchronous calls are loops around the asynchronous ones.
 *
 * Contract (asserted at the boundary in dev.c, tested on every engine and filter):
 *  - an accepted request completes exactly once, by its `done`; a rejected one never does and has no
 *    effect on the device; none moves more bytes than asked;
 *  - offsets and lengths are multiples of info->sector_size, buffers are aligned to info->mem_align,
 *    ranges lie inside [0, size_bytes);
 *  - a read-only device rejects everything that would change it with -EROFS;
 *  - short transfers are completed by the engine (resubmitted) or surface as -EIO/SHORT_IO, never
 *    as success; EIO, ENOSPC, device-gone (-ENODEV) surface as what they are;
 *  - a completed write may still be in a volatile cache until a flush submitted after its completion
 *    has completed, or until it was submitted with BIO_FUA; a flush orders nothing else;
 *  - requests in flight together have no order among each other;
 *  - a buffer given to a request belongs to the kernel until `done` is called.
 *
 * Thread rule: a bio_dev may be used by all threads; a bio_queue by one thread at a time.
 */
#ifndef LUNETTE_BLOCKIO_H
#define LUNETTE_BLOCKIO_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "blockio/budget.h"
#include "common/copy/ranges.h"
#include "common/err.h"
#include "common/hist.h"

struct bio_dev;
struct bio_queue;

enum bio_engine {
	BIO_ENGINE_AUTO,        /* io_uring, or libaio, or sync: the first that works here */
	BIO_ENGINE_URING,
	BIO_ENGINE_AIO,
	BIO_ENGINE_SYNC,
	BIO_ENGINE_MEM,         /* only from bio_mem_open() */
	BIO_ENGINE_ISCSI,       /* only for iscsi:// */
};
const char *bio_engine_to_str(enum bio_engine e);
/* Returns 0 or -EINVAL. */
int bio_engine_parse(const char *text, enum bio_engine *e);

enum bio_open_flags {
	BIO_OPEN_RDWR = 1u << 0,        /* without it the device is read-only */
	BIO_OPEN_BUFFERED = 1u << 1,    /* page cache instead of O_DIRECT (still falls back to
	                                   buffered by itself where O_DIRECT is refused) */
	BIO_OPEN_CREATE = 1u << 2,      /* image file: create if missing, with create_bytes */
	BIO_OPEN_EXCL = 1u << 3,        /* block device: O_EXCL, so that mounted ones are refused */
	BIO_OPEN_VOLATILE_PR = 1u << 4, /* fence also on a target that forgets registrations when it
	                                   restarts (no APTPL) */
	BIO_OPEN_NO_CAW = 1u << 5,      /* no COMPARE AND WRITE, whatever the target says of it */
	BIO_OPEN_WRITE_BACK = 1u << 6,  /* BIO_CACHE_WRITE_BACK, although the LUN supports FUA */
	BIO_OPEN_LATE_WRITES = 1u << 7, /* on LIO, continue when a lost session cannot be ended */
};

struct bio_open_params {
	unsigned flags;
	enum bio_engine engine;
	unsigned sector_size;           /* 0: the device's own; image files: 512.  512 or 4096 */
	uint64_t create_bytes;          /* with BIO_OPEN_CREATE */
	unsigned lifetime_ms;           /* iSCSI: see bio_info; 0: 10000.  At least 100 */
};

/* What makes a compare-write atomic, and among whom.  (A persistent reservation that is taken and given
 * back around a read and a write isn't among them: a unit has one reservation at a time, and that is
 * the one which keeps fenced hosts out.) */
enum bio_atomic {
	BIO_ATOMIC_NONE,                /* it isn't: compare-writes are refused */
	BIO_ATOMIC_FILE_LOCK,           /* among the processes of this machine */
	BIO_ATOMIC_CAW,                 /* among all: the SCSI command COMPARE AND WRITE */
	BIO_ATOMIC_RESERVE6,            /* among all: SCSI-2 reservation around read and write */
};
const char *bio_atomic_to_str(enum bio_atomic a);

/* How completed writes to a SCSI LUN survive the loss of the array's cache (doc/locking.md 2.9).  In all three modes
 * a compare-write is durable on completion, unless it is a heartbeat. */
enum bio_cache {
	BIO_CACHE_UNKNOWN,              /* not a SCSI LUN with a gate */
	BIO_CACHE_NONE,                 /* the LUN has no volatile cache */
	BIO_CACHE_WRITE_THROUGH,        /* every write has FUA */
	BIO_CACHE_WRITE_BACK,           /* this process keeps a copy until the next flush */
};
const char *bio_cache_to_str(enum bio_cache cache);

struct bio_info {
	const char *name;               /* path or description; lives as long as the device */
	uint64_t size_bytes;
	uint32_t sector_size;           /* logical: 512 or 4096 */
	uint32_t physical_sector_size;
	uint32_t mem_align;             /* of buffers, in bytes; power of two, <= 4096 */
	uint32_t optimal_io_bytes;      /* good request size for bulk I/O */
	bool read_only;
	bool is_block_device;
	const char *far;                /* the file, or what is beneath the loop device, is reached by other
	                                   machines as well, or unknown: why file locks don't do; or NULL */
	bool can_discard;               /* BIO_DISCARD does something */
	bool zeroes_cheap;              /* BIO_WRITE_ZEROES writes no data blocks (offload, hole) */
	enum bio_engine engine;         /* in use */
	enum bio_atomic atomic;         /* SCSI: as it claims, until bio_atomic_probe() has tried */
	bool caw_fragile;               /* COMPARE AND WRITE may stop being atomic: see sc_lun_is_caw_fragile() */
	enum bio_cache write_cache;
	bool can_fence;                 /* bio_fence_*() work here */
	unsigned max_lifetime_ms;       /* a command is done, refused or dropped this long after its
	                                   submission (for what a target does that is itself stopped
	                                   see bio_open()); 0: unbounded */
};

/*
 * Open an image file or block device.  @params may be NULL (read-only, automatic engine).
 *
 * Image files keep their size.  Zeroes are written to them as holes: that gives space back, so a
 * later write to the range can meet -ENOSPC.  Compare-write on files and block devices is a lock of
 * the sector (an OFD lock on this path's inode) around read, compare and write: it orders all
 * processes of this machine that use it, and no others.
 *
 * Block devices that speak SCSI (sd disks, their partitions, multipath maps) and have COMPARE AND WRITE
 * use that, by SG_IO, when they are open for writing and without page cache: it orders all hosts.
 * Such a disk is gone (-ENODEV) when the kernel has taken it away, or when it has said for 10 s that there's no such
 * unit; one that the kernel has set offline is a lost path (-ENOLINK): it may come back.
 * Persistent reservations likewise, on all paths of a map.  Others (loop, virtio-blk, NVMe ...) have the
 * lock only; info->atomic and info->can_fence say which it is.
 *
 * iscsi://[USER%PASSWORD@]HOST[:PORT][,HOST[:PORT]...]/TARGET-IQN/LUN is a LUN over this process' own
 * iSCSI session; the hosts are portals of the target, tried in turn.  A lost session is established
 * anew, and requests wait for it or are sent again, until info->max_lifetime_ms after their
 * submission.  Then they fail: -ENOLINK (PATH_LOST), or -ETIMEDOUT (UNKNOWN_OUTCOME) for those that
 * may have changed the device.  A target that says for as
 * long that there is no such unit, or none such target, or that we may not log in, is believed: -ENODEV (GONE).
 * After a failure the target has confirmed that it has aborted what was sent (ABORT TASK,
 * after half of their life without an answer), or the session in which they were sent is closed, and
 * no other request is sent before the target has confirmed its end: by taking the next login there
 * (session reinstatement), and by a LOGICAL UNIT RESET when that is through another portal, or when the unit
 * isn't known to have COMPARE AND WRITE (tgt goes on with what it has begun).  Only a target that stands
 * still as a whole may act on what it holds later than that.
 *
 * "?timeout=SECONDS" after the LUN sets the lifetime to twice that.  Unless @params sets one, the
 * target may take 60 s to answer a flush and 30 s to answer a read; once a reservation key is
 * registered, also 30 s for changes other than compare-writes.  For USER without a password, the
 * secret is read from the file chap.USER: see vmfs(1).
 *
 * On success *dev is owned by the caller, ended by bio_close(). */
int bio_open(const char *path, const struct bio_open_params *params, struct bio_dev **dev,
	     struct err *err);
/* Open @path as @like was opened: flags (but for creating), engine, lifetime. */
int bio_open_like(const struct bio_dev *like, const char *path, struct bio_dev **dev, struct err *err);
/* The other units of the target that @dev is a LUN of (iSCSI), each opened as @dev was.  @take: true: it
 * has taken the device over.  Elsewhere there are none: 0. */
int bio_each_sibling(struct bio_dev *dev, bool (*take)(void *user, struct bio_dev *sibling),
		     void *user, struct err *err);
/* Is it the URL of a device, no path of the filesystem? */
bool bio_is_url(const char *path);
/* The URL without user and password, as info->name has it; -EINVAL: it's none. */
int bio_url_name(const char *url, char *name, size_t size);
/* Remove the CHAP secrets from all URLs in @argv, in place, so that neither the process list nor a
 * message shows them.  The shortened URLs still open in this process and its children.  Call it
 * before any thread starts. */
void bio_hide_secrets(int argc, char **argv);
/* The same for an argument of bio_iscsi_discover(). */
void bio_hide_portal_secret(char *portals);
/* Removes the secret from @url.  Returns it as NAME=VALUE for the environment of a child, or NULL; mem_free() it. */
char *bio_url_take_secret(char *url);
/* @url with its hidden secret put back, for another process.  mem_free() it; NULL: no memory. */
char *bio_url_with_secret(const char *url);
/* A device in memory, zero-filled, with compare-and-write; for tests and ceilings. */
int bio_mem_open(uint64_t size_bytes, unsigned sector_size, struct bio_dev **dev, struct err *err);
/* Another handle on the memory of @mem: another host as far as presence locks go.  Each handle is
 * closed by itself; the memory goes with the last one. */
int bio_mem_share(struct bio_dev *mem, struct bio_dev **dev, struct err *err);
/* Closes and frees; all queues must be closed.  Closes what a filter is stacked on, too.
 * NULL is allowed.  Does not flush. */
void bio_close(struct bio_dev *dev);
const struct bio_info *bio_info(const struct bio_dev *dev);
/* A file or block device that has become longer since it was opened: info->size_bytes follows.  (One
 * that has become shorter fails when it is used there.) */
int bio_refresh(struct bio_dev *dev, struct err *err);

/* Ask an iSCSI portal, "[USER%PASSWORD@]HOST[:PORT]", for its targets (SendTargets), and each of them
 * for its units: @found is called for each unit with one portal that shows it, and then with @lun -1 for each
 * announced portal.
 * Needs no initiator on this host.  -ENOLINK (PATH_LOST): no session. */
typedef void bio_iscsi_found(void *user, const char *iqn, const char *portal, int lun);
int bio_iscsi_discover(const char *portals, bio_iscsi_found *found, void *user, struct err *err);

/* ---- asynchronous requests ---- */

enum bio_op {
	BIO_READ,
	BIO_WRITE,
	BIO_FLUSH,              /* off, len 0 */
	BIO_DISCARD,            /* a hint; the range then reads as anything */
	BIO_WRITE_ZEROES,       /* reads as zeroes afterwards */
	BIO_COMPARE_WRITE,      /* one sector: iov[0] is the new image, `expect` the old one */
	BIO_COPY,               /* by bio_copy(); isn't submitted to queues */
};
#define BIO_OPS 7
const char *bio_op_to_str(enum bio_op op);

enum bio_req_flags {
	BIO_FUA = 1u << 0,      /* write, write-zeroes, compare-write: durable on completion */
};

struct bio_req {
	/* filled by the caller, unchanged until done */
	enum bio_op op;
	unsigned flags;
	uint64_t off;                   /* bytes */
	uint64_t len;                   /* bytes; read and write: the sum of iov */
	const struct iovec *iov;
	int iovcnt;                     /* <= BIO_MAX_IOV */
	const void *expect;             /* BIO_COMPARE_WRITE: sector_size bytes */
	/* Not 0: a write to sectors that other hosts write too.  It is never retained, and fails with -ETIME instead of
	 * being sent or repeated after this clock_boot_ns().  Check that yourself before bio_queue_submit(). */
	uint64_t expires_ns;
	/* @result: 0, or a negative errno; -EILSEQ: compare-write found something else (then
	 * `expect` tells nothing about what; read the sector) */
	void (*done)(struct bio_req *req, int result);
	void *user;
	/* blockio's from submission to completion; the union is the engine's or the filter's */
	uint64_t start_ns;
	struct {
		uint64_t epoch, deadline_ns;
		uint64_t covers;        /* flush: the newest retained write at its submission */
		unsigned flags;         /* the caller's */
		bool held;              /* the engine must not send it */
	} gate;
	union {
		void *p[12];
		uint64_t u[12];
	} priv;
};
#define BIO_MAX_IOV 512

/* @depth: most requests in flight, 1..4096. */
int bio_queue_open(struct bio_dev *dev, unsigned depth, struct bio_queue **q, struct err *err);
/* No request may be in flight. */
void bio_queue_close(struct bio_queue *q);
/* Accept requests for submission.  Returns how many were accepted (a prefix of @reqs; fewer when the
 * queue is full: poll, then go on), or a negative errno if the first was rejected. */
int bio_queue_submit(struct bio_queue *q, struct bio_req *const *reqs, int n);
/* Run completions; waits until at least @min (0: none) have run.  Returns how many, or -errno. */
int bio_queue_poll(struct bio_queue *q, unsigned min);
/* A file descriptor that becomes readable when completions wait; -1: the engine has none. */
int bio_queue_fd(struct bio_queue *q);
#define BIO_WAIT_FDS 2u
/* Run completions; if there are none, wait for one, or until one of the @n descriptors (of something else; -1:
 * none) is readable or in error.  Returns which to look at, bit i for fds[i]; 0: completions have run; -EINTR: a
 * signal; or -errno (-EOPNOTSUPP: the engine has no descriptor).  One thread and the same descriptors, but
 * for -1, for all of a queue's life. */
int bio_queue_wait(struct bio_queue *q, const int *fds, unsigned n);
unsigned bio_queue_inflight(const struct bio_queue *q);

/* ---- synchronous calls: all threads, each returns 0 or a negative errno ----
 * They run on the calling thread, without a queue; length 0 is no request.  Buffers that break
 * mem_align are bounced. */
int bio_pread(struct bio_dev *dev, void *buf, size_t len, uint64_t off, struct err *err);
int bio_preadv(struct bio_dev *dev, const struct iovec *iov, int iovcnt, uint64_t off,
	       struct err *err);
int bio_pwrite(struct bio_dev *dev, const void *buf, size_t len, uint64_t off, unsigned flags,
	       struct err *err);
int bio_pwritev(struct bio_dev *dev, const struct iovec *iov, int iovcnt, uint64_t off,
		unsigned flags, struct err *err);
/* With bio_req.expires_ns.  @buf must meet mem_align. */
int bio_pwrite_expiring(struct bio_dev *dev, const void *buf, size_t len, uint64_t off, unsigned flags,
			uint64_t expires_ns, struct err *err);
int bio_flush(struct bio_dev *dev, struct err *err);
int bio_discard(struct bio_dev *dev, uint64_t off, uint64_t len, struct err *err);
int bio_write_zeroes(struct bio_dev *dev, uint64_t off, uint64_t len, unsigned flags,
		     struct err *err);
/* Have the device copy [from_off, from_off+len) of @from, which may be @dev, to @off: an array does it by itself
 * (EXTENDED COPY), within a unit or between its units; image files get the same blocks where their filesystem can do
 * that.  The ranges don't overlap, and nobody changes the source meanwhile.  What was written to @from before is what
 * is copied; the copy is as durable as a write.  -EOPNOTSUPP (UNSUPPORTED): not here, or not between these two, which
 * is remembered and costs nothing the next time; or it has ended half-way.  Then, and after -ETIMEDOUT
 * (UNKNOWN_OUTCOME), the target has anything in it: read and write. */
int bio_copy(struct bio_dev *dev, uint64_t off, struct bio_dev *from, uint64_t from_off, uint64_t len,
	     struct err *err);
/* Atomic among all hosts that use the same primitive.  0: was equal to @expect and is now @image,
 * durable with BIO_FUA.  -EILSEQ (MISCOMPARE): differed, unchanged; if @found is not NULL it holds
 * what was there (it may be @expect's buffer).  -ETIMEDOUT (UNKNOWN_OUTCOME): either.  All buffers
 * sector_size bytes. */
int bio_compare_write(struct bio_dev *dev, uint64_t off, const void *expect, const void *image,
		      void *found, unsigned flags, struct err *err);

/* ---- hosts that share a LUN ---- */

/* Find out what makes compare-writes on @dev atomic, by one that must match and one that must not, in
 * the sector at @off: a scratch sector, which stays as it is (should the device prove unfit and write
 * it, it's written back).  info->atomic follows, and can_fence: a unit with SCSI-2 reservations
 * has no others.  Without this call the first compare-write does it on its own sector, more gently;
 * so it does where registered hosts keep us from writing now (then info says what the unit claims).
 * -EOPNOTSUPP (UNSUPPORTED): the unit claims COMPARE AND WRITE and does something else; then no
 * compare-write is done, unless it was opened with BIO_OPEN_NO_CAW.  Not for read-only devices. */
int bio_atomic_probe(struct bio_dev *dev, uint64_t off, struct err *err);

/* Fencing by persistent reservations, where info->can_fence.  Registered hosts hold the LUN together
 * (write exclusive, all registrants); others can't write to it any more.
 * Once another host has fenced this one, writes to @dev fail with -EBADE (RESERVATION), over iSCSI
 * everything does.
 * -EOPNOTSUPP: not here. */

/* Register this opening of the device with @key (not 0), in place of an older key of its own, and
 * hold the reservation with the others.  A session that goes through another port of the target is
 * registered there, too, but only as long as nobody has taken the key away.  Kept by the target
 * through its restarts (APTPL), unless BIO_OPEN_VOLATILE_PR says that it needn't. */
int bio_fence_register(struct bio_dev *dev, uint64_t key, struct err *err);
int bio_fence_unregister(struct bio_dev *dev, struct err *err);
/* Throw out @victim_key and abort its commands.  0: it's gone, and nothing of it will be written any
 * more; also when it was gone before.  It may reset the LUN, and wait two minutes for that. */
int bio_fence_kill(struct bio_dev *dev, uint64_t victim_key, struct err *err);
/* The keys registered, one for each path of each host.  Returns how many there are; at most @max are
 * stored. */
int bio_fence_keys(struct bio_dev *dev, uint64_t *keys, int max, struct err *err);
/* 1 if the LUN reports that it can keep registrations through a restart (APTPL), 0 if not, or -errno. */
int bio_fence_has_aptpl(struct bio_dev *dev, struct err *err);
/* Whether @dev was opened with BIO_OPEN_VOLATILE_PR. */
bool bio_fence_may_be_volatile(const struct bio_dev *dev);
/* As bio_info.far, for an open file or directory. */
const char *bio_network_filesystem(int fd);

/*
 * The host of the volume on a SCSI LUN.  After a discontinuity, such as a new session or a unit attention, requests wait
 * until the LUN has been verified (doc/locking.md 2.9).  The owner adds the checks that need the volume, and only with
 * an owner is a lost key registered again.  The functions run on the thread of any request.
 */
struct bio_owner {
	void *ctx;
	uint64_t heartbeat_off;         /* of this host's slot; 0: it is on another device */
	/* Return -ESTALE if the host must stop; other errors are retried.  They read @dev with bio_pread_unverified(). */
	int (*verify_slot)(void *ctx, struct bio_dev *dev, struct err *err);
	int (*verify_locks)(void *ctx, struct bio_dev *dev, struct err *err);
	/* The rest must not wait.  @image: the first 512 bytes of the slot. */
	void (*heartbeat_durable)(void *ctx, const void *image);
	void (*failed)(void *ctx, int result);  /* permanently: -EBADE or -ENODEV */
	/* Bracket repeated writes.  False: the lease has lapsed, and end_write() is not called. */
	bool (*begin_write)(void *ctx);
	void (*end_write)(void *ctx);
};
/* NULL removes the owner, and waits for its running functions.  Returns false if @dev has no gate. */
bool bio_set_owner(struct bio_dev *dev, const struct bio_owner *owner);
/* @buf must be aligned. */
int bio_pread_unverified(struct bio_dev *dev, void *buf, size_t len, uint64_t off, struct err *err);
/* Since when the LUN has failed writes or flushes, by clock_boot_ns(); 0: it accepts them. */
uint64_t bio_failing_since(const struct bio_dev *dev);
/* False if every write and zeroing that this host has completed is known to be durable. */
bool bio_needs_flush(struct bio_dev *dev);

/* A unit of the kernel's initiator, for who sorts out what others have left. */
enum bio_unit_act {
	BIO_UNIT_RESERVE,               /* SCSI-2: for this host alone, until it's released or reset */
	BIO_UNIT_RELEASE,
	BIO_UNIT_RESET,                 /* commands and SCSI-2 reservations of all hosts end */
	BIO_TARGET_RESET, BIO_BUS_RESET,        /* the same on all units of the target, or that the adapter reaches */
};
/* @path: a block device.  -EBADE (RESERVATION): another host has it; -EOPNOTSUPP: it's none that speaks SCSI, or a
 * multipath map, of which a reservation would be only one path's. */
int bio_unit_act(const char *path, enum bio_unit_act what, struct err *err);

/* Who is registered.  Which initiator it is, is told by targets that have READ FULL STATUS; "" elsewhere.
 * *type: of the reservation (SPC), 0: there is none.  Returns and stores as bio_fence_keys(). */
struct bio_registrant {
	uint64_t key;
	bool holds;                     /* the reservation */
	char initiator[224];
	uint16_t target_port;           /* its relative identifier; 0: unknown */
};
int bio_fence_list(struct bio_dev *dev, struct bio_registrant *list, int max, unsigned *type,
		   struct err *err);
/* The key under which this way to the unit is registered, without this opening having done so (*key 0: it
 * isn't, or that can't be told): by an earlier one that did not end it, or by another host that comes as the
 * same initiator.  Registering would take the place of that. */
int bio_fence_mine(struct bio_dev *dev, uint64_t *key, struct err *err);

/* Locks of a host's presence, for files and local block devices: an exclusive OFD lock on one byte,
 * far behind the data (byte 2^62 + @index), held by this device's open file description until
 * bio_presence_unlock() or until the description is gone.
 * 0; -EBUSY: another description holds it; -EOPNOTSUPP: this engine has no such locks. */
int bio_presence_lock(struct bio_dev *dev, unsigned index, struct err *err);
int bio_presence_unlock(struct bio_dev *dev, unsigned index, struct err *err);
/* 1: somebody else holds it, 0: nobody else does; -EOPNOTSUPP. */
int bio_presence_test(struct bio_dev *dev, unsigned index, struct err *err);
/* The way that this host takes to what it shares by file locks, until @dev is closed: locks of a loop device
 * and of the file beneath it don't know of each other.  -EINVAL: another process of this machine has taken
 * another way. */
int bio_presence_claim(struct bio_dev *dev, struct err *err);

/* ---- filters: each takes ownership of @lower, also when it fails ---- */

/* Fault injection. */
struct bio_fault_plan {
	enum bio_op op;                 /* faults hit requests of this kind only... */
	bool any_op;                    /* ...or of all kinds */
	uint64_t off, len;              /* and touching this range; len 0: anywhere */
	uint64_t skip;                  /* matching requests that pass first */
	uint64_t count;                 /* how many then fail; UINT64_MAX: all */
	int error;                      /* negative errno they get; 0: reads are short, the rest
	                                   claims success without having been done */
	uint64_t torn_bytes;            /* writes: this many bytes, in whole sectors, reach the device
	                                   all the same; other requests never do */
};
int bio_fault_open(struct bio_dev *lower, struct bio_dev **dev, struct err *err);
void bio_fault_set(struct bio_dev *dev, const struct bio_fault_plan *plan);    /* NULL: none */
uint64_t bio_fault_hits(const struct bio_dev *dev);

/*
 * Power cuts.  Everything is kept in memory on top of @lower, which must not change meanwhile:
 * what was flushed (or FUA) is the durable image, what came after the last flush is pending, in
 * order.  bio_crash_cut() makes the device as it could look after a power cut: each pending write
 * is kept or lost by @seed's random choice, kept ones are applied in random order, and one may be
 * torn at sector granularity; then everything is durable and the device serves that image.
 * From a cut set by bio_crash_cut_after() on, requests fail with -ENODEV until bio_crash_cut().  The
 * write that meets the cut is on its way when the power goes off: it fails with -EIO, but may be kept or
 * torn as the pending ones.  A discard counts as a write of zeroes; a compare-write is never torn.
 */
int bio_crash_open(struct bio_dev *lower, struct bio_dev **dev, struct err *err);
/* The power goes off after @n more write-like requests (write, zeroes, compare-write, discard);
 * UINT64_MAX: never. */
void bio_crash_cut_after(struct bio_dev *dev, uint64_t n);
bool bio_crash_is_off(const struct bio_dev *dev);
/* @keep_all: apply everything pending (a clean process crash), but not the write that met the cut;
 * otherwise by @seed.  No request may be in flight. */
int bio_crash_cut(struct bio_dev *dev, uint64_t seed, bool keep_all, struct err *err);
/* Write-like requests seen since the device was opened. */
uint64_t bio_crash_writes(const struct bio_dev *dev);

/* Trace: one line per request to @sink, called at completion, from any thread. */
struct bio_trace_event {
	enum bio_op op;
	unsigned flags;
	uint64_t off, len;
	int result;
	uint64_t latency_ns;
};
int bio_trace_open(struct bio_dev *lower,
		   void (*sink)(void *ctx, const struct bio_trace_event *ev), void *ctx,
		   struct bio_dev **dev, struct err *err);

/* A writable copy-on-write view of @lower, which stays the caller's and is never written.  Changes
 * are kept in an unlinked file in $TMPDIR. */
struct bio_overlay_params {
	/* While this points to true, a sector that fails with -EIO reads as zeroes.  May be NULL. */
	const bool *zero_unreadable;
};
int bio_overlay_open(struct bio_dev *lower, const struct bio_overlay_params *params,
		     struct bio_dev **dev, struct err *err);
/* Visit the written ranges in ascending order, at most 64 sectors at a time, until @visit fails. */
int bio_overlay_each(struct bio_dev *dev, int (*visit)(void *user, uint64_t off, size_t len),
		     void *user);

/* A read-only view of a disk that may have bad sectors; @lower stays the caller's.  A read fails with -EIO, or with -ENODEV
 * if the whole disk has stopped answering.  A sector that failed by itself is not read again, nor is one that the ddrescue
 * @mapfile (may be NULL) does not list as copied. */
int bio_failing_open(struct bio_dev *lower, const char *mapfile, struct bio_dev **dev, struct err *err);
/* ranges_find() among those sectors. */
bool bio_failing_find(struct bio_dev *dev, uint64_t off, uint64_t end, struct ranges_item *first);
/* Adds the sectors of @device that a ddrescue map file does not list as copied. */
int bio_mapfile_read(const char *path, const struct bio_info *device, struct ranges *bad, struct err *err);

/* ---- counters since a device was opened, for reports ---- */

struct bio_op_stats {
	uint64_t ops;                   /* done; also compare-writes that found something else */
	uint64_t bytes;                 /* read, written, zeroed, discarded */
	uint64_t errors;                /* failed: not in ops, bytes and latencies */
	struct hist_sum latency;        /* from submission to completion */
};
/* The way to a unit that is reached by a session of this process (iSCSI); elsewhere zero. */
struct bio_path_stats {
	bool has_path;
	bool up;                        /* there is a session just now */
	uint64_t logins;                /* sessions that were established */
	uint64_t losses;                /* and lost */
	uint64_t resent;                /* commands sent once more */
	uint64_t overdue;               /* commands without an answer for half of their life */
	uint64_t aborted;               /* of these: ended by ABORT TASK; others by the session's end */
	uint64_t unit_resets;           /* LOGICAL UNIT RESETs: another portal had had commands of ours */
	uint64_t attentions;            /* unit attentions met */
	uint64_t conflicts;             /* reservation conflicts met */
	/* These two are also counted for the kernel's initiator. */
	uint64_t discontinuities;       /* events after which the LUN was verified */
	uint64_t rewritten;             /* unflushed writes that were repeated after them */
};
struct bio_stats {
	uint64_t reads, writes, flushes, discards, zeroes, compare_writes, errors;
	uint64_t miscompares;           /* of compare_writes */
	uint64_t bytes_read, bytes_written, bytes_zeroed;
	struct bio_op_stats op[BIO_OPS];        /* by enum bio_op */
	struct bio_path_stats path;
};
/* From any thread; what is under way meanwhile is counted in part. */
void bio_stats(const struct bio_dev *dev, struct bio_stats *st);

/* ---- whole disks ---- */

struct bio_partition {
	unsigned number;                /* 1-based */
	uint64_t off, len;              /* bytes */
	bool gpt;
	char type[40];                  /* GPT: GUID in upper case; MBR: "0xfb" */
};
/* A view of [off, off+len) of @lower as a device of its own. Takes ownership of @lower. */
int bio_slice_open(struct bio_dev *lower, uint64_t off, uint64_t len, struct bio_dev **dev,
		   struct err *err);
/* Read a GPT or MBR partition table.  Returns the number found (0: no table), at most @max are
 * stored; or -errno.  Every field read is checked against the device.  A GPT made for sectors of 512
 * or 4096 bytes is read whatever sectors this device has. */
int bio_partitions(struct bio_dev *dev, struct bio_partition *parts, int max, struct err *err);
/* The same for a disk that ends before its partitions do (a LUN that was made smaller, an incomplete
 * image): ranges are checked against each other only, and reach beyond the device as the table
 * says.  A GPT's backup isn't looked for. */
int bio_partitions_cut(struct bio_dev *dev, struct bio_partition *parts, int max, struct err *err);
/* The same from either copy of a GPT, whatever the first sector holds.  0: no valid copy. */
int bio_gpt_salvage(struct bio_dev *dev, struct bio_partition *parts, int max);
/* Write a GPT as ESX does (format/lvm.md 1): one entry of type @type_guid from LBA 2048 to
 * disk sectors - 2048.  @disk_guid, @part_guid: 16 raw bytes each, NULL: random. */
int bio_gpt_create(struct bio_dev *dev, const char *type_guid, const uint8_t *disk_guid,
		   const uint8_t *part_guid, struct err *err);
/* Restore a GPT that has a partition of @type_guid at byte @off: from the backup copy if that lists
 * it, otherwise as a new table with this one partition of @len bytes. */
int bio_gpt_restore(struct bio_dev *dev, const char *type_guid, uint64_t off, uint64_t len,
		    struct err *err);
/* Make the GPT or primary MBR partition that begins at byte @off as long as ESX would on a disk of this size (at
 * least as long as it is), and move the second copy of a GPT to the disk's end.  Nothing to do: 0.  What lies behind
 * the partition must be free (-EBUSY).  An MBR with one partition becomes a GPT with @type_guid if the disk is too
 * large for it.  A cut in between leaves a valid table; called again it goes on. */
int bio_partition_grow(struct bio_dev *dev, uint64_t off, const char *type_guid, struct err *err);
/* Whether the disk has a GPT with one partition, which filled the disk when that table was written. */
bool bio_gpt_was_filled(struct bio_dev *dev);
/* Make the GPT or primary MBR partition at byte @off at least @len bytes long.  -EBUSY: another one is in the way. */
int bio_partition_extend(struct bio_dev *dev, uint64_t off, uint64_t len, struct err *err);

/* ---- other contents; what cannot be read matches nothing ---- */

/* qemu-img's name of the image format whose first @len bytes are @head.  NULL: raw or unknown. */
const char *bio_image_format(const void *head, size_t len);
/* -EOPNOTSUPP, with the remedy: @dev starts like an image format, an archive or an encrypted volume.
 * @at_offset: the user has located the disk inside it, which is enough for an archive. */
int bio_check_raw(struct bio_dev *dev, bool at_offset, struct err *err);
/* The same for formats that only append a footer, where a GPT would go. */
int bio_check_no_footer(struct bio_dev *dev, struct err *err);
struct bio_superblock {
	const char *what;               /* static: "an XFS file system" */
	uint64_t magic_off;             /* on the device */
	uint32_t magic_len;
	bool dated;                     /* its time is known */
	bool holds_devices;             /* a volume manager or RAID member */
};
/* Does a file system other than VMFS start at byte @off?  One that is dated before Unix time @since_s is ignored. */
bool bio_find_superblock(struct bio_dev *dev, uint64_t off, uint64_t since_s, struct bio_superblock *found);

/* ---- who a device is ---- */

struct bio_identity {
	uint64_t file_dev, file_ino;    /* of an image file; of a block device: 0 and its number */
	bool is_lun;                    /* sysfs knows it: what follows is set as far as it says so */
	char name[64], disk[64];        /* the kernel's: "sda1", "sda" */
	unsigned partition;             /* its number; 0: the whole disk */
	uint64_t start;                 /* where a partition of the kernel begins on the disk, bytes */
	char vendor[33], model[65], revision[17], serial[256];
	char wwid[160];                 /* "naa.6001405...", "t10....", "eui...." */
	uint8_t naa[16];
	unsigned naa_bytes;             /* 0: it has none; 8 or 16 */
	unsigned lun;                   /* the SCSI LUN number */
	bool is_ata;                    /* on a SATA or IDE controller */
	bool is_nvme;
	unsigned nvme_namespace;        /* 0: unknown */
	bool has_eui;
	uint8_t eui[8];                 /* of an NVMe namespace */
};
/* What the device says of itself; vmfs/ondisk/disk_id.h compares that.  A multipath map has the identity of its paths.
 * @root: of the tree that holds sys/ (NULL or "": the machine's); in another one, files named as devices
 * count as such.  A device that nothing is known of is no error. */
int bio_identity(const char *path, const char *root, struct bio_identity *id, struct err *err);
/* The same for an open device.  *@id is all zero if nothing is known. */
void bio_identify(struct bio_dev *dev, const char *root, struct bio_identity *id);
/* Is the block device @name, such as "dm-3", a map that kpartx has made of a partition? */
bool bio_is_partition_map(const char *root, const char *name);
/* Are these two names for the same bytes, on one path to them? */
bool bio_same_place(const struct bio_identity *a, uint64_t a_off, const struct bio_identity *b,
		    uint64_t b_off);

#endif
