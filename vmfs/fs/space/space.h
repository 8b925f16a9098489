/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Keeps the free counts in step with other hosts, at a cost that follows their changes (doc/format/sharing.md).
 * peers.c finds out which counts to doubt.  The thread of space.c reads those again, and tells the others what this
 * host has changed.  No allocation depends on either for its safety.
 */
#ifndef LUNETTE_VMFS_SPACE_H
#define LUNETTE_VMFS_SPACE_H

#include <stdatomic.h>

#include "common/fair_mutex.h"
#include "vmfs/ondisk/fmt_res.h"

/* Up to this many bytes of headers are read on the spot. */
#define SPACE_CHEAP_BYTES (4u << 20)

struct vmfs_fs;

struct space {
	atomic_bool mode_changed; /* to or from single-host mode */
	atomic_bool outdated;	  /* all counts are to be doubted */
	atomic_bool may_have_grown;
	atomic_uint npeers;
	pthread_mutex_t notes_mtx; /* this host's notes can share a 4 KiB sector */

	struct fair_mutex peers_mtx; /* protects: */
	struct space_peer *peer;
	bool peers_known;
	uint64_t volume_token, departures;
	uint64_t polled_ns;
	uint64_t blind_ns; /* when the next recount without a known reason is allowed */

	pthread_t thread;
	bool running;
	atomic_bool stop;
	pthread_mutex_t wake_mtx; /* taken last */
	pthread_cond_t wake;
	bool woken;
};

/* ---- space.c ---- */

void space_init(struct vmfs_fs *fs);
void space_fini(struct vmfs_fs *fs);
/* The thread writes to the journal block, so it must run only while that belongs to this host. */
int space_start(struct vmfs_fs *fs, struct err *err);
void space_stop(struct vmfs_fs *fs);
void space_wake(struct vmfs_fs *fs);
/* The size of the headers that are doubted. */
uint64_t space_doubted_bytes(const struct vmfs_fs *fs);

/* ---- peers.c ---- */

/* Notes the state of the other hosts.  Call it with the volume lock, before anything is counted. */
int space_meet_peers(struct vmfs_fs *fs, struct err *err);
/* Doubts what other hosts have changed, unless that was done within @max_age_ns. */
void space_follow_peers(struct vmfs_fs *fs, uint64_t max_age_ns);
/* No resource of @kind is known to be free.  Returns whether another attempt may find one. */
bool space_seek(struct vmfs_fs *fs, enum vmfs_res_kind kind);

#endif
