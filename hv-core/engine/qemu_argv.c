/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* From the model to QEMU's command line.  Pure: what it depends on comes in as arguments. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/mem.h"
#include "common/str.h"
#include "hv-core/engine/engine.h"
#include "hv-core/util.h"

static void push(struct argv *a, char *owned)
{
	char **grown;

	if (!owned) {
		a->failed = true;
		return;
	}
	if (a->n + 2 > a->cap) {
		grown = mem_realloc(a->v, (a->cap + 32) * sizeof(*grown));
		if (!grown) {
			a->failed = true;
			mem_free(owned);
			return;
		}
		a->v = grown;
		a->cap += 32;
	}
	a->v[a->n++] = owned;
	a->v[a->n] = NULL;
}

void argv_add(struct argv *a, const char *s)
{
	push(a, mem_strdup(s));
}

void argv_addf(struct argv *a, const char *fmt, ...)
{
	va_list ap;
	char *s;

	va_start(ap, fmt);
	s = str_vfmt(fmt, ap);
	va_end(ap);
	push(a, s);
}

void argv_free(struct argv *a)
{
	size_t i;

	for (i = 0; i < a->n; i++)
		mem_free(a->v[i]);
	mem_free(a->v);
	memset(a, 0, sizeof(*a));
}

/* In key=value lists a comma is written twice. */
static char *comma_escape(const char *s)
{
	char *out = mem_alloc(2 * strlen(s) + 1), *o = out;

	if (!out)
		return NULL;
	for (; *s; s++) {
		if (*s == ',')
			*o++ = ',';
		*o++ = *s;
	}
	*o = '\0';
	return out;
}

/*
 * With TCG a RAM size that is a multiple of 256 KiB takes a shortcut in QEMU 7.2 that loses dirty
 * pages in live migration (the sync of the dirty bitmap forgets the TLB's dirty state); 8 KiB more
 * than configured avoids it.
 */
uint64_t qemu_ram_kib(uint64_t memory_mb, enum hv_accel accel)
{
	return memory_mb * 1024 + (accel == HV_ACCEL_TCG ? 8 : 0);
}

/* Does another process see the machine's memory? */
bool qemu_shares_memory(const struct hv_machine *m, const struct hv_run_opts *opts)
{
	if (opts->managed)
		return true;
	for (size_t i = 0; i < m->n_drives; i++)
		if (m->drives[i].vhost_fd)
			return true;
	return false;
}

/* With @swap, the first three fields are little-endian. */
static void format_uuid(const uint8_t uuid[16], bool swap, char *text)
{
	static const uint8_t swapped[] = { 3, 2, 1, 0, 5, 4, 7, 6 };

	for (unsigned i = 0; i < 16; i++)
		text += sprintf(text, "%s%02x", i >= 4 && i <= 10 && i % 2 == 0 ? "-" : "",
				uuid[swap && i < 8 ? swapped[i] : i]);
}

void hv_format_smbios_uuid(const struct hv_machine *m, char text[37])
{
	format_uuid(m->uuid, m->hw_version >= 13, text);
}

/* The guest sees the same UUID, serial number and generation ID as on ESXi: licences depend on them. */
static void add_identity(struct builder *b)
{
	const struct hv_machine *m = b->m;
	uint8_t genid[16];
	char text[48];

	if (m->has_uuid) {
		hv_format_smbios_uuid(m, text);
		argv_add(b->a, "-uuid");
		argv_add(b->a, text);
		hv_format_bios_uuid(m->uuid, text);
		argv_add(b->a, "-smbios");
		argv_addf(b->a, "type=1,serial=VMware-%s", text);
	}
	if (m->hardware.vmware) {
		argv_add(b->a, "-smbios");
		argv_addf(b->a, "type=1,manufacturer=VMware,, Inc.,product=%s",
			  m->firmware == HV_FIRMWARE_EFI ? "VMware7,,1" : "VMware Virtual Platform");
	}
	if (m->has_genid) {
		le64_put(genid, m->genid[0]);
		le64_put(genid + 8, m->genid[1]);
		format_uuid(genid, true, text);
		argv_add(b->a, "-device");
		argv_addf(b->a, "vmgenid,guid=%s", text);
	}
}

bool qemu_has_local_clock(const struct hv_machine *m)
{
	return m->hardware.windows_clock && !m->has_rtc_offset;
}

static void add_clock(struct builder *b)
{
	const time_t start = time(NULL) + b->m->rtc_offset_s;
	const bool windows = b->m->hardware.windows_clock;
	char base[48] = "utc";
	struct tm tm;

	if (b->m->rtc_offset_s && gmtime_r(&start, &tm))
		strftime(base, sizeof(base), "%FT%T", &tm);
	else if (qemu_has_local_clock(b->m))
		strcpy(base, "localtime");
	if (b->m->rtc_offset_s || windows) {
		argv_add(b->a, "-rtc");
		argv_addf(b->a, "base=%s%s", base, windows ? ",driftfix=slew" : "");
	}
	if (b->m->hardware.hyperv) {
		argv_add(b->a, "-global");
		argv_add(b->a, "kvm-pit.lost_tick_policy=discard");
	}
}

static const char *machine_type(const struct builder *b, char text[HV_MACHINE_TYPE_MAX])
{
	const unsigned version = b->opts->managed ? b->opts->managed->machine_version : 0;
	const bool q35 = qemu_is_q35(b->m);

	if (hv_machine_keeps_type(b->m))
		return b->m->layout.machine_type;
	if (!version)
		return q35 ? "q35" : "pc";
	(void)snprintf(text, HV_MACHINE_TYPE_MAX, "pc-%s-%u.%u", q35 ? "q35" : "i440fx", HV_MACHINE_MAJOR(version),
		       HV_MACHINE_MINOR(version));
	return text;
}

static void add_vnc(struct builder *b)
{
	const struct hv_vnc *vnc = &b->m->vnc;

	if (!vnc->port && !b->opts->managed)
		return;
	argv_add(b->a, "-vnc");
	if (vnc->port)
		argv_addf(b->a, "%s:%u%s", vnc->address, vnc->port - 5900, *vnc->password ? ",password=on" : "");
	else
		argv_add(b->a, "none");
	if (*vnc->keymap) {
		argv_add(b->a, "-k");
		argv_add(b->a, vnc->keymap);
	}
}

static void add_system(struct builder *b)
{
	const struct hv_machine *m = b->m;
	bool kvm = b->host->accel == HV_ACCEL_KVM, shared = qemu_shares_memory(m, b->opts);
	MEM_AUTO char *name = comma_escape(m->name);
	char type[HV_MACHINE_TYPE_MAX];

	argv_add(b->a, "-name");
	argv_addf(b->a, "guest=%s%s", name ? name : "", m->hardware.numa_nodes ? ",debug-threads=on" : "");
	argv_add(b->a, "-S");
	argv_add(b->a, "-nodefaults");
	argv_add(b->a, "-no-user-config");
	argv_add(b->a, "-sandbox");
	argv_add(b->a, "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny");
	argv_add(b->a, "-machine");
	argv_addf(b->a, "%s,usb=off%s%s%s", machine_type(b, type), m->secure_boot ? ",smm=on" : "",
		  m->hardware.hyperv ? ",hpet=off" : "", shared && !m->hardware.numa_nodes ? ",memory-backend=ram" : "");
	argv_add(b->a, "-accel");
	argv_add(b->a, kvm ? "kvm" : "tcg,thread=multi");
	qemu_add_cpus(b);
	qemu_add_memory(b, shared);
	add_identity(b);
	add_clock(b);
	add_vnc(b);
	argv_add(b->a, "-display");
	argv_add(b->a, "none");
	argv_add(b->a, "-vga");
	argv_add(b->a, m->vga ? "std" : "none");
	argv_add(b->a, "-chardev");
	argv_addf(b->a, "socket,id=qmp,fd=%d", b->host->qmp_fd);
	argv_add(b->a, "-mon");
	argv_add(b->a, "chardev=qmp,mode=control");
}

static void add_firmware(struct builder *b)
{
	if (b->host->efi_code) {
		argv_add(b->a, "-drive");
		argv_addf(b->a, "if=pflash,format=raw,unit=0,readonly=on,file=%s", b->host->efi_code);
		argv_add(b->a, "-drive");
		argv_addf(b->a, "if=pflash,format=raw,unit=1,file.driver=nbd,file.server.type=fd,file.server.str=%d",
			  b->host->efi_vars_fd);
	}
	if (b->m->secure_boot) {
		argv_add(b->a, "-global");
		argv_add(b->a, "driver=cfi.pflash01,property=secure,value=on");
	}
	if (b->host->tpm_fd > 0) {
		argv_add(b->a, "-chardev");
		argv_addf(b->a, "socket,id=tpm,fd=%d", b->host->tpm_fd);
		argv_add(b->a, "-tpmdev");
		argv_add(b->a, "emulator,id=tpm0,chardev=tpm");
		argv_add(b->a, "-device");
		argv_add(b->a, "tpm-tis,tpmdev=tpm0");
	}
}

static void add_floppies(struct builder *b)
{
	for (unsigned i = 0; i < HV_MAX_FLOPPIES; i++) {
		if (!(b->m->hardware.floppies >> i & 1))
			continue;
		argv_add(b->a, "-drive");
		if (b->host->floppy_fd[i])
			argv_addf(b->a, "if=floppy,index=%u,format=raw,readonly=on,file=/proc/self/fd/%d", i, b->host->floppy_fd[i]);
		else
			argv_addf(b->a, "if=floppy,index=%u", i);
	}
}

static void add_boot_delays(struct builder *b)
{
	if (b->m->boot_delay_ms) {
		argv_add(b->a, "-boot");
		argv_addf(b->a, "menu=on,splash-time=%u", (unsigned)b->m->boot_delay_ms);
	}
	if (b->m->boot_retry_ms) {
		argv_add(b->a, "-boot");
		argv_addf(b->a, "reboot-timeout=%u", (unsigned)b->m->boot_retry_ms);
	}
}

static int add_usb(struct builder *b)
{
	int rc = qemu_add_pci(b, "usb", "qemu-xhci,id=usb");

	argv_add(b->a, "-device");
	argv_add(b->a, "usb-tablet");
	return rc;
}

/* A guest that panics keeps running, so that it can write a dump or reboot.  The watchdog is a function of the ISA
 * bridge, and so takes no slot. */
static void add_health_devices(struct builder *b)
{
	argv_add(b->a, "-action");
	argv_add(b->a, "panic=none");
	argv_add(b->a, "-device");
	argv_add(b->a, "pvpanic");
	argv_add(b->a, "-device");
	argv_addf(b->a, "i6300esb,addr=%s.7", qemu_is_q35(b->m) ? "0x1f" : "0x1");
}

static int add_managed_devices(struct builder *b)
{
	int rc = qemu_add_pci(b, "balloon", "virtio-balloon-pci,id=balloon,deflate-on-oom=on%s",
			      b->m->hardware.page_reporting ? ",free-page-reporting=on" : "");

	if (!rc)
		rc = qemu_add_pci(b, "agent", "virtio-serial-pci,max_ports=2");
	argv_add(b->a, "-chardev");
	argv_addf(b->a, "socket,id=agent,fd=%d", b->opts->managed->agent_fd);
	argv_add(b->a, "-device");
	argv_add(b->a, "virtserialport,id=agent,chardev=agent,name=org.qemu.guest_agent.0");
	if (b->opts->managed->incoming) {
		argv_add(b->a, "-incoming");
		argv_add(b->a, "defer");
	}
	if (b->m->hardware.version)
		add_health_devices(b);
	return rc ?: qemu_add_seed(b);
}

static int add_serial(struct builder *b, unsigned port, const struct hv_serial *s)
{
	MEM_AUTO char *target = s->target ? comma_escape(s->target) : NULL;
	const char *colon;

	if (s->kind == HV_SERIAL_NONE)
		return 0;
	if (s->kind != HV_SERIAL_STDIO && s->kind != HV_SERIAL_FD && !target)
		return err_set(b->err, ERR_INVALID, "serial port %u without a target", port);
	argv_add(b->a, "-chardev");
	switch (s->kind) {
	case HV_SERIAL_STDIO:
		argv_addf(b->a, "stdio,id=ser%u,mux=on,signal=off", port);
		break;
	case HV_SERIAL_FILE:
		argv_addf(b->a, "file,id=ser%u,path=%s", port, target);
		break;
	case HV_SERIAL_SOCKET:
		argv_addf(b->a, "socket,id=ser%u,path=%s,server=on,wait=off", port, target);
		break;
	case HV_SERIAL_TCP_SERVER:
	case HV_SERIAL_TCP_CLIENT:
		colon = strrchr(target, ':');
		if (!colon)
			return err_set(b->err, ERR_INVALID, "serial port %u: '%s' without a port", port,
				       target);
		argv_addf(b->a, "socket,id=ser%u,host=%.*s,port=%s,telnet=%s%s", port,
			  (int)(colon - target), target, colon + 1, s->telnet ? "on" : "off",
			  s->kind == HV_SERIAL_TCP_SERVER ? ",server=on,wait=off" :
			  b->host->version >= 902 ? ",reconnect-ms=1000" : ",reconnect=1");
		break;
	case HV_SERIAL_FD:
		argv_addf(b->a, "socket,id=ser%u,fd=%d", port, s->fd);
		break;
	case HV_SERIAL_DISCONNECTED:
		argv_addf(b->a, "null,id=ser%u", port);
		break;
	case HV_SERIAL_NONE:
		break;
	}
	argv_add(b->a, "-device");
	argv_addf(b->a, "isa-serial,chardev=ser%u,index=%u", port, port);
	return 0;
}

static int add_serials(struct builder *b)
{
	static const struct hv_serial terminal = { .kind = HV_SERIAL_STDIO };
	const struct hv_serial *s;
	unsigned i;
	int rc = 0;

	for (i = 0; i < HV_MAX_SERIALS && !rc; i++) {
		s = &b->m->serials[i];
		if (i == 0 && b->opts->serial0_none)
			continue;
		if (i == 0 && b->opts->serial0.kind != HV_SERIAL_NONE)
			s = &b->opts->serial0;
		else if (i == 0 && s->kind == HV_SERIAL_NONE)
			s = &terminal;
		rc = add_serial(b, i, s);
	}
	return rc;
}

int qemu_argv(const struct hv_machine *m, const struct hv_run_opts *opts,
	      const struct qemu_host *host, struct argv *out, struct err *err)
{
	struct hv_layout used = { 0 };
	struct builder b = { .m = m, .opts = opts, .host = host, .a = out, .err = err, .used = host->layout ?: &used,
			     .rom_fd = host->rom_fd };
	size_t i;
	int rc;

	argv_add(out, opts->program ?: hv_qemu_program());
	add_system(&b);
	strcpy(b.used->boot_disk, m->layout.boot_disk);
	b.used->features = m->layout.features;
	b.used->order = m->layout.order;
	memcpy(b.used->port_name, m->layout.port_name, sizeof(m->layout.port_name));
	add_firmware(&b);
	add_boot_delays(&b);
	add_floppies(&b);
	qemu_add_buses(&b);
	rc = qemu_add_drives(&b);
	for (i = 0; i < m->n_nics && opts->net == HV_NET_USER && !rc; i++)
		rc = qemu_add_nic(&b, &m->nics[i]);
	if (!rc && m->usb)
		rc = add_usb(&b);
	if (!rc && opts->managed)
		rc = add_managed_devices(&b);
	if (!rc)
		rc = add_serials(&b);
	if (!rc && out->failed)
		rc = err_set(err, ERR_NOMEM, "command line");
	if (rc)
		argv_free(out);
	return rc;
}
