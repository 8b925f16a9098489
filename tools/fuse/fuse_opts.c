/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs-fuse's options: its own, mount(8)'s, and what follows -o. */
#include <errno.h>
#include <getopt.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/number.h"
#include "tools/fuse/fuse_cli.h"
#include "tools/lib/version.h"

enum {
	KEY_PIDFILE = 256, KEY_LOG_LEVEL, KEY_CONTROL_DIR, KEY_OFFSET, KEY_PARTITION, KEY_PARTIAL,
	KEY_FORCE_MOUNT, KEY_VOLATILE_PR, KEY_NO_CAW, KEY_EXTENT, KEY_VOLUMES, KEY_SALVAGE, KEY_MAPFILE, KEY_SCAN,
};

static const struct {
	int key;
	const char *name, *arg, *help;
} options[] = {
	{ 'o', "options", "OPT,...", "mount options, see below" },
	{ 'r', "read-only", NULL, "the same as -o ro" },
	{ 'f', "foreground", NULL, "stay in the foreground, log to the standard error" },
	{ 'D', "debug", NULL, "trace every request; implies -f" },
	{ 'd', "device", "DEVICE", "add an extent of the volume; may be repeated" },
	{ KEY_EXTENT, "extent", "DEVICE", "the same as --device" },
	{ KEY_OFFSET, "offset", "BYTES", "offset of the volume on each device (suffixes K, M, G, T)" },
	{ KEY_PARTITION, "partition", "N", "use the volume in partition N" },
	{ KEY_PARTIAL, "partial", NULL, "read a volume that has missing extents" },
	{ KEY_SALVAGE, "salvage", NULL, "mount a damaged volume read-only, and list what is lost or doubtful" },
	{ KEY_MAPFILE, "mapfile", "FILE", "the map of a copy made by ddrescue; implies --salvage" },
	{ KEY_SCAN, "scan", NULL, "search the whole volume for lost files; implies --salvage" },
	{ KEY_FORCE_MOUNT, "force-mount", NULL, "allow writing to a LUN snapshot without resignaturing it" },
	{ KEY_VOLATILE_PR, "allow-volatile-pr", NULL, "allow fencing on a target that loses reservations on restart" },
	{ KEY_NO_CAW, "no-caw", NULL, "lock with SCSI-2 reservations instead of ATS" },
	{ KEY_VOLUMES, "volumes", NULL, "mount (with -u: unmount) all volumes, see above" },
	{ 'u', "unmount", NULL, "unmount MOUNTPOINT and wait for its daemon to exit" },
	{ 'z', "lazy", NULL, "with -u: detach the mount even if it is busy" },
	{ KEY_PIDFILE, "pidfile", "FILE", "write the daemon's process ID to FILE" },
	{ KEY_LOG_LEVEL, "log-level", "LEVEL", "error, warn, info (default) or debug" },
	{ KEY_CONTROL_DIR, "control-dir", "DIR", "directory of the control socket (default: /run/lunette)" },
	{ 'h', "help", NULL, "show this help" },
	{ 'V', "version", NULL, "print the version" },
	{ 0, NULL, NULL, NULL },
};

#define VOLUMES_DIR "/vmfs/volumes"
#define HANDOVER_WAIT_S 5
#define HANDOVER_WAIT_MAX_S 600

static const char mount_options_help[] =
	"mount options:\n"
	"  ro, rw                         read-only or read-write (default: rw if possible)\n"
	"  adopt, noadopt                 write to a datastore that ESXi has used, or mount it read-only\n"
	"                                 (default: adopt with rw, except through mount(8))\n"
	"  shared, exclusive              allow or exclude other writing hosts\n"
	"                                 (default: shared if fencing is available)\n"
	"  qemu_locks[=SECONDS]           for libvirt and Proxmox VE: any host may open a disk, and one writes;\n"
	"                                 the next writer waits so long for it (default: 5)\n"
	"  yield_locks                    with qemu_locks, for Proxmox VE: give up an idle disk when asked\n"
	"  lock_timeout=SECONDS           how long to wait for another host's lock (default: 0, no limit)\n"
	"  beat_ms=N, lease_ms=N          heartbeat interval and lease (defaults: 2000, 12000)\n"
	"  fence=pr|time|file             fencing mode (default: chosen for the device)\n"
	"  watchdog=DEV|none, watchdog_ms=N  fence=time: watchdog device and its timeout\n"
	"  force_time                     use fence=time even if it is unsafe\n"
	"  unmap=auto|off|MIB_PER_SECOND  return freed space to a thin LUN (default: auto, as the volume says)\n"
	"  allow_other                    allow access by other users\n"
	"  uid=N, gid=N                   show everything as owned by N\n"
	"  umask=M                        permission bits to clear, in octal\n"
	"  rdm                            reading a raw device mapping reads its LUN\n"
	"  no_default_permissions         don't check permissions\n"
	"  writeback_cache                keep small writes in the page cache\n"
	"  stale_mmap                     allow MAP_SHARED of files that other hosts may change\n"
	"  readahead=KIB                  the kernel's read-ahead per file\n"
	"  threads=N                      maximum number of request threads (default: 32)\n"
	"  device=DEVICE                  add an extent of the volume\n"
	"  allow_late_writes              on LIO, continue when a lost session cannot be ended (unsafe)\n"
	"  write_back                     use the array's volatile cache instead of writing with FUA\n"
	"  offset=BYTES, partition=N, partial, salvage, mapfile=FILE, scan, force_mount, allow_volatile_pr, no_caw\n"
	"  alias=ID                       NFS: the share's name below /vmfs/volumes on ESXi\n"
	"  metrics=PATH                   Prometheus metrics: a socket, a .prom file or a directory\n"
	"  pidfile=FILE, control_dir=DIR, log_level=LEVEL, scope\n"
	"  nosuid, nodev, noexec, noatime, ...   the general options of mount(8), except nosymfollow\n";

static void help(const struct fuse_cli *c)
{
	printf("usage: %s [OPTION...] DEVICE... MOUNTPOINT\n"
	       "       %s [OPTION...] nfs://SERVER/PATH MOUNTPOINT\n"
	       "       %s -u MOUNTPOINT\n"
	       "       %s [OPTION...] --volumes [DIRECTORY]\n"
	       "       %s -u --volumes [DIRECTORY]\n\n"
	       "Mount a VMFS or NFS datastore.  With --volumes, mount all that are on this host's block devices\n"
	       "(or in the devices and image directories given with -d) as DIRECTORY/UUID, with a\n"
	       "symbolic link DIRECTORY/LABEL.  The default DIRECTORY is " VOLUMES_DIR ".\n\n"
									    "options:\n",
	       c->prog, c->prog, c->prog, c->prog, c->prog);
	for (int i = 0; options[i].key; i++) {
		char left[48];
		int n = options[i].key < 256 ? snprintf(left, sizeof(left), "-%c, ", options[i].key) :
					       snprintf(left, sizeof(left), "    ");

		snprintf(left + n, sizeof(left) - (size_t)n, "--%s%s%s", options[i].name,
			 options[i].arg ? " " : "", options[i].arg ? options[i].arg : "");
		printf("  %-30s %s\n", left, options[i].help);
	}
	printf("\n%s\nexit status: 0 mounted (in the foreground: unmounted), 1 failed, 2 wrong usage,\n"
	       "3 refused for safety, 4 mounted with possible losses; mount.vmfs: as mount(8)\n", mount_options_help);
}

void fuse_complain(const struct fuse_cli *c, const char *fmt, ...)
{
	va_list ap;

	fprintf(stderr, "%s: ", c->prog);
	va_start(ap, fmt);
	vfprintf(stderr, fmt, ap);
	va_end(ap);
	fputc('\n', stderr);
}

/* ---- options ---- */

static int number(const struct fuse_cli *c, const char *opt, const char *value, int base,
		  uint32_t *out)
{
	uint64_t v;

	if (base == 8 ? !number_parse_octal(value, UINT32_MAX, &v) : !number_parse(value, 0, UINT32_MAX, &v)) {
		fuse_complain(c, "%s: not a number", opt);
		return EXIT_USAGE;
	}
	*out = (uint32_t)v;
	return EXIT_OK;
}

static int level_of(struct fuse_cli *c, const char *text)
{
	for (int l = LOG_LVL_ERROR; l <= LOG_LVL_DEBUG; l++) {
		if (strcmp(text, log_level_to_str((enum log_level)l)) == 0) {
			c->level = (enum log_level)l;
			return EXIT_OK;
		}
	}
	fuse_complain(c, "log level \"%s\": not error, warn, info or debug", text);
	return EXIT_USAGE;
}

static int add_device(struct fuse_cli *c, const char *path)
{
	if (c->ndevs >= CLI_MAX_DEVS) {
		fuse_complain(c, "more than %d devices", CLI_MAX_DEVS);
		return EXIT_USAGE;
	}
	c->devices[c->ndevs++] = path;
	return EXIT_OK;
}

static int add_mapfile(struct fuse_cli *c, const char *path)
{
	c->source_flags |= VMFS_SOURCE_SALVAGE;
	for (unsigned i = 0; i < LVM_MAX_DEVS; i++) {
		if (!c->source.mapfiles[i]) {
			c->source.mapfiles[i] = path;
			return EXIT_OK;
		}
	}
	fuse_complain(c, "more than %u map files", LVM_MAX_DEVS);
	return EXIT_USAGE;
}

/* mount(8) passes rw unless it was given ro. */
static int settle_salvage(struct fuse_cli *c)
{
	if (c->volumes || (c->rw && !c->as_mount)) {
		fuse_complain(c, "salvage cannot be combined with rw or --volumes");
		return EXIT_USAGE;
	}
	c->ro = true;
	c->rw = false;
	return EXIT_OK;
}

static int unmap_mode(struct fuse_cli *c, const char *opt, const char *value)
{
	c->op.unmap_rate = 0;
	c->no_unmap = !strcmp(value, "off") || !strcmp(value, "none") || !strcmp(value, "0");
	if (c->no_unmap || !strcmp(value, "auto"))
		return EXIT_OK;
	if (*value >= '1' && *value <= '9' && !value[strspn(value, "0123456789")])
		return number(c, opt, value, 10, &c->op.unmap_rate);
	fuse_complain(c, "%s: expected auto, off or a rate in MiB per second", opt);
	return EXIT_USAGE;
}

static int fence_mode(struct fuse_cli *c, const char *v)
{
	if (strcmp(v, "auto") && strcmp(v, "pr") && strcmp(v, "time") && strcmp(v, "file")) {
		fuse_complain(c, "fence=%s: not auto, pr, time or file", v);
		return EXIT_USAGE;
	}
	c->op.fence = strcmp(v, "auto") ? v : NULL;
	return EXIT_OK;
}

static int mount_option(struct fuse_cli *c, char *o)
{
	char *v = strchr(o, '=');
	size_t n = v ? (size_t)(v++ - o) : strlen(o);
	int r;

#define IS(name) (n == sizeof(name) - 1 && memcmp(o, name, n) == 0)
	if (!n)
		return EXIT_OK;
	if (IS("remount")) {
		fuse_complain(c, "a mounted volume's options can't be changed; unmount it and mount it again");
		return EXIT_FAILED;
	} else if (IS("ro") || IS("rw")) {
		c->ro = IS("ro");
		c->rw = IS("rw");
	} else if ((IS("adopt") || IS("noadopt")) && !v) {
		c->adoption = IS("adopt") ? ADOPT_YES : ADOPT_NO;
	} else if (IS("shared") || IS("exclusive")) {
		c->sharing = IS("shared") ? VMFS_OPEN_SHARED : 0;
	} else if (IS("beat_ms") && v) {
		return number(c, o, v, 10, &c->op.beat_ms);
	} else if (IS("lease_ms") && v) {
		return number(c, o, v, 10, &c->op.lease_ms);
	} else if (IS("lock_timeout") && v) {
		r = number(c, o, v, 10, &c->op.lock_timeout_ms);
		if (!r && c->op.lock_timeout_ms > UINT32_MAX / 1000) {
			fuse_complain(c, "%s: more than %u seconds", o, UINT32_MAX / 1000);
			return EXIT_USAGE;
		}
		c->op.lock_timeout_ms *= 1000;
		return r;
	} else if (IS("fence") && v) {
		return fence_mode(c, v);
	} else if (IS("unmap") && v) {
		return unmap_mode(c, o, v);
	} else if (IS("watchdog") && v) {
		c->op.watchdog = strcmp(v, "none") ? v : NULL;
	} else if (IS("watchdog_ms") && v) {
		return number(c, o, v, 10, &c->op.watchdog_ms);
	} else if (IS("force_time") || IS("force-time")) {
		c->op.force_time = true;
	} else if (IS("allow_other")) {
		c->mp.allow_other = true;
	} else if (IS("stale_mmap")) {
		c->mp.stale_mmap = true;
	} else if (IS("qemu_locks")) {
		c->mp.qemu_locks = true;
		c->mp.handover_wait_s = HANDOVER_WAIT_S;
		return v ? number(c, o, v, 10, &c->mp.handover_wait_s) : EXIT_OK;
	} else if (IS("yield_locks") && !v) {
		c->mp.yield_locks = true;
	} else if (IS("rdm")) {
		c->mp.rdm = true;
	} else if (IS("no_default_permissions")) {
		c->mp.no_default_permissions = true;
	} else if (IS("writeback_cache")) {
		c->mp.writeback_cache = true;
	} else if (IS("uid") && v) {
		c->mp.set_uid = true;
		return number(c, o, v, 10, &c->mp.uid);
	} else if (IS("gid") && v) {
		c->mp.set_gid = true;
		return number(c, o, v, 10, &c->mp.gid);
	} else if (IS("umask") && v) {
		return number(c, o, v, 8, &c->mp.umask);
	} else if (IS("readahead") && v) {
		return number(c, o, v, 10, &c->mp.readahead_kb);
	} else if (IS("threads") && v) {
		return number(c, o, v, 10, &c->mp.max_threads);
	} else if (IS("device") && v) {
		return add_device(c, v);
	} else if (IS("offset") && v) {
		c->offset = v;
	} else if (IS("partition") && v) {
		c->partition = v;
	} else if (IS("partial")) {
		c->source_flags |= VMFS_SOURCE_PARTIAL;
	} else if (IS("salvage") && !v) {
		c->source_flags |= VMFS_SOURCE_SALVAGE;
	} else if (IS("scan") && !v) {
		c->source_flags |= VMFS_SOURCE_SALVAGE | VMFS_SOURCE_SCAN;
	} else if (IS("mapfile") && v) {
		return add_mapfile(c, v);
	} else if (IS("force_mount")) {
		c->source_flags |= VMFS_SOURCE_FORCE;
	} else if (IS("allow_volatile_pr") || IS("allow-volatile-pr")) {
		c->source_flags |= VMFS_SOURCE_VOLATILE_PR;
	} else if (IS("allow_late_writes") || IS("allow-late-writes")) {
		c->source_flags |= VMFS_SOURCE_LATE_WRITES;
	} else if (IS("write_back") || IS("write-back")) {
		c->source_flags |= VMFS_SOURCE_WRITE_BACK;
	} else if (IS("no_caw") || IS("no-caw")) {
		c->source_flags |= VMFS_SOURCE_NO_CAW;
	} else if (IS("scope") && !v) {
		c->scope = true;
	} else if (IS("alias") && v) {
		c->alias = v;
	} else if (IS("pidfile") && v) {
		c->pidfile = v;
	} else if (IS("metrics") && v) {
		c->metrics = v;
	} else if (IS("control_dir") && v) {
		c->control_dir = v;
	} else if (IS("log_level") && v) {
		return level_of(c, v);
	} else {
		return fuse_generic_option(c, o);
	}
#undef IS
	return EXIT_OK;
}

static int mount_options(struct fuse_cli *c, char *list)
{
	char *save = NULL;
	int r = EXIT_OK;

	for (char *o = strtok_r(list, ",", &save); o && !r; o = strtok_r(NULL, ",", &save))
		r = mount_option(c, o);
	return r;
}

static int one_option(struct fuse_cli *c, int key)
{
	switch (key) {
	case 'o':
		return mount_options(c, optarg);
	case 'r':
		c->ro = true;
		return EXIT_OK;
	case 'w':
		c->rw = true;
		return EXIT_OK;
	case 'f':
		if (c->as_mount)
			c->fake = true;
		else
			c->foreground = true;
		return EXIT_OK;
	case 'D':
		c->debug = c->foreground = true;
		return EXIT_OK;
	case 'd':
	case KEY_EXTENT:
		return add_device(c, optarg);
	case KEY_OFFSET:
		c->offset = optarg;
		return EXIT_OK;
	case KEY_PARTITION:
		c->partition = optarg;
		return EXIT_OK;
	case KEY_PARTIAL:
		c->source_flags |= VMFS_SOURCE_PARTIAL;
		return EXIT_OK;
	case KEY_SALVAGE:
		c->source_flags |= VMFS_SOURCE_SALVAGE;
		return EXIT_OK;
	case KEY_SCAN:
		c->source_flags |= VMFS_SOURCE_SALVAGE | VMFS_SOURCE_SCAN;
		return EXIT_OK;
	case KEY_MAPFILE:
		return add_mapfile(c, optarg);
	case KEY_FORCE_MOUNT:
		c->source_flags |= VMFS_SOURCE_FORCE;
		return EXIT_OK;
	case KEY_VOLATILE_PR:
		c->source_flags |= VMFS_SOURCE_VOLATILE_PR;
		return EXIT_OK;
	case KEY_NO_CAW:
		c->source_flags |= VMFS_SOURCE_NO_CAW;
		return EXIT_OK;
	case KEY_VOLUMES:
		c->volumes = true;
		return EXIT_OK;
	case 'u':
		c->unmount = true;
		return EXIT_OK;
	case 'z':
		c->lazy = true;
		return EXIT_OK;
	case KEY_PIDFILE:
		c->pidfile = optarg;
		return EXIT_OK;
	case KEY_LOG_LEVEL:
		return level_of(c, optarg);
	case KEY_CONTROL_DIR:
		c->control_dir = optarg;
		return EXIT_OK;
	case 'h':
		help(c);
		exit(EXIT_OK);
	case 'V':
		printf("vmfs-fuse (lunette) %s\n", lunette_version);
		exit(EXIT_OK);
	case 's':
		c->sloppy = true;
		return EXIT_OK;
	case 'n': case 'v': case 'N': case 't':
		return EXIT_OK;         /* mount(8)'s */
	default:
		return EXIT_USAGE;
	}
}

/* mount(8) passes rw unless it was given ro, so there rw says nothing. */
static int settle_adoption(struct fuse_cli *c)
{
	if (c->adoption == ADOPT_YES && c->ro) {
		fuse_complain(c, "adopt cannot be combined with a read-only mount");
		return EXIT_USAGE;
	}
	if (c->adoption == ADOPT_UNSAID && c->rw && !c->as_mount)
		c->adoption = ADOPT_YES;
	c->rw |= c->adoption == ADOPT_YES;
	return EXIT_OK;
}

/* qemu_locks implies shared and rw, so that such a mount never falls back to something else. */
static int settle_qemu_locks(struct fuse_cli *c)
{
	const char *other = c->ro ? "ro" : !c->sharing ? "exclusive" : c->mp.writeback_cache ? "writeback_cache" : NULL;

	if (!c->mp.qemu_locks) {
		fuse_complain(c, "yield_locks needs the option qemu_locks; add it");
		return EXIT_USAGE;
	}
	if (other) {
		fuse_complain(c, "qemu_locks cannot be used with %s; remove one of them", other);
		return EXIT_USAGE;
	}
	if (c->mp.handover_wait_s > HANDOVER_WAIT_MAX_S) {
		fuse_complain(c, "qemu_locks=%u: the longest wait is %d seconds", c->mp.handover_wait_s, HANDOVER_WAIT_MAX_S);
		return EXIT_USAGE;
	}
	c->sharing = VMFS_OPEN_SHARED;
	c->rw = true;
	return EXIT_OK;
}

int fuse_parse(struct fuse_cli *c, int argc, char **argv)
{
	static char volumes_dir[] = VOLUMES_DIR;
	const char *letters = c->as_mount ? "o:rwfsnvN:t:hV" : "o:rfDd:uzhV";
	struct option lo[32] = { { 0 } };
	int key, r = EXIT_OK, n;

	for (int i = 0; options[i].key; i++)
		lo[i] = (struct option){ options[i].name,
					 options[i].arg ? required_argument : no_argument, NULL,
					 options[i].key };
	c->sharing = VMFS_OPEN_SHARED | VMFS_OPEN_OR_ALONE;
	while (!r && (key = getopt_long(argc, argv, letters, lo, NULL)) != -1)
		r = one_option(c, key);
	if (!r)
		r = fuse_settle_generic_options(c);
	if (!r && (c->source_flags & VMFS_SOURCE_SALVAGE))
		r = settle_salvage(c);
	if (!r)
		r = settle_adoption(c);
	if (!r && (c->mp.qemu_locks || c->mp.yield_locks))
		r = settle_qemu_locks(c);
	n = argc - optind;
	if (!r && c->volumes && (n > 1 || c->pidfile)) {
		fuse_complain(c, c->pidfile ? "--pidfile cannot be used with --volumes, which starts several daemons" :
				 "--volumes takes one directory; devices are given by -d");
		r = EXIT_USAGE;
	}
	if (!r && !c->volumes && n < (c->unmount ? 1 : 2)) {
		fuse_complain(c, c->unmount ? "no mount point given" :
					 "a device and a mount point are needed");
		r = EXIT_USAGE;
	}
	if (r) {
		fprintf(stderr, "try '%s --help'\n", c->prog);
		return r;
	}
	for (int i = 0; i < n - 1 && !r; i++)
		r = add_device(c, argv[optind + i]);
	/* the first on the command line is the first of the volume, whatever -o says before */
	c->mountpoint = n > 0 ? argv[argc - 1] : volumes_dir;
	if (!r)
		r = cli_source(c->prog, c->offset, c->partition, c->source_flags, &c->source);
	if (!r)
		r = fuse_settle_share(c);
	c->source.paths = c->devices;
	c->source.npaths = c->ndevs;
	cli_control_dirs(c->control_dir, c->control_dirs);
	return r;
}
