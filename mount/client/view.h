/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A view of a mounted datastore that spans the system calls of one thread (doc/format/sharing.md, "Views"). */
#ifndef LUNETTE_MOUNT_CLIENT_VIEW_H
#define LUNETTE_MOUNT_CLIENT_VIEW_H

/*
 * Begins a view of the datastore that contains @path.  This thread then sees all that other hosts changed
 * before the call, or before this host last took the lock of a file there.  It may see other changes 0.1 s late, so end
 * the view before acting on a message from another host.
 *
 * A view only saves reads: it opens no file, and nothing happens if no daemon grants it.
 */
void mnt_view_begin(const char *const *control_dirs, const char *path);
/* Ends all views of this thread.  Does not block. */
void mnt_view_end(void);

#endif
