/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The daemon's side of mount/client/view.h: the FUSE requests of a registered thread share one view. */
#ifndef LUNETTE_MOUNT_VIEWS_H
#define LUNETTE_MOUNT_VIEWS_H

#include "mount/private.h"

struct mnt_view;

/* The control command "view".  It takes "pid" and "thread", and a socket whose peer ends the view by closing. */
int verb_view(struct verb_env *env, const json_t *args, int fd, json_t *res, struct err *err);
/* Call these around serving a FUSE request.  NULL stands for a request outside any view. */
struct mnt_view *mnt_views_enter(const struct mnt *m, const void *request, size_t size);
void mnt_views_leave(struct mnt_view *v);
/* Frees the views of @m that have ended, or all of them. */
void mnt_views_collect(const struct mnt *m, bool all);

#endif
