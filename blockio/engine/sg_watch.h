/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Finds the discontinuities that the kernel hides.  It logs in again, changes paths and repeats a command after a unit
 * attention, all without an error.  But sysfs shows each path's count of failed commands, and the TCP port of an iSCSI
 * connection.  Reading them costs no SCSI command.  All functions are thread safe.
 */
#ifndef LUNETTE_BLOCKIO_SG_WATCH_H
#define LUNETTE_BLOCKIO_SG_WATCH_H

#include "blockio/engine/sg.h"

struct sg_watch;

/* Returns NULL if there is no memory. */
struct sg_watch *sg_watch_open(struct bio_dev *dev, const struct sg_place *place);
void sg_watch_close(struct sg_watch *w);
/* Closes the device's gate if a path has changed.  Without @exact, frequent calls do nothing. */
void sg_watch_poll(struct sg_watch *w, bool exact);
/* Bracket an SG_IO command.  Its caller sees the status, so a failure is not a hidden event. */
void sg_watch_begin_command(struct sg_watch *w);
void sg_watch_end_command(struct sg_watch *w, bool failed);
/* Returns each path that has changed once, and then 0. */
dev_t sg_watch_next_changed(struct sg_watch *w);
/* A standby path fails every check of multipathd, which means nothing until another path changes. */
void sg_watch_set_standby(struct sg_watch *w, dev_t path, bool standby);

#endif
