/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the operations on datastores share with their reconciler.  A caller holds the entry's unit. */
#ifndef LUNETTE_HOSTD_DATASTORE_MOUNTS_H
#define LUNETTE_HOSTD_DATASTORE_MOUNTS_H

#include "hostd/private.h"

struct hostd_unit *datastore_hold(const struct vm_datastore *entry, struct err *err);
/* The state of an entry, which is offline if the entry has just been removed.  It is valid as long as *@all. */
const struct vm_datastore_state *datastore_look(struct hostd *h, const struct vm_datastore *entry,
						struct vm_datastores **all);
int datastore_mount_as(struct hostd *h, const struct vm_datastore *entry, enum vm_mount_mode mode, struct err *err);
/* Another volume at the entry's mount point stays. */
int datastore_unmount(struct hostd *h, const struct vm_datastore *entry, struct err *err);
/* Only the daemon's own look at a new mount can keep it busy, but that takes a while on a large volume. */
int datastore_unmount_new(struct hostd *h, const struct vm_datastore *entry, struct err *err);
/* From now on, the volume decides whether it is adopted. */
void datastore_note_adoption(struct hostd *h, const struct vm_datastore_state *d);
/* Device names can change, so the volume must be the one that was added. */
int datastore_mount(struct hostd *h, const struct vm_datastore *entry, struct err *err);
int datastore_remove_entry(const struct vm_call *c, const struct vm_datastore *entry, struct err *err);
/* The entry is saved first, with the flag "adding", so that a new daemon completes what the last one began. */
int datastore_complete_addition(struct hostd *h, struct vm_datastore *entry, struct err *err);
/* It was mounted before its adoption. */
bool datastore_awaits_remount(const struct vm_datastore_state *d);

#endif
