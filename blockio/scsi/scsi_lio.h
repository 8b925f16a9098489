/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Ends the iSCSI sessions of a fenced host on the Linux target (format/sharing.md). */
#ifndef LUNETTE_BLOCKIO_SCSI_LIO_H
#define LUNETTE_BLOCKIO_SCSI_LIO_H

#include "blockio/scsi/scsi_lun.h"

/* Remembers the ports that have registered @victim, because preempting it removes them.  The caller holds lun->mtx. */
int sc_lio_note_sessions(struct sc_lun *lun, uint64_t victim, struct err *err);
/* Waits for the commands of those ports, and fails if it cannot.  With @preempted, a success forgets the ports. */
int sc_lio_end_sessions(struct sc_lun *lun, bool preempted, struct err *err);
/* Returns the number of portal groups through which this host has registered, or a negative errno. */
int sc_lio_own_groups(struct sc_lun *lun, struct err *err);

#endif
