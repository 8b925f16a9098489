/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The part of hv host check that concerns LUNs: ATS, persistent reservations, UNMAP and paths. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "qualify/qualify.h"
#include "hostd/storage/storage.h"

struct lun {
	const char *path, *atomic;
	const char *evidence; /* how the features are known */
	const char *write_cache;
	bool fencing, unmap, lio;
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

	vm_finding(c, ats ? VM_VERDICT_OK : VM_VERDICT_WARNING, l->path,
		   reserves ? "enable ATS (COMPARE AND WRITE) on the array; "
			      "SCSI-2 reservations are slower, and rule out fencing"
			    : "to share a datastore between hosts, use a SCSI LUN with ATS (COMPARE AND WRITE)",
		   "ATS: %s (%s)",
		   ats	      ? "yes"
		   : reserves ? "no, only SCSI-2 reservations"
			      : "no, so only this host can lock it",
		   l->evidence);
	vm_finding(c, l->fencing ? VM_VERDICT_OK : VM_VERDICT_WARNING, l->path,
		   "to share it, enable SCSI-3 persistent reservations with APTPL on the array, "
		   "or give each host a watchdog",
		   "persistent reservations: %s (%s)", l->fencing ? "yes" : "no", l->evidence);
	vm_finding(c, l->unmap ? VM_VERDICT_OK : VM_VERDICT_WARNING, l->path,
		   "if the LUN is thin, enable UNMAP on the array so that freed space returns to its pool",
		   "UNMAP: %s (%s)", l->unmap ? "yes" : "no", l->evidence);
	if (strcmp(l->write_cache, bio_cache_to_str(BIO_CACHE_UNKNOWN)) != 0)
		vm_finding(c, VM_VERDICT_OK, l->path, NULL, "write cache: %s", l->write_cache);
	if (l->lio)
		vm_finding(c, VM_VERDICT_WARNING, l->path, QUALIFY_LIO_ADVICE,
			   "the target is LIO, so fencing waits for a LUN reset");
	check_paths(c, l->path);
}

static struct lun describe(const struct bio_dev *dev, const char *evidence)
{
	const struct bio_info *info = bio_info(dev);

	return (struct lun){ .path = info->name,
			     .atomic = bio_atomic_to_str(info->atomic),
			     .evidence = evidence,
			     .write_cache = bio_cache_to_str(info->write_cache),
			     .fencing = info->can_fence,
			     .unmap = info->can_discard,
			     .lio = info->caw_fragile };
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

static void check_datastore(struct vm_call *c, const struct vm_datastore_state *datastore)
{
	const char *mountpoint = datastore->mountpoint;
	CTL_AUTO struct ctl_client *daemon = NULL;
	json_auto_t *info = NULL;
	char inside[PATH_MAX];
	json_t *d;
	size_t i;

	if (!vm_datastore_is_usable(datastore, VM_DATASTORE_READ) || vm_datastore_require(c->env, mountpoint, NULL) ||
	    mnt_find(path_format(inside, "%s/.", mountpoint), c->env->control_dirs, &daemon) ||
	    ctl_call(daemon, "info", NULL, -1, NULL, &info, NULL)) {
		vm_finding(c, VM_VERDICT_ERROR, mountpoint, "see 'hv datastore list'",
			   "the datastore is not available");
		return;
	}
	json_array_foreach(json_object_get(info, "devices"), i, d) {
		const struct lun l = { .path = js_string(d, "path") ?: "",
				       .atomic = js_string(d, "atomic") ?: "",
				       .evidence = "as mounted",
				       .write_cache = js_string(d, "write_cache") ?: "",
				       .fencing = js_flag(d, "fencing"),
				       .unmap = js_flag(json_object_get(info, "unmap"), "supported"),
				       .lio = js_flag(d, "lio") };

		vm_finding(c, VM_VERDICT_OK, l.path, NULL, "holds the datastore at %s", mountpoint);
		if (js_flag(info, "read_only") || !json_object_get(json_object_get(info, "unmap"), "supported"))
			check_device(c, l.path);
		else
			report(c, &l);
	}
}

/* ---- the spare LUN ---- */

/* Returns whether the trial has succeeded. */
static bool note_trial(struct vm_call *c, const struct bio_dev *dev, const char *what, int r, const struct err *err)
{
	if (r)
		vm_finding(c, VM_VERDICT_ERROR, bio_info(dev)->name,
			   "correct the array's settings or firmware before you put a datastore on it", "%s failed: %s",
			   what, err->msg);
	return !r;
}

static int try_reserving(struct bio_dev *dev, struct err *err)
{
	const int r = bio_fence_register(dev, QUALIFY_TRIAL_KEY, err);

	return r ? r : bio_fence_unregister(dev, err);
}

static void try_features(struct vm_call *c, struct bio_dev *dev)
{
	struct err err;
	struct lun l;
	bool atomic;

	if (!note_trial(c, dev, "writing", qualify_try(dev, BIO_WRITE, MIB, &err), &err))
		return;
	atomic = bio_info(dev)->atomic != BIO_ATOMIC_NONE &&
		 note_trial(c, dev, "ATS", bio_atomic_probe(dev, QUALIFY_SCRATCH_AT, &err), &err);
	l = describe(dev, "tried");
	l.atomic = atomic ? l.atomic : "";
	l.fencing = l.fencing && note_trial(c, dev, "reserving", try_reserving(dev, &err), &err);
	(void)note_trial(c, dev, "zeroing", qualify_try(dev, BIO_WRITE_ZEROES, MIB, &err), &err);
	l.unmap = l.unmap && note_trial(c, dev, "UNMAP", qualify_try(dev, BIO_DISCARD, MIB, &err), &err);
	report(c, &l);
}

static void check_spare(struct vm_call *c, const char *path)
{
	const struct bio_open_params params = { .flags = BIO_OPEN_RDWR | BIO_OPEN_EXCL };
	struct bio_dev *dev = NULL;
	char name[PATH_MAX];
	struct err err;

	if (bio_open(path, &params, &dev, &err) || qualify_claim_spare(dev, &err)) {
		vm_finding(c, VM_VERDICT_ERROR, bio_url_name(path, name, sizeof(name)) ? path : name,
			   "give a new LUN of at least 16 MiB that no host uses",
			   "nothing was written to the spare LUN: %s", err.msg);
	} else {
		try_features(c, dev);
		(void)note_trial(c, dev, "erasing", qualify_release_spare(dev, &err), &err);
	}
	bio_close(dev);
}

/* A writable share has passed the fencing probe.  The set-up check reports why another is read-only. */
static void check_share(struct vm_call *c, const struct vm_datastore_state *d)
{
	if (!vm_datastore_is_usable(d, VM_DATASTORE_READ))
		vm_finding(c, VM_VERDICT_ERROR, d->mountpoint, "see 'hv datastore list'",
			   "the datastore is not available");
	else if (!d->read_only)
		vm_finding(c, VM_VERDICT_OK, d->source, NULL, "holds the datastore at %s, and can fence a host",
			   d->mountpoint);
}

void vm_check_luns(struct vm_call *c)
{
	VM_DATASTORES_AUTO struct vm_datastores *datastores = vm_datastores_survey(c->env, NULL);

	VM_DATASTORES_FOREACH(datastores, d) {
		if (d->kind == &vm_vmfs_kind && d->condition != VM_DATASTORE_UNWATCHED)
			check_datastore(c, d);
		if (d->kind == &vm_nfs_kind && d->condition != VM_DATASTORE_UNWATCHED)
			check_share(c, d);
	}
	if (js_string(c->args, "device"))
		check_device(c, js_string(c->args, "device"));
	if (js_string(c->args, "spare"))
		check_spare(c, js_string(c->args, "spare"));
}
