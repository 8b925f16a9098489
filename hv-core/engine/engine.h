/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Between the files of the QEMU engine. */
#ifndef LUNETTE_HV_ENGINE_H
#define LUNETTE_HV_ENGINE_H

#include <pthread.h>

#include "hv-core/engine/qmp.h"
#include "hv-core/hv-core.h"

int hv_lock_fd(const struct hv_lock *lock);

/* A growing, NULL-terminated vector of strings. */
struct argv {
	char **v;
	size_t n, cap;
	bool failed;            /* out of memory at some point; checked once, at the end */
};

void argv_add(struct argv *a, const char *s);
void argv_addf(struct argv *a, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void argv_free(struct argv *a);

/* What the command line depends on beside the machine and the options. */
struct qemu_host {
	enum hv_accel accel;    /* KVM or TCG */
	int qmp_fd;
	int tmpfs;              /* for shared guest memory; not positive: use a memfd */
	bool (*direct_io)(void *ctx, const char *path);         /* does it take O_DIRECT? */
	void *ctx;
	/* Opens a disk or CD image for a confined QEMU; returns the descriptor or -errno.  NULL: QEMU opens it. */
	int (*open_file)(void *ctx, const char *path, int flags, struct err *err);
	unsigned version;               /* 902 for QEMU 9.2; 0: not needed */
	const char *efi_code;
	int efi_vars_fd, tpm_fd, rom_fd[HV_BOOT_ROMS], floppy_fd[HV_MAX_FLOPPIES];
	struct hv_layout *layout;       /* receives the PCI slots in use; may be NULL */
};

/* Builds a command line, or the -device options of a hot-plugged device. */
struct builder {
	const struct hv_machine *m;
	const struct hv_run_opts *opts;
	const struct qemu_host *host;
	struct argv *a;
	struct err *err;
	struct hv_layout *used;         /* PCI slots taken so far */
	bool hotplug;
	const int *rom_fd;              /* in QEMU: each of hv_boot_roms; 0: none */
	unsigned next_ide, next_sata;   /* ports for drives that cannot stay on their own bus */
};

/* qemu_cpu.c: -cpu, -smp, -m and the memory backends. */
void qemu_add_cpus(struct builder *b);
void qemu_add_memory(struct builder *b, bool shared);

/* qemu_pci.c */
/* Adds the bridge or the ports that the devices are attached to. */
void qemu_add_buses(struct builder *b);
bool qemu_has_pci(const struct builder *b, const char *id);
/* The second is for a device that may be removed while the VM runs. */
int qemu_add_pci(struct builder *b, const char *id, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
int qemu_add_removable_pci(struct builder *b, const char *id, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
void qemu_release_slot(struct hv_layout *l, const char *id);

/* qemu_devices.c */
int qemu_add_seed(struct builder *b);
int qemu_add_adapter(struct builder *b, unsigned ctrl);
int qemu_add_drives(struct builder *b);
int qemu_add_drive(struct builder *b, const struct hv_drive *d);
int qemu_add_nic(struct builder *b, const struct hv_nic *n);
bool qemu_drive_is_removable(const struct hv_machine *m, const struct hv_drive *d);
/* Writes the ID of the pvscsi adapter that @d is on.  False: it is on none. */
bool qemu_drive_pvscsi(const struct hv_machine *m, const struct hv_drive *d, char id[HV_NODE_MAX]);
/* Is it on the lsi53c895a, whose state cannot be saved during a request? */
bool qemu_drive_is_fragile(const struct hv_machine *m, const struct hv_drive *d);
/* The name of a drive's block node: "scsi0-0". */
void qemu_node_name(const struct hv_drive *d, char name[HV_NODE_MAX]);
/* The number of the fdset that holds a drive's file. */
int qemu_fdset(const struct hv_drive *d);
/* Options for blockdev-add; @path NULL: the drive's fdset. */
json_t *qemu_file_node(const struct hv_drive *d, const char *path, bool direct);
/* Opens an image for a confined QEMU.  Returns the file, an NBD socket, or -errno. */
int qemu_open_image(const char *path, int flags, struct err *err);
json_t *qemu_nbd_node(const struct hv_drive *d, const char *fd_name);
int qemu_open_flags(const struct hv_drive *d, bool direct);

/* blkio.c: options for blockdev-add.  @fd is the number that d->blkio_fd has in QEMU. */
#define BLKIO_LIBRARY "lunette-blkio.so"
json_t *qemu_blkio_node(const struct hv_drive *d, int fd);

/* libraries.c: copies a library to memory, because a confined QEMU may not be able to read the file.  The caller closes
 * *@fd, also after a failure. */
int qemu_copy_library(const char *name, int *fd, struct err *err);
/* Returns "LD_PRELOAD=..." with those of the copies that are positive, or NULL; mem_free() it. */
char *qemu_preload_variable(const int *libraries, size_t n);

/* The whole command line; nothing is opened or started.  -EOPNOTSUPP: QEMU lacks the device. */
int qemu_argv(const struct hv_machine *m, const struct hv_run_opts *opts,
	      const struct qemu_host *host, struct argv *out, struct err *err);

bool qemu_shares_memory(const struct hv_machine *m, const struct hv_run_opts *opts);
/* Only a guest that an earlier release has started has one. */
bool qemu_has_local_clock(const struct hv_machine *m);
/* KiB of RAM for @memory_mb under @accel. */
uint64_t qemu_ram_kib(uint64_t memory_mb, enum hv_accel accel);

/* qemu_log.c */
struct qemu_log {
	char line[400], features[800];
	size_t len;
	unsigned lines;
};
/* Logs the complete lines, except those about missing CPU features. */
void qemu_log_add(struct qemu_log *l, const char *text, size_t len);
/* Logs those in one line. */
void qemu_log_features(struct qemu_log *l);

/* confine.c: starts QEMU or swtpm with the user and file access that @managed (may be NULL) asks for.  It may
 * create files and sockets in the directory @tmpfs, unless that is negative. */
struct proc_params;
int confined_spawn(const struct proc_params *p, const struct hv_managed *managed, int tmpfs, pid_t *pid, struct err *err);

/* efi_vars.c: replaces the boot order in an OVMF variable store with @loaders.  False: the format is unknown. */
bool efi_set_boot_entries(uint8_t *store, size_t size, const json_t *loaders);
/* Returns the data of the signature database @name, "db" or "KEK", or NULL. */
const uint8_t *efi_find_database(uint8_t *store, size_t size, const char *name, size_t *len);
/* Appends @data to that database.  False: the store is damaged or full, and may have changed. */
bool efi_extend_database(uint8_t *store, size_t size, const char *name, const uint8_t *data, size_t len);
bool efi_is_store(uint8_t *store, size_t size);

/* efi_certificates.c */
struct efi_certificate {
	const char *database, *name;
	const char *predecessor;        /* the common name of the certificate that it replaces */
	const char *hex;
};
#define EFI_CERTIFICATES 4u
extern const struct efi_certificate efi_certificates[EFI_CERTIFICATES];

/* secure_boot.c: adds those whose predecessor a variable store trusts, and their names to @added (may be NULL). */
bool efi_add_certificates(uint8_t *store, size_t size, json_t *added);

/* firmware.c: QEMU and swtpm work on copies in memory, which survive a remount or move of the VM's files. */
struct state_file {
	const char *suffix;     /* NULL: the VM has none */
	int fd;
	uint32_t saved_crc;
};
struct firmware_relay {
	int sock;               /* to QEMU */
	bool has_thread;
	pthread_t thread;
};
struct firmware {
	pthread_mutex_t mutex;
	struct hv_efi_files efi;
	struct state_file vars, tpm;
	pid_t swtpm;
	int swtpm_sock;
	struct firmware_relay flash, tpm_relay;
	void (*store)(void *ctx);       /* has a change saved; the guest waits meanwhile */
	void *ctx;
	int rom_fd[HV_BOOT_ROMS], floppy_fd[HV_MAX_FLOPPIES];
};
/* Sets the firmware members of @host.  The caller sets f->store first, closes host->tpm_fd and host->efi_vars_fd,
 * and calls firmware_stop() in any case. */
int firmware_start(struct firmware *f, const struct hv_machine *m, const struct hv_managed *managed,
		   struct qemu_host *host, struct err *err);
int firmware_save(struct firmware *f, const char *vmx_path, struct err *err);
/* True once, when swtpm has ended. */
bool firmware_lost_tpm(struct firmware *f);
void firmware_stop(struct firmware *f);

/* firmware_relay.c: each starts a thread, and returns the socket for QEMU. */
int firmware_serve_flash(struct firmware *f, int *qemu_fd, struct err *err);
int firmware_relay_tpm(struct firmware *f, int *qemu_fd, struct err *err);
void firmware_relay_stop(struct firmware_relay *relay);

/* engine_qemu.c: a builder for a device that is added to the running @i. */
struct builder qemu_hotplug_builder(struct hv_instance *i, const struct hv_machine *m, struct argv *a, struct err *err);
/* Adds a copy of @fd to an fdset.  *@number receives its number in QEMU. */
int qemu_add_fd(struct hv_instance *i, int set, int fd, int *number, struct err *err);
/* Has the guest run since before this QEMU, without a reset? */
bool qemu_is_restored(const struct hv_instance *i);
bool qemu_takes_direct_io(void *ctx, const char *path);

#endif
