/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What vmfs-fuse was asked to do; shared by its files. */
#ifndef LUNETTE_TOOLS_FUSE_CLI_H
#define LUNETTE_TOOLS_FUSE_CLI_H

#include "common/log.h"
#include "nfs/nfs.h"
#include "tools/lib/cli.h"

struct fuse_cli {
	const char *prog;
	bool as_mount;                  /* called by mount(8): its options, its exit codes */
	bool foreground, fake, debug, unmount, lazy;
	bool volumes;                   /* all in view, below the directory @mountpoint */
	bool ro, rw;                    /* asked for */
	enum { ADOPT_UNSAID, ADOPT_YES, ADOPT_NO } adoption;    /* of a volume that ESXi has used */
	const char *devices[CLI_MAX_DEVS];
	int ndevs;
	const char *offset, *partition;
	unsigned source_flags;          /* enum vmfs_source_flags */
	struct vmfs_source source;
	bool is_share;                  /* the device is @url */
	struct nas_url url;
	const char *alias;
	char *mountpoint;
	char kernel_opts[1024];
	const char *unknown_option;     /* the first one */
	bool sloppy, noatime;
	bool scope;
	const char *pidfile, *control_dir, *metrics;
	enum log_level level;
	struct mnt_params mp;
	struct vmfs_open_params op;
	bool no_unmap;
	unsigned sharing;               /* with other hosts that write: enum vmfs_open_flags */
	const char *control_dirs[4];
	int ready_fd;                   /* to the waiting parent; -1 in the foreground */
	bool to_syslog;
	int mounted_status;             /* EXIT_INCOMPLETE if a rescue view has losses */
};

/* Fill @c; 0 or an exit status. */
int fuse_parse(struct fuse_cli *c, int argc, char **argv);
void fuse_complain(const struct fuse_cli *c, const char *fmt, ...)
	__attribute__((format(printf, 2, 3)));
/* Serve a mount in a process of its own; returns its exit status if it failed, or 0 when the mount is
 * usable.  With c->foreground it stays a child, *pid, with our standard error. */
int fuse_start(struct fuse_cli *c, int *pid);
/* Fill c->mp from the rest; names become absolute. */
int fuse_absolute_names(struct fuse_cli *c);

/* fuse_generic_opts.c: each mount option that is not our own, and then the end of all options.  Exit statuses. */
int fuse_generic_option(struct fuse_cli *c, const char *option);
int fuse_settle_generic_options(struct fuse_cli *c);

/* fuse_share.c.  The first follows all options, and returns an exit status. */
int fuse_settle_share(struct fuse_cli *c);
int fuse_open_share(struct fuse_cli *c, struct vmfs_fs **fs, struct err *err);

/* fuse_volumes.c: exit statuses. */
int fuse_mount_volumes(const struct fuse_cli *c);
int fuse_unmount_volumes(const struct fuse_cli *c);

#endif
