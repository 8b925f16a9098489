/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The model of a machine: what of a .vmx matters for running it. */
#include <ctype.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/log.h"
#include "common/mem.h"
#include "common/str.h"
#include "hv-core/machine.h"
#include "hv-core/util.h"
#include "snapshot/snapshot.h"

const char *model_get(const struct model *x, const char *fmt, ...)
{
	char key[KEY_MAX];
	va_list ap;

	va_start(ap, fmt);
	(void)vsnprintf(key, sizeof(key), fmt, ap);
	va_end(ap);
	return dict_get(x->d, key);
}

int model_bool(const struct model *x, bool def, bool *out, const char *fmt, ...)
{
	char key[KEY_MAX];
	const char *v;
	va_list ap;

	va_start(ap, fmt);
	(void)vsnprintf(key, sizeof(key), fmt, ap);
	va_end(ap);
	v = dict_get(x->d, key);
	*out = v && *v ? dict_bool(v) == 1 : def;
	if (v && *v && dict_bool(v) < 0)
		return err_set(x->err, ERR_INVALID, "%s = \"%.60s\": expected TRUE or FALSE", key, v);
	return 0;
}

static int read_uuid(const struct model *x)
{
	const char *v = dict_get(x->d, "uuid.bios"), *p;
	unsigned n = 0;

	if (!v || !*v)
		return 0;
	for (p = v; *p; p++) {
		unsigned c = (unsigned char)*p, digit;

		if (c == ' ' || c == '-')
			continue;
		if (!isxdigit((int)c) || n == 32)
			break;
		digit = c <= '9' ? c - '0' : (c | 0x20) - 'a' + 10;
		x->m->uuid[n / 2] = (uint8_t)((unsigned)x->m->uuid[n / 2] << 4 | digit);
		n++;
	}
	if (*p || n != 32)
		return err_set(x->err, ERR_INVALID, "uuid.bios = \"%.80s\": expected 16 hex bytes", v);
	x->m->has_uuid = true;
	return 0;
}

static int read_cpus(const struct model *x)
{
	const uint64_t cpus = (uint64_t)model_value(x, "numvcpus");
	const uint64_t cores = (uint64_t)model_value(x, "cpuid.coresPerSocket");

	if (cpus % cores)
		return err_set(x->err, ERR_INVALID,
			       "cpuid.coresPerSocket = \"%llu\" doesn't divide numvcpus (%llu)",
			       (unsigned long long)cores, (unsigned long long)cpus);
	x->m->cpus = (unsigned)cpus;
	x->m->cores_per_socket = (unsigned)cores;
	return 0;
}

static int read_general(const struct model *x)
{
	const char *v = dict_get(x->d, "config.version");
	struct hv_machine *m = x->m;
	int rc;

	rc = dict_get(x->d, "encryption.data") ? snap_vmx_check(x->d, "configuration", x->err) : 0;
	if (rc)
		return rc;
	if (!v || strcmp(v, "8") != 0)
		return err_set(x->err, ERR_INVALID, "config.version is %.40s, expected \"8\"",
			       v ? v : "missing");
	rc = model_check_settings(x);
	if (rc)
		return rc;
	m->memory_mb = (uint64_t)model_value(x, "memSize");
	if (m->memory_mb % 4)
		return err_set(x->err, ERR_INVALID, "memsize = \"%llu\": expected a multiple of 4",
			       (unsigned long long)m->memory_mb);
	rc = read_cpus(x);
	if (!rc)
		rc = read_uuid(x);
	if (!rc)
		rc = model_bool(x, true, &m->clean_shutdown, "cleanShutdown");
	m->firmware = (enum hv_firmware)model_value(x, "firmware");
	m->disk_uuids = model_value(x, "disk.EnableUUID");
	m->vga = model_value(x, "svga.present");
	v = dict_get(x->d, "checkpoint.vmState");
	m->suspended = v && *v;
	return rc;
}

static int read_names(const struct model *x, const char *vmx_path)
{
	const char *v = dict_get(x->d, "displayName"), *base = path_basename(vmx_path);
	const char *os = dict_get(x->d, "guestOS");
	struct hv_machine *m = x->m;
	size_t n = strlen(base);

	m->is_template = str_ends_nocase(base, ".vmtx");
	n -= m->is_template ? 5 : 0;
	m->vmx_path = mem_strdup(vmx_path);
	m->dir = path_dirname(vmx_path);
	m->guest_os = mem_strdup(os ? os : "");
	if (v && *v)
		m->name = mem_strdup(v);
	else
		m->name = str_fmt("%.*s", (int)(str_ends_nocase(base, ".vmx") ? n - 4 : n), base);
	if (!m->vmx_path || !m->dir || !m->guest_os || !m->name)
		return err_set(x->err, ERR_NOMEM, "machine");
	return 0;
}

int hv_machine_from_dict(const struct dict *d, const char *vmx_path, struct snap_store *s, struct hv_machine **out,
			 struct err *err)
{
	struct model x = { .d = d, .err = err };
	int rc;

	*out = NULL;
	x.m = mem_zalloc(sizeof(*x.m));
	if (!x.m)
		return err_set(err, ERR_NOMEM, "machine");
	x.m->store = s;
	x.m->warnings = json_array();
	x.m->rejected = json_object();
	x.m->efi_loaders = json_array();
	rc = read_names(&x, vmx_path);
	if (!rc)
		rc = read_general(&x);
	if (!rc)
		rc = model_devices(&x);
	if (!rc)
		rc = model_settings(&x);
	if (rc) {
		err_wrap(err, "%s", vmx_path);
		hv_machine_free(x.m);
		return rc;
	}
	model_check_keys(&x);
	*out = x.m;
	return 0;
}

int hv_machine_load(const char *vmx_path, struct snap_store *s, struct hv_machine **out, struct err *err)
{
	struct dict *d;
	int rc;

	*out = NULL;
	rc = hv_dict_read(vmx_path, &d, err);
	if (rc)
		return rc;
	if (dict_junk_lines(d))
		log_warn("hv", "%s: %zu lines are not of the form key = value", vmx_path, dict_junk_lines(d));
	rc = hv_machine_from_dict(d, vmx_path, s, out, err);
	dict_free(d);
	return rc;
}

void hv_machine_free(struct hv_machine *m)
{
	size_t i;

	if (!m)
		return;
	for (i = 0; i < m->n_drives; i++) {
		mem_free(m->drives[i].file);
		mem_free(m->drives[i].path);
		mem_free(m->drives[i].extent_path);
	}
	for (i = 0; i < HV_MAX_SERIALS; i++)
		mem_free(m->serials[i].target);
	for (i = 0; i < HV_MAX_FLOPPIES; i++)
		mem_free(m->floppies[i]);
	for (i = 0; i < m->n_nics; i++) {
		mem_free(m->nics[i].network);
		mem_free(m->nics[i].allowed_macs);
	}
	json_decref(m->warnings);
	json_decref(m->rejected);
	json_decref(m->efi_loaders);
	mem_free(m->boot_order);
	mem_free(m->hdd_order);
	mem_free(m->drives);
	mem_free(m->name);
	mem_free(m->vmx_path);
	mem_free(m->dir);
	mem_free(m->guest_os);
	mem_free(m);
}

struct hv_drive *hv_machine_drive(const struct hv_machine *m, const char *node)
{
	for (size_t i = 0; i < m->n_drives; i++)
		if (strcasecmp(m->drives[i].node, node) == 0)
			return &m->drives[i];
	return NULL;
}

char *hv_sibling_path(const char *vmx_path, const char *suffix)
{
	const char *dot = strrchr(path_basename(vmx_path), '.');

	return str_fmt("%.*s%s", (int)(dot ? (size_t)(dot - vmx_path) : strlen(vmx_path)), vmx_path, suffix);
}

/* "60 00 C2 9..." to plain digits; anything that isn't 16 bytes is left out. */
static void take_uuid(const char *s, char out[33])
{
	char digits[33];
	size_t n = 0;

	for (; *s; s++) {
		if (*s == ' ' || *s == '-')
			continue;
		if (!isxdigit((unsigned char)*s) || n == 32)
			return;
		digits[n++] = (char)tolower((unsigned char)*s);
	}
	if (n != 32)
		return;
	digits[32] = '\0';
	memcpy(out, digits, sizeof(digits));
}

/* The whole chain is opened; what lies in one flat file can be used as that. */
static int look_at(struct hv_drive *drive, struct snap_disk *d, struct err *err)
{
	struct snap_link_info info = { .uuid = NULL };
	const char *file = NULL;
	int rc = 0;

	for (unsigned i = snap_disk_nlinks(d); i-- > 0 && !rc && !info.uuid;) {
		rc = snap_disk_link(d, i, &info, err);
		if (i == snap_disk_nlinks(d) - 1)
			drive->read_only = info.read_only;
	}
	if (!rc)
		rc = snap_disk_sector_size(d, &drive->sector_bytes, err);
	if (rc)
		return rc;
	drive->uuid[0] = '\0';
	if (info.uuid)
		take_uuid(info.uuid, drive->uuid);
	drive->capacity_bytes = snap_disk_bytes(d);
	drive->unclean = snap_disk_is_unclean(d);
	mem_free(drive->extent_path);
	drive->extent_path = NULL;
	if (!snap_disk_is_plain(d, &file))
		return 0;
	drive->extent_path = mem_strdup(file);
	return drive->extent_path ? 0 : err_set(err, ERR_NOMEM, "%s", drive->path);
}

static void look_at_descriptor(void *ctx, const struct snap_extent_info *x)
{
	struct hv_drive *drive = ctx;

	drive->capacity_bytes = x->disk_bytes;
	drive->uuid[0] = '\0';
	if (x->uuid)
		take_uuid(x->uuid, drive->uuid);
}

static int open_disk(struct snap_store *s, struct hv_drive *drive, struct err *err)
{
	struct snap_disk *d;
	int rc;

	/* Another VM may be writing to it. */
	if (drive->multi_writer)
		return snap_disk_read_extents(s, drive->path, look_at_descriptor, drive, err);
	rc = snap_disk_open(s, drive->path, SNAP_OPEN_UNCLEAN, &d, err);
	if (!rc) {
		rc = look_at(drive, d, err);
		(void)snap_disk_close(d, NULL);
	}
	return rc;
}

static int measure_disk(struct snap_store *s, struct hv_drive *drive, struct err *err)
{
	return snap_disk_read_bytes(s, drive->path, &drive->capacity_bytes, err);
}

/* In a copied directory, the name of a disk on another datastore can lead to its namesake. */
int hv_drive_check_distinct(const struct hv_machine *m, const struct hv_drive *d, struct err *err)
{
	for (const struct hv_drive *other = m->drives; d->kind == HV_DRIVE_DISK && other < d; other++)
		if (other->kind == HV_DRIVE_DISK && strcmp(other->path, d->path) == 0)
			return err_set(err, ERR_EXISTS,
				       "\"%s\" leads to the disk of %s; mount its datastore, or correct the name",
				       d->file, other->node);
	return 0;
}

static int each_disk(struct hv_machine *m, int (*look)(struct snap_store *s, struct hv_drive *drive, struct err *err),
		     struct err *err)
{
	struct snap_store *s = m->store;
	int rc = s ? 0 : snap_store_host(&s, err);

	if (rc)
		return rc;
	for (size_t i = 0; i < m->n_drives && !rc; i++) {
		struct hv_drive *d = &m->drives[i];

		if (d->kind != HV_DRIVE_DISK)
			continue;
		rc = look(s, d, err);
		if (!rc && look == open_disk)
			rc = hv_drive_check_distinct(m, d, err);
		if (rc)
			err_wrap(err, "%s%u:%u", hv_bus_to_str(d->bus), d->ctrl, d->unit);
	}
	if (!m->store)
		snap_store_close(s);
	return rc;
}

int hv_machine_open_disks(struct hv_machine *m, struct err *err)
{
	return each_disk(m, open_disk, err);
}

int hv_machine_measure_disks(struct hv_machine *m, struct err *err)
{
	return each_disk(m, measure_disk, err);
}

const struct hv_drive *hv_machine_multi_writer(const struct hv_machine *m)
{
	for (size_t i = 0; i < m->n_drives; i++)
		if (m->drives[i].multi_writer)
			return &m->drives[i];
	return NULL;
}

void hv_machine_check_media(struct hv_machine *m)
{
	for (size_t i = 0; i < m->n_drives; i++) {
		struct hv_drive *d = &m->drives[i];
		struct stat st;
		int fd;

		if (d->kind != HV_DRIVE_CDROM || !d->path)
			continue;
		fd = open(d->path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
		if (fd >= 0 && !fstat(fd, &st) && (S_ISREG(st.st_mode) || S_ISBLK(st.st_mode))) {
			close(fd);
			continue;
		}
		log_warn("hv", "%s%u:%u: %s: %s: the CD drive is empty", hv_bus_to_str(d->bus), d->ctrl, d->unit, d->path,
			 fd < 0 ? strerror(errno) : "is no image");
		if (fd >= 0)
			close(fd);
		mem_free(d->path);
		d->path = NULL;
	}
}
