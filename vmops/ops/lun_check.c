/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The part of hv host check that concerns LUNs: ATS, persistent reservations, UNMAP and paths. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "blockio/blockio.h"
#include "vmops/private.h"

#define BLANK_BYTES (4 * MIB) /* at each end; covers the signatures of VMFS, partition tables and other contents */
#define SCRATCH_AT (8 * MIB)
#define TRIAL_KEY 0x4c756e6574746521ull

struct lun {
	const char *path, *atomic;
	const char *evidence; /* how the features are known */
	bool fencing, unmap;
};

/* ---- paths ---- */

static unsigned count_same_wwid(const char *disk)
{
	json_auto_t *names = list_directory("/sys/block");
	char path[PATH_MAX], wwid[256], other[256];
	unsigned n = 0;
	json_t *name;
	size_t i;

	read_text(path_format(path, "%s/device/wwid", disk), wwid, sizeof(wwid));
	json_array_foreach(*wwid ? names : NULL, i, name)
		n += strcmp(read_text(path_format(path, "/sys/block/%s/device/wwid", json_string_value(name)), other,
				      sizeof(other)),
			    wwid) == 0;
	return n;
}

/* Counts the SCSI disks beneath the block device whose directory in sysfs is @dir. */
static void count_paths(const char *dir, unsigned *all, unsigned *running)
{
	char path[PATH_MAX], state[32];
	json_auto_t *slaves = list_directory(path_format(path, "%s/slaves", dir));
	json_t *name;
	size_t i;

	json_array_foreach(slaves, i, name)
		count_paths(path_format(path, "%s/slaves/%s", dir, json_string_value(name)), all, running);
	if (!access(path_format(path, "%s/partition", dir), F_OK))
		count_paths(path_format(path, "%s/..", dir), all, running);
	*all += *read_text(path_format(path, "%s/device/state", dir), state, sizeof(state)) != '\0';
	*running += strcmp(state, "running\n") == 0 || strcmp(state, "live\n") == 0;
}

static void check_paths(struct vm_call *c, const char *device)
{
	unsigned all = 0, running = 0, seen = 0;
	char dir[PATH_MAX], disk[PATH_MAX];
	struct stat st;

	if (bio_is_url(device)) {
		all = running = 1;
		for (const char *p = strstr(device, "//") + 2; *p && *p != '/'; p++)
			all = running += *p == ',';
	} else if (!stat(device, &st) && S_ISBLK(st.st_mode)) {
		count_paths(path_format(dir, "/sys/dev/block/%u:%u", major(st.st_rdev), minor(st.st_rdev)), &all,
			    &running);
		seen = count_same_wwid(dir) ?: count_same_wwid(path_format(disk, "%s/..", dir));
	}
	if (seen > all)
		vm_finding(c, VM_VERDICT_WARNING, device, "install multipath-tools, and use the device in /dev/mapper",
			   "paths: this is one of %u", seen);
	else if (running < all)
		vm_finding(c, VM_VERDICT_WARNING, device, "see 'multipath -ll', and repair the others",
			   "paths: %u of %u work", running, all);
	else if (all)
		vm_finding(c, all > 1 ? VM_VERDICT_OK : VM_VERDICT_WARNING, device,
			   "add a second path or portal; if the only one fails, the VMs pause", "paths: %u%s", all,
			   bio_is_url(device) ? " configured" : "");
}

/* ---- features ---- */

static void report(struct vm_call *c, const struct lun *l)
{
	const bool ats = strcmp(l->atomic, bio_atomic_to_str(BIO_ATOMIC_CAW)) == 0;
	const bool reserves = strcmp(l->atomic, bio_atomic_to_str(BIO_ATOMIC_RESERVE6)) == 0;

	vm_finding(
		c, ats ? VM_VERDICT_OK : VM_VERDICT_WARNING, l->path,
		reserves
			? "enable ATS (COMPARE AND WRITE) on the array; SCSI-2 reservations are slower, and rule out fencing"
			: "to share a datastore between hosts, use a SCSI LUN with ATS (COMPARE AND WRITE)",
		"ATS: %s (%s)",
		ats	   ? "yes"
		: reserves ? "no, only SCSI-2 reservations"
			   : "no, so only this host can lock it",
		l->evidence);
	vm_finding(
		c, l->fencing ? VM_VERDICT_OK : VM_VERDICT_WARNING, l->path,
		"to share it, enable SCSI-3 persistent reservations with APTPL on the array, or give each host a watchdog",
		"persistent reservations: %s (%s)", l->fencing ? "yes" : "no", l->evidence);
	vm_finding(c, l->unmap ? VM_VERDICT_OK : VM_VERDICT_WARNING, l->path,
		   "if the LUN is thin, enable UNMAP on the array so that freed space returns to its pool",
		   "UNMAP: %s (%s)", l->unmap ? "yes" : "no", l->evidence);
	check_paths(c, l->path);
}

static struct lun describe(const struct bio_dev *dev, const char *evidence)
{
	const struct bio_info *info = bio_info(dev);

	return (struct lun){ info->name, bio_atomic_to_str(info->atomic), evidence, info->can_fence,
			     info->can_discard };
}

/* A device that is open only for reading is not asked for these features.  Nothing is written. */
static void check_device(struct vm_call *c, const char *path)
{
	struct bio_dev *dev = NULL;
	char name[PATH_MAX];
	struct err err;
	struct lun l;

	if (bio_open(path, &(struct bio_open_params){ .flags = BIO_OPEN_RDWR }, &dev, &err)) {
		vm_finding(c, VM_VERDICT_ERROR, bio_url_name(path, name, sizeof(name)) ? path : name,
			   "check that the device exists, and that this host may write to it", "%s", err.msg);
		return;
	}
	l = describe(dev, "as it claims");
	report(c, &l);
	bio_close(dev);
}

static void check_datastore(struct vm_call *c, const char *mountpoint, const json_t *health)
{
	CTL_AUTO struct ctl_client *daemon = NULL;
	json_auto_t *info = NULL;
	char inside[PATH_MAX];
	json_t *d;
	size_t i;

	if (!js_is(health, "lease", "ok") || vm_datastore_require(c->env, mountpoint, NULL) ||
	    mnt_find(path_format(inside, "%s/.", mountpoint), c->env->control_dirs, &daemon) ||
	    ctl_call(daemon, "info", NULL, -1, NULL, &info, NULL)) {
		vm_finding(c, VM_VERDICT_ERROR, mountpoint, "see 'hv datastore list'",
			   "the datastore is not available");
		return;
	}
	json_array_foreach(json_object_get(info, "devices"), i, d) {
		const struct lun l = { js_string(d, "path") ?: "", js_string(d, "atomic") ?: "", "as mounted",
				       js_flag(d, "fencing"), js_flag(json_object_get(info, "unmap"), "supported") };

		vm_finding(c, VM_VERDICT_OK, l.path, NULL, "holds the datastore at %s", mountpoint);
		if (js_flag(info, "read_only") || !json_object_get(json_object_get(info, "unmap"), "supported"))
			check_device(c, l.path);
		else
			report(c, &l);
	}
}

/* ---- the spare LUN ---- */

static int check_blank(struct bio_dev *dev, uint8_t *buf, struct err *err)
{
	const uint64_t size = bio_info(dev)->size_bytes;
	uint64_t keys[2];
	const int n = bio_info(dev)->can_fence ? bio_fence_keys(dev, keys, 2, err) : 0;

	if (size < SCRATCH_AT + 2 * BLANK_BYTES)
		return err_set(err, ERR_RANGE, "it is too small");
	if (n > 1 || (n == 1 && keys[0] != TRIAL_KEY))
		return err_set(err, ERR_REFUSED, "a host has registered with it");
	for (int end = 0; end < 2; end++) {
		const int r = bio_pread(dev, buf, BLANK_BYTES, end ? size - BLANK_BYTES : 0, err);

		if (r || buf[0] || memcmp(buf, buf + 1, BLANK_BYTES - 1) != 0)
			return r ?: err_set(err, ERR_REFUSED, "it holds data");
	}
	return 0;
}

static int try_writing(struct bio_dev *dev, uint8_t *buf, struct err *err)
{
	int r;

	for (size_t i = 0; i < MIB; i++)
		buf[i] = (uint8_t)(i % 251);
	r = bio_pwrite(dev, buf, MIB, SCRATCH_AT, 0, err) ?: bio_flush(dev, err) ?: bio_pread(dev, buf + MIB, MIB, SCRATCH_AT, err);
	return r ?: memcmp(buf, buf + MIB, MIB) != 0 ? err_set(err, ERR_IO, "other data was read than was written") : 0;
}

/* Returns whether the trial has succeeded. */
static bool note_trial(struct vm_call *c, const struct bio_dev *dev, const char *what, int r, const struct err *err)
{
	if (r)
		vm_finding(c, VM_VERDICT_ERROR, bio_info(dev)->name,
			   "correct the array's settings or firmware before you put a datastore on it", "%s failed: %s",
			   what, err->msg);
	return !r;
}

static void try_features(struct vm_call *c, struct bio_dev *dev, uint8_t *buf)
{
	struct err err;
	struct lun l;
	bool atomic;

	if (!note_trial(c, dev, "writing", try_writing(dev, buf, &err), &err))
		return;
	atomic = bio_info(dev)->atomic != BIO_ATOMIC_NONE &&
		 note_trial(c, dev, "ATS", bio_atomic_probe(dev, SCRATCH_AT, &err), &err);
	l = describe(dev, "tried");
	l.atomic = atomic ? l.atomic : "";
	l.fencing = l.fencing &&
		    note_trial(c, dev, "reserving",
			       bio_fence_register(dev, TRIAL_KEY, &err) ?: bio_fence_unregister(dev, &err), &err);
	(void)note_trial(c, dev, "zeroing", bio_write_zeroes(dev, SCRATCH_AT, MIB, 0, &err), &err);
	l.unmap = l.unmap && note_trial(c, dev, "UNMAP", bio_discard(dev, SCRATCH_AT, MIB, &err), &err);
	report(c, &l);
}

static void check_spare(struct vm_call *c, const char *path)
{
	MEM_AUTO uint8_t *buf = mem_alloc(BLANK_BYTES);
	struct bio_dev *dev = NULL;
	char name[PATH_MAX];
	struct err err;
	int r = buf ? bio_open(path, &(struct bio_open_params){ .flags = BIO_OPEN_RDWR | BIO_OPEN_EXCL }, &dev, &err)
		    : err_set(&err, ERR_NOMEM, "buffer");

	if (r || check_blank(dev, buf, &err))
		vm_finding(c, VM_VERDICT_ERROR, bio_url_name(path, name, sizeof(name)) ? path : name,
			   "give a new LUN of at least 16 MiB that no host uses",
			   "nothing was written to the spare LUN: %s", err.msg);
	else
		try_features(c, dev, buf);
	bio_close(dev);
}

void vm_check_luns(struct vm_call *c)
{
	json_auto_t *datastores = vm_datastore_survey(c->env, NULL);
	const char *mountpoint;
	json_t *health;

	json_object_foreach(datastores, mountpoint, health)
		if (js_string(health, "lease") || !js_flag(health, "mounted"))
			check_datastore(c, mountpoint, health);
	if (js_string(c->args, "device"))
		check_device(c, js_string(c->args, "device"));
	if (js_string(c->args, "spare"))
		check_spare(c, js_string(c->args, "spare"));
}
