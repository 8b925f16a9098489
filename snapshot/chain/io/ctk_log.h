/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The marks of a large disk are coarse.  Its change log says which 32 KiB within them have changed: one record for each
 * change ID, in a ring after the marks.  The log only narrows the marks, so losing any part of it is safe.
 *
 * A change that has the number N in the marks is pending, or in a record whose number is at least N, or N is not above
 * the floor.  All functions accept NULL, the log of a small disk.
 */
#ifndef LUNETTE_SNAPSHOT_CTK_LOG_H
#define LUNETTE_SNAPSHOT_CTK_LOG_H

#include "snapshot/store/store.h"

struct ctk_log;

/* The log at @off in @file.  Without memory, there is none. */
struct ctk_log *ctk_log_create(struct snap_file *file, uint64_t off, uint64_t sectors);
void ctk_log_free(struct ctk_log *log);
/* Reads the directory of records.  If it does not have @crc, the log knows no change up to the number @highest. */
void ctk_log_load(struct ctk_log *log, uint32_t crc, uint32_t highest);
/* Adds pending changes, in sectors.  Returns whether any was new. */
bool ctk_log_mark(struct ctk_log *log, uint64_t sector, uint64_t end);
bool ctk_log_is_marked(const struct ctk_log *log, uint64_t sector, uint64_t end);
/* Writes the pending changes with the number @seq, without a flush.  Returns the CRC for ctk_log_load(). */
uint32_t ctk_log_save(struct ctk_log *log, uint32_t seq);
/* May @sector have changed after @since?  Lowers *@end to where the answer may differ. */
bool ctk_log_changed(struct ctk_log *log, uint32_t since, uint64_t sector, uint64_t *end);

#endif
