/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Disks that read from a backup until they are moved; see doc/format/disks.md. */
#ifndef LUNETTE_SNAPSHOT_INSTANT_H
#define LUNETTE_SNAPSHOT_INSTANT_H

#include "snapshot/backup/contents/contents.h"

/* Creates a read-only disk at @path for the entry @disk of @manifest. */
int instant_create_disk(const struct repo *repo, const json_t *manifest, const json_t *disk,
			const struct snap_backup_restore_params *p, const char *path, struct err *err);
/* Keeps the backups in @dir for as long as the file @link exists, or @staged, which will be renamed to it.
 * The caller has them open for reading. */
int instant_pin(struct snap_store *s, const char *dir, const char *link, const char *staged, struct err *err);
/* -EBUSY: a pin keeps the backups.  Removes the pins whose links are gone. */
int instant_check_pins(const struct repo *repo, struct err *err);

#endif
