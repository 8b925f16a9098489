/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A served disk: its queues with their rings, and the workers that do the rest on its snap_disk. */
#ifndef LUNETTE_MOUNT_VDISK_FILE_PRIV_H
#define LUNETTE_MOUNT_VDISK_FILE_PRIV_H

#include "blockio/blockio.h"
#include "mount/vdisk/backlog.h"
#include "mount/vdisk/streams.h"
#include "mount/vdisk/vdisk_chain.h"
#include "mount/vdisk/workers.h"

#define FILE_WORKERS 32
#define FILE_PARTS 6                    /* places that one request may touch, to go by the ring */
#define FILE_GENS 1024u                 /* power of two */
#define FILE_RUNS_MAX 65536u            /* that a queue remembers; 24 bytes each */
#define FILE_PLACES_MAX 262144u
#define FILE_DEVS 32u                   /* of a volume; a place has bits for them */

struct file_disk;
struct file_queue;
struct work;

/* One request, while it is here. */
struct work {
	struct vdisk_req *r;
	struct file_queue *fq;
	int left, result;               /* parts on the ring; of all of them */
	bool alone;                     /* it has had its chance to join a batch */
	unsigned fenced;                /* how often it failed for want of a lease that holds */
	uint64_t expires_ns;            /* of a write to a multi-writer disk, see multi_writer.h; else 0 */
	struct work *next;              /* to do, waiting, or done */
	struct bio_ticket ticket;       /* of all its parts on the ring */
	bool awaits_ticket;
	struct bio_req bio[FILE_PARTS];
	uint8_t dev[FILE_PARTS];        /* of each of them */
	struct iovec iov[VIRTQ_SEGS_MAX + FILE_PARTS];
};

/* Where `n` blocks were found to be, as one piece, when their generation was `gen`. */
struct place {
	uint64_t block;
	uint64_t off;                   /* on the device; multiple of 512, low bits: enum place_flags, device */
	uint32_t gen, n;
};
enum place_flags { PLACE_KNOWN = 1u, PLACE_HOLE = 2u, PLACE_WRITE = 4u };
#define PLACE_DEV_SHIFT 3
#define PLACE_BITS 511u

/* The writes that wait for the next batch. */
struct first_writes {
	struct backlog backlog;
	unsigned n, expected;
	uint64_t linger_until_ns;
	pthread_cond_t complete;        /* n has reached `expected` */
	bool running;                   /* a worker is in first_writes_run() */
	bool look_ahead;                /* a stream may need an allocation */
};

struct file_disk {
	struct vdisk d;
	struct snap_disk *disk;
	void *owner;                    /* gets closed(), if that is set */
	void (*closed)(void *owner);
	struct vmfs_fs *fs;             /* NULL: no volume, and no lease */
	struct vmfs_inode *inode;       /* of vdisk_file_open(); NULL */
	struct vmfs_inode *multi_writer;        /* the file of such a disk; NULL */
	bool pins;                      /* others may move blocks: each is pinned until its I/O is done */
	struct vdisk_file_params p;
	struct io_flow flow;
	struct bio_dev *dev[FILE_DEVS]; /* the volume's, when the disk was opened */
	unsigned ndevs;
	uint32_t mem_align, sector;     /* that all of them take */
	uint32_t file_block;            /* places are looked up and remembered by blocks of this size */
	unsigned block_shift;
	unsigned gen_shift;             /* bytes that have a generation together: one block or more */
	unsigned request_blocks;        /* of a request for the ring, at most */
	/* Blocks are about to move: stay off the ring. */
	_Atomic int moving;
	/* Of blocks by number, modulo: grows after a change of where the block is. */
	_Atomic uint32_t gen[FILE_GENS];
	struct streams streams;
	_Atomic bool cancel;            /* a queue or the disk is closing, so no worker may wait for the lease */
	pthread_mutex_t mtx;            /* protects what follows */
	pthread_cond_t work, quiet;     /* for workers; a queue has nothing on its ring any more */
	struct file_queue *queues;
	struct backlog backlog;
	struct first_writes first;
	struct work *waiting;           /* until retry_ns */
	uint64_t retry_ns;
	unsigned nwaiting;
	uint64_t no_space_until_ns;     /* covers the retry of a request that waits for space */
	char why[128];
	bool stop;
	int nworkers;                   /* of the shared pool that work for this disk */
	bool has_timer;                 /* one of them only waits for retry_ns */
};

/* A queue's ring to one of the devices. */
struct file_ring {
	struct bio_queue *bq;
	struct bio_req **batch;
	int nbatch;
};

struct file_queue {
	struct file_disk *f;
	struct file_queue *next;        /* protected by f->mtx */
	struct backlog_lane lane;       /* in f->backlog */
	struct backlog_lane first_lane; /* in f->first.backlog */
	struct file_ring ring[FILE_DEVS];
	unsigned nrings;                /* as many as devices, or none: all goes by workers */
	int fd;                         /* readable when a ring has something; -1 */
	struct place *run, *place;      /* of parts; of single blocks, NULL if parts are that */
	uint64_t nruns, nplaces;        /* powers of two */
	_Atomic unsigned on_ring;       /* parts; written by the queue's thread only */
	struct work *_Atomic done;      /* by workers, or with the answer for their ticket */
	_Atomic int at_workers;         /* not yet let go by them */
	_Atomic bool abandoned;         /* nothing is to wait any more */
};

static inline struct file_disk *disk_of(struct vdisk *d)
{
	return (struct file_disk *)d;
}

static inline enum vmfs_lease file_lease(const struct file_disk *f)
{
	return f->fs ? vmfs_lease(f->fs) : VMFS_LEASE_OK;
}

/* Generations of [off, off+len): *n from *first on, modulo FILE_GENS. */
static inline void file_gens(const struct file_disk *f, uint64_t off, uint64_t len, uint64_t *first, uint64_t *n)
{
	*first = off >> f->gen_shift;
	*n = len ? ((off + len - 1) >> f->gen_shift) - *first + 1 : 0;
	if (*n > FILE_GENS)
		*n = FILE_GENS;
}

/* ---- vdisk_file.c ---- */
extern const struct vdisk_ops file_ops;
/* A disk without anything behind it; devices are those of f->fs. */
void file_init(struct file_disk *f, struct vmfs_fs *fs, uint32_t block);
void file_fini(struct file_disk *f);
/* The number of a device; -1: it has come later. */
int file_dev_number(const struct file_disk *f, const struct bio_dev *dev);

/* ---- vdisk_file_ring.c ---- */
/* False: it isn't for the ring, and nothing of it has begun. */
bool file_try_ring(struct file_queue *fq, struct work *w);
/* Continues a request whose ticket has been answered with w->result. */
void file_use_ticket(struct file_queue *fq, struct work *w);
/* Bytes [from, from+len) of the request's buffers, as pieces at @out.  Returns how many. */
int file_cut(const struct vdisk_req *r, uint64_t from, uint64_t len, struct iovec *out);
void file_send_batch(struct file_queue *fq, struct file_ring *g);
/* From now on nothing goes by a ring, and nothing is there any more; counted. */
void file_move_begin(struct file_disk *f);
void file_move_end(struct file_disk *f);

/* ---- vdisk_file_place.c ---- */
/* What a queue remembers, for the disk's size now.  -ENOMEM. */
int file_places_alloc(struct file_queue *fq);
void file_places_free(struct file_queue *fq);
/* Where @block, and what follows it, up to @n of them, is, as one piece: *off with its flags, which mayn't be what
 * a write needs (PLACE_HOLE).  Returns how many, at least 1; -EAGAIN: a worker has to see.  Hot. */
int file_find(struct file_queue *fq, uint64_t block, uint64_t n, bool write, uint64_t *off);
/* Where [off, off+len) lies has changed. */
void file_moved(struct file_disk *f, uint64_t off, uint64_t len);

/* ---- vdisk_chain.c ---- */
/* Where @block, and what follows it, up to @n blocks of the same generation, is on the device, as one piece:
 * *off, with its flags.  On a queue's thread; never waits.  Returns how many; 0: that one, now, but not
 * later; -EAGAIN: file_execute(). */
int file_ask(struct file_disk *f, uint64_t block, unsigned n, bool write, uint64_t *off);
/* The next three run in a worker.  @buf: WORKER_BUFFER_BYTES. */
int file_execute(struct file_disk *f, struct work *w, uint8_t *buf, struct err *err);
bool file_wants_batch(struct file_disk *f, const struct vdisk_req *r);
/* @buf has the @bytes of all writes.  Returns how many are stored, and puts them first. */
unsigned file_execute_batch(struct file_disk *f, struct work **w, unsigned n, uint8_t *buf, size_t bytes);
void file_close(struct vdisk *d);

/* ---- first_writes.c; mtx is held, and released during I/O ---- */
void first_writes_add(struct file_disk *f, struct work *w);
bool first_writes_are_due(const struct file_disk *f);
void first_writes_run(struct file_disk *f, uint8_t *buf);

/* ---- vdisk_file_threads.c ---- */
void file_workers_stop(struct file_disk *f);
void file_to_worker(struct file_queue *fq, struct work *w);
/* Has a worker allocate ahead of a stream. */
void file_look_ahead(struct file_disk *f);
/* Workers have finished these requests. */
void file_hand_back(struct work **w, unsigned n);
/* mtx held */
void file_add_work(struct file_disk *f, struct work *w);
/* Those of this queue that wait don't any longer: -ECANCELED. */
void file_abandon(struct file_queue *fq);

#endif
