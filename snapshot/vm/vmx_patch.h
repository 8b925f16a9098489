/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Changes one setting of a .vmx in place, on a datastore that has no space for a second copy of the file. */
#ifndef LUNETTE_SNAPSHOT_VMX_PATCH_H
#define LUNETTE_SNAPSHOT_VMX_PATCH_H

#include "snapshot/store/store.h"

/* Gives @path the settings of @text, atomically and durably.  -ENOSPC, without changing @err, unless the two differ in
 * exactly one value. */
int snap_vmx_patch(struct snap_store *s, const char *path, const char *text, struct err *err);

#endif
