/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Reads a write log of release 0.2.0: a file in the control directory with writes that its daemon had acknowledged but
 * not committed.  doc/format/write-log.md has the format and its rules.
 *
 * The process that has a log open holds a lock on it.  Threads need a mutex of their own.
 */
#ifndef LUNETTE_MOUNT_WRITE_LOG_H
#define LUNETTE_MOUNT_WRITE_LOG_H

#include <limits.h>

#include "common/process_id.h"
#include "snapshot/snapshot.h"
#include "vmfs/vmfs.h"

#define WLOG_HALVES 2u
#define WLOG_HALF_WRITES 1024u
#define WLOG_HALF_BYTES (16u << 20)

struct wlog_subject {
	char volume[40];	      /* UUID */
	struct vmfs_hold_record file; /* the extent that takes the writes */
	struct proc_id client;
	char socket[112];
	char disk[PATH_MAX]; /* on the volume */
};

struct wlog;

/* Opens a log that its daemon has left.  -EBUSY: it is in use.  -ENOENT: there is none. */
int wlog_open(const char *path, struct wlog **log, struct err *err);
/* Removes the log unless it has writes, or has lost those of a client that is still alive.  NULL is allowed. */
void wlog_close(struct wlog *log);
/* Changes to the result are stored. */
struct wlog_subject *wlog_subject(struct wlog *log);

bool wlog_is_empty(const struct wlog *log);
/* Returns the number of writes.  Their data stays valid until wlog_clear(). */
unsigned wlog_pieces(const struct wlog *log, unsigned half, struct snap_piece pieces[WLOG_HALF_WRITES]);
void wlog_clear(struct wlog *log, unsigned half);
/* Gives up the writes.  The log remains as a note that its client must not continue. */
void wlog_mark_lost(struct wlog *log);

/* Calls @found with the path of each log of @volume in @dir. */
void wlog_each(const char *dir, const char *volume, void (*found)(void *ctx, const char *path), void *ctx);
/* The symbolic link that leads from a disk's socket to its log. */
const char *wlog_link_path(char path[PATH_MAX], const char *socket);

enum wlog_state {
	WLOG_NONE,
	WLOG_PRESENT, /* it may have writes */
	WLOG_LOST,
};
/* Of the disk at @socket, for any process.  *@client (may be NULL) is set for WLOG_LOST. */
enum wlog_state wlog_state_at(const char *socket, pid_t *client);

#endif
