/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tells the other hosts of a VMFS-5 volume that the LUN is full (doc/format/journal.md 2.1). */
#ifndef LUNETTE_VMFS_FULL_NOTE_H
#define LUNETTE_VMFS_FULL_NOTE_H

#include "vmfs/fs/fs_priv.h"

/* Sets or clears this host's note.  It needs no new space, and ends with the mount. */
int full_note_write(struct vmfs_fs *fs, bool full, struct err *err);
/* Has any host set its note?  1, 0, -errno */
int full_note_find(struct vmfs_fs *fs, struct err *err);

#endif
