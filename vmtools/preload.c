/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * lunette-vmport.so, which is preloaded into QEMU.  It adds commands to the vmport device, and the bulk port.
 * It uses symbols that QEMU exports for its modules.  If one is missing, it does nothing and sends no VMTOOLS_HELLO.
 */
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "vmtools/channels.h"

/* From open-vm-tools' backdoor_def.h. */
#define PORT_MAGIC 0x564d5868u
#define BULK_PORT 0x5659u
#define COMMAND_OPTIONS 13
#define COMMAND_MESSAGE 30
#define COMMAND_TIME 46
#define TOLERATED_LAG_US 1000000u

enum { GDB_AX, GDB_BX, GDB_CX, GDB_DX, GDB_SI, GDB_DI, GDB_BP };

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

/* The start of QEMU's MemoryRegionPortio.  Zeroes follow, which also end the list. */
struct port_range {
	uint32_t offset, len;
	unsigned size;
	uint32_t (*read)(void *ctx, uint32_t address);
	void (*write)(void *ctx, uint32_t address, uint32_t value);
	void *zeroes[16];
};

static struct {
	void (*add_notifier)(struct notifier *notifier);
	void (*add_command)(int command, uint32_t (*run)(void *ctx, uint32_t address), void *ctx);
	int (*read_register)(void *cpu, struct byte_array *out, int number);
	int (*write_register)(void *cpu, void *value, int number);
	struct byte_array *(*new_byte_array)(void);
	void (*init_ports)(void *list, void *owner, const struct port_range *ranges, void *ctx, const char *name);
	void (*add_ports)(void *list, void *space, uint32_t first);
	void *(*io_space)(void);
	void (*fetch_registers)(void *cpu);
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

static struct vmtools_registers read_registers(void *cpu)
{
	return (struct vmtools_registers){
		.bx = read_register(cpu, GDB_BX),
		.cx = read_register(cpu, GDB_CX),
		.dx = read_register(cpu, GDB_DX),
		.si = read_register(cpu, GDB_SI),
		.di = read_register(cpu, GDB_DI),
		.bp = read_register(cpu, GDB_BP),
	};
}

static uint64_t now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static uint32_t on_message(void *ctx, uint32_t address)
{
	void *cpu = *find_current_cpu();
	struct vmtools_registers r = read_registers(cpu);

	(void)ctx;
	(void)address;
	vmtools_port_step(&port, &r, now_ns());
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

static uint32_t on_options(void *ctx, uint32_t address)
{
	(void)ctx;
	(void)address;
	return vmtools_port_options(&port, now_ns());
}

/* The guest sets the status in EBX to success beforehand. */
static void transfer_byte(uint8_t *byte, bool from_guest)
{
	void *cpu = *find_current_cpu();
	struct vmtools_registers r;
	bool done;

	if (!cpu)
		return;
	qemu.fetch_registers(cpu);
	if (read_register(cpu, GDB_AX) != PORT_MAGIC)
		return;
	r = read_registers(cpu);
	done = from_guest ? vmtools_port_put_byte(&port, &r, *byte) : vmtools_port_get_byte(&port, &r, byte);
	if (!done)
		write_register(cpu, GDB_BX, VMTOOLS_FAILED);
}

static uint32_t on_bulk_read(void *ctx, uint32_t address)
{
	uint8_t byte = UINT8_MAX;

	(void)ctx;
	(void)address;
	transfer_byte(&byte, false);
	return byte;
}

static void on_bulk_write(void *ctx, uint32_t address, uint32_t value)
{
	uint8_t byte = (uint8_t)value;

	(void)ctx;
	(void)address;
	transfer_byte(&byte, true);
}

static void on_machine_ready(struct notifier *self, void *data)
{
	static const struct port_range bulk = { .len = 1, .size = 1, .read = on_bulk_read, .write = on_bulk_write };
	static void *list[32]; /* room for QEMU's PortioList */

	(void)self;
	(void)data;
	scratch = qemu.new_byte_array();
	qemu.add_command(COMMAND_OPTIONS, on_options, NULL);
	qemu.add_command(COMMAND_MESSAGE, on_message, NULL);
	qemu.add_command(COMMAND_TIME, on_time, NULL);
	qemu.init_ports(list, NULL, &bulk, NULL, "vmport-bulk");
	qemu.add_ports(list, qemu.io_space(), BULK_PORT);
}

static bool find_symbols(void)
{
	qemu.add_notifier = dlsym(RTLD_DEFAULT, "qemu_add_machine_init_done_notifier");
	qemu.add_command = dlsym(RTLD_DEFAULT, "vmport_register");
	qemu.read_register = dlsym(RTLD_DEFAULT, "x86_cpu_gdb_read_register");
	qemu.write_register = dlsym(RTLD_DEFAULT, "x86_cpu_gdb_write_register");
	qemu.new_byte_array = dlsym(RTLD_DEFAULT, "g_byte_array_new");
	qemu.init_ports = dlsym(RTLD_DEFAULT, "portio_list_init");
	qemu.add_ports = dlsym(RTLD_DEFAULT, "portio_list_add");
	qemu.io_space = dlsym(RTLD_DEFAULT, "get_system_io");
	qemu.fetch_registers = dlsym(RTLD_DEFAULT, "cpu_synchronize_state");
	return qemu.add_notifier && qemu.add_command && qemu.read_register && qemu.write_register &&
	       qemu.new_byte_array && qemu.init_ports && qemu.add_ports && qemu.io_space && qemu.fetch_registers &&
	       find_current_cpu();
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
