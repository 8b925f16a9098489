/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * lunette-vmport.so, which is preloaded into QEMU.  It adds two commands to the vmport device: messages and the time.
 * It uses symbols that QEMU exports for its modules.  If one is missing, it does nothing and sends no VMTOOLS_HELLO.
 */
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "vmtools/channels.h"

/* From open-vm-tools' backdoor_def.h. */
#define PORT_MAGIC 0x564d5868u
#define COMMAND_MESSAGE 30
#define COMMAND_TIME 46
#define TOLERATED_LAG_US 1000000u

enum { GDB_BX = 1, GDB_CX, GDB_DX, GDB_SI, GDB_DI };

/* GLib's GByteArray. */
struct byte_array {
	uint8_t *data;
	unsigned len;
};

/* QEMU's Notifier. */
struct notifier {
	void (*notify)(struct notifier *self, void *data);
	void *list[2];
};

static struct {
	void (*add_notifier)(struct notifier *notifier);
	void (*add_command)(int command, uint32_t (*run)(void *ctx, uint32_t address), void *ctx);
	int (*read_register)(void *cpu, struct byte_array *out, int number);
	int (*write_register)(void *cpu, void *value, int number);
	struct byte_array *(*new_byte_array)(void);
} qemu;

/* QEMU's main lock protects both. */
static struct vmtools_port port;
static struct byte_array *scratch;

/* The variable is thread-local. */
static void **find_current_cpu(void)
{
	return dlsym(RTLD_DEFAULT, "current_cpu");
}

static uint32_t read_register(void *cpu, int number)
{
	uint32_t value = 0;

	scratch->len = 0;
	qemu.read_register(cpu, scratch, number);
	if (scratch->len >= sizeof(value))
		memcpy(&value, scratch->data, sizeof(value));
	return value;
}

static void write_register(void *cpu, int number, uint64_t value)
{
	qemu.write_register(cpu, &value, number);
}

static uint32_t on_message(void *ctx, uint32_t address)
{
	void *cpu = *find_current_cpu();
	struct vmtools_registers r;
	struct timespec now;

	(void)ctx;
	(void)address;
	r.bx = read_register(cpu, GDB_BX);
	r.cx = read_register(cpu, GDB_CX);
	r.dx = read_register(cpu, GDB_DX);
	r.si = read_register(cpu, GDB_SI);
	r.di = read_register(cpu, GDB_DI);
	clock_gettime(CLOCK_MONOTONIC, &now);
	vmtools_port_step(&port, &r, (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec);
	write_register(cpu, GDB_BX, r.bx);
	write_register(cpu, GDB_CX, r.cx);
	write_register(cpu, GDB_DX, r.dx);
	write_register(cpu, GDB_SI, r.si);
	write_register(cpu, GDB_DI, r.di);
	return PORT_MAGIC;
}

static uint32_t on_time(void *ctx, uint32_t address)
{
	void *cpu = *find_current_cpu();
	struct timespec now;

	(void)ctx;
	(void)address;
	clock_gettime(CLOCK_REALTIME, &now);
	write_register(cpu, GDB_SI, (uint64_t)now.tv_sec >> 32);
	write_register(cpu, GDB_DX, (uint32_t)now.tv_sec);
	write_register(cpu, GDB_BX, (uint64_t)now.tv_nsec / 1000);
	write_register(cpu, GDB_CX, TOLERATED_LAG_US);
	return PORT_MAGIC;
}

static void on_machine_ready(struct notifier *self, void *data)
{
	(void)self;
	(void)data;
	scratch = qemu.new_byte_array();
	qemu.add_command(COMMAND_MESSAGE, on_message, NULL);
	qemu.add_command(COMMAND_TIME, on_time, NULL);
}

static bool find_symbols(void)
{
	qemu.add_notifier = dlsym(RTLD_DEFAULT, "qemu_add_machine_init_done_notifier");
	qemu.add_command = dlsym(RTLD_DEFAULT, "vmport_register");
	qemu.read_register = dlsym(RTLD_DEFAULT, "x86_cpu_gdb_read_register");
	qemu.write_register = dlsym(RTLD_DEFAULT, "x86_cpu_gdb_write_register");
	qemu.new_byte_array = dlsym(RTLD_DEFAULT, "g_byte_array_new");
	return qemu.add_notifier && qemu.add_command && qemu.read_register && qemu.write_register &&
	       qemu.new_byte_array && find_current_cpu();
}

__attribute__((constructor)) static void attach(void)
{
	static struct notifier ready = { .notify = on_machine_ready };
	const struct vmtools_frame hello = { .type = VMTOOLS_HELLO, .sequence = VMTOOLS_LINK_VERSION };
	const char *link = getenv(VMTOOLS_LINK_VARIABLE);

	if (!link || !find_symbols())
		return;
	port.link = (int)strtol(link, NULL, 10);
	if (!vmtools_send(port.link, hello, NULL, 0, MSG_DONTWAIT))
		qemu.add_notifier(&ready);
}
