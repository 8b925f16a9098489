/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tests/lib/hosts.h"

#include <stdio.h>

#include "common/checked.h"
#include "tests/lib/shadow_cmp.h"
#include "vmfs/mkfs/format.h"

struct bio_dev *hosts_mem, *hosts_dev[HOSTS];
struct vmfs_fs *hosts_fs[HOSTS];
struct vmfs_inode *hosts_dir[HOSTS];

static const struct vmfs_cred nobody;
static struct err err;

void hosts_format(unsigned version)
{
	const struct vmfs_format_params fp = { .version = version, .label = "hosts" };

	ok(bio_mem_open(20 * GIB, 512, &hosts_mem, &err));
	ok(vmfs_format(hosts_mem, &fp, NULL, &err));
}

void hosts_join_with_lease(unsigned i, unsigned poll_ms, unsigned lease_ms)
{
	const bool quiet = poll_ms > 1000;
	const struct vmfs_open_params op = {
		.flags = VMFS_OPEN_RDWR | VMFS_OPEN_SHARED, .poll_ms = poll_ms,
		.commit_interval_ms = quiet ? 600000 : 5, .beat_ms = quiet ? 40000 : lease_ms / 15,
		.lease_ms = lease_ms,
	};

	ok(bio_mem_share(hosts_mem, &hosts_dev[i], &err));
	ok(vmfs_open(&hosts_dev[i], 1, &op, &hosts_fs[i], &err));
}

void hosts_join(unsigned i, unsigned poll_ms)
{
	hosts_join_with_lease(i, poll_ms, poll_ms > 1000 ? 120000 : 3000);
}

void hosts_leave(unsigned i)
{
	if (hosts_dir[i])
		vmfs_iput(hosts_dir[i], 1);
	hosts_dir[i] = NULL;
	ok(vmfs_close(hosts_fs[i], &err));
	hosts_fs[i] = NULL;
}

void hosts_finish(void)
{
	struct bio_dev *d;
	char why[CMP_WHY];

	ok(bio_mem_share(hosts_mem, &d, &err));
	ck_assert_msg(fsck_silent(d, why) == 0, "%s", why);
	bio_close(hosts_mem);
}

struct vmfs_inode *hosts_in_root(unsigned host, const char *name, bool make)
{
	struct vmfs_inode *root, *i;

	ok(vmfs_iget(hosts_fs[host], VMFS_ROOT_ID, 0, &root, &err));
	if (make)
		ok(vmfs_mkdir(root, name, 0755, &nobody, &i, &err));
	else
		ok(vmfs_lookup(root, name, &i, &err));
	vmfs_iput(root, 1);
	return i;
}

void hosts_create(unsigned host, const char *prefix, unsigned n)
{
	struct vmfs_inode *i;
	char name[32];

	for (unsigned k = 0; k < n; k++) {
		snprintf(name, sizeof(name), "%s%u", prefix, k);
		ok(vmfs_create(hosts_dir[host], name, 0644, &nobody, &i, &err));
		vmfs_iput(i, 1);
	}
}

int hosts_slots_in_use(struct vmfs_fs *fs)
{
	MEM_AUTO struct lkm_host *hosts = NULL;
	struct lkm_region region;
	struct lkm_io io;

	vmfs_volume_lkm_region(fs->vol, &fs->g, &region);
	vmfs_volume_lkm_io(fs->vol, &io);
	return lkm_scan(&io, &region, &hosts, &err);
}
