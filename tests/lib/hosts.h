/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Several hosts on one volume in memory.  What fails ends the test. */
#ifndef LUNETTE_TESTS_HOSTS_H
#define LUNETTE_TESTS_HOSTS_H

#include "tests/lib/suite.h"
#include "vmfs/fs/fs_priv.h"

#define HOSTS 8

extern struct bio_dev *hosts_mem, *hosts_dev[HOSTS];    /* the LUN, and how each host sees it */
extern struct vmfs_fs *hosts_fs[HOSTS];
extern struct vmfs_inode *hosts_dir[HOSTS];             /* where each works; filled by the test, leave() puts it */

/* The caller has a struct err called `err`. */
#define ok(call) ck_assert_msg((call) == 0, "%s: %s", #call, err.msg)

void hosts_format(unsigned version);
/* @poll_ms: long enough, and nothing happens by itself. */
void hosts_join(unsigned i, unsigned poll_ms);
void hosts_join_with_lease(unsigned i, unsigned poll_ms, unsigned lease_ms);
void hosts_leave(unsigned i);
/* All have left: the volume is sound.  Frees it. */
void hosts_finish(void);
/* A directory of the root; @make: a new one. */
struct vmfs_inode *hosts_in_root(unsigned host, const char *name, bool make);
/* @n files in the host's directory. */
void hosts_create(unsigned host, const char *prefix, unsigned n);
int hosts_slots_in_use(struct vmfs_fs *fs);

#endif
