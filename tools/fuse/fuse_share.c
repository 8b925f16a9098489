/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs-fuse on an NFS share: which options apply, and opening it. */
#include <signal.h>
#include <unistd.h>

#include "common/checked.h"
#include "tools/fuse/fuse_cli.h"

static const char *option_for_vmfs(const struct fuse_cli *c)
{
	const struct {
		bool is_given;
		const char *name;
	} options[] = {
		{ c->ndevs > 1, "a second device" },
		{ !c->sharing, "exclusive" },
		{ c->mp.qemu_locks, "qemu_locks" },
		{ c->mp.rdm, "rdm" },
		{ c->op.fence, "fence" },
		{ c->op.watchdog || c->op.watchdog_ms || c->op.force_time, "a watchdog or force_time" },
		{ c->op.unmap_rate, "unmap" },
		{ c->offset || c->partition, "offset or partition" },
		{ c->source_flags, "an option for devices, such as salvage or write_back," },
	};

	for (size_t i = 0; i < ARRAY_LEN(options); i++)
		if (options[i].is_given)
			return options[i].name;
	return NULL;
}

int fuse_settle_share(struct fuse_cli *c)
{
	struct err err;

	/* A file may have a name such as "nas:/x". */
	c->is_share =
		c->ndevs && !bio_is_url(c->devices[0]) && nas_is_url(c->devices[0]) && access(c->devices[0], F_OK);
	if (!c->is_share && c->alias) {
		fuse_complain(c, "alias applies only to an NFS share; remove it");
		return EXIT_USAGE;
	}
	if (!c->is_share)
		return EXIT_OK;
	if (c->volumes || option_for_vmfs(c)) {
		fuse_complain(c, "%s does not apply to an NFS share; remove it", option_for_vmfs(c) ?: "--volumes");
		return EXIT_USAGE;
	}
	if (nas_url_parse(c->devices[0], &c->url, &err)) {
		fuse_complain(c, "%s", err.msg);
		return EXIT_USAGE;
	}
	c->devices[0] = c->url.text;
	return EXIT_OK;
}

static enum nas_access access_of(const struct fuse_cli *c)
{
	if (c->ro)
		return NAS_READ_ONLY;
	if (c->adoption == ADOPT_YES)
		return NAS_ADOPT;
	return c->rw ? NAS_WRITABLE : NAS_AS_POSSIBLE;
}

int fuse_open_share(struct fuse_cli *c, struct vmfs_fs **fs, struct err *err)
{
	const struct nas_params params = { access_of(c), c->alias, c->op.beat_ms, c->op.lease_ms,
					   c->op.lock_timeout_ms };
	struct vmfs_fs_info info;
	int r;

	signal(SIGPIPE, SIG_IGN);
	r = nas_open(&c->url, &params, fs, err);
	if (r)
		return r;
	vmfs_get_info(*fs, &info);
	if (info.read_only && !c->ro) {
		fuse_complain(c, "%s", info.why_read_only);
		fuse_complain(c, "mounting read-only");
		c->ro = true;
	}
	return 0;
}
