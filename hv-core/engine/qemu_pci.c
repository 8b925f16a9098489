/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Assigns PCI slots.  On i440fx a slot is an address on the root bus.  The root bus of q35 has no hot plug, so there it
 * is an address behind a bridge; or, with HV_LAYOUT_PORTS, on the root bus or one of the PCI Express ports.
 */
#include <stdio.h>
#include <string.h>

#include "hv-core/engine/engine.h"

#define FUNCTIONS 8u

static bool has_ports(const struct hv_machine *m)
{
	return m->layout.features & HV_LAYOUT_PORTS;
}

bool qemu_is_q35(const struct hv_machine *m)
{
	return m->secure_boot || has_ports(m);
}

void qemu_add_buses(struct builder *b)
{
	if (!has_ports(b->m)) {
		if (b->m->secure_boot) {
			argv_add(b->a, "-device");
			argv_add(b->a, "pci-bridge,id=bridge,chassis_nr=1,shpc=off,addr=0x2");
		}
		return;
	}
	/* With ACPI hot plug, the guest would not see the numbers of the ports. */
	argv_add(b->a, "-global");
	argv_add(b->a, "ICH9-LPC.acpi-pci-hotplug-with-bridge-support=off");
	for (unsigned i = HV_FIRST_PORT; i < HV_PCI_SLOTS; i++) {
		argv_add(b->a, "-device");
		argv_addf(b->a, "pcie-root-port,id=port%u,chassis=%u,slot=%u,addr=0x%x.%u,multifunction=on", i, i,
			  b->m->layout.port_name[i] ?: i, HV_FIRST_PORT + (i - HV_FIRST_PORT) / FUNCTIONS,
			  i % FUNCTIONS);
	}
}

/* Returns 0 if @id has no slot. */
static unsigned find_slot(const struct hv_layout *l, const char *id)
{
	return hv_layout_find(l, id, HV_FIRST_SLOT);
}

bool qemu_has_pci(const struct builder *b, const char *id)
{
	return find_slot(b->used, id) != 0;
}

static unsigned free_slot(const struct builder *b, unsigned first)
{
	for (unsigned i = first; i < HV_PCI_SLOTS; i++)
		if (!*b->m->layout.slot[i] && !*b->used->slot[i])
			return i;
	return 0;
}

/* A NIC that replaces one from ESXi gets its name, and other devices leave that port alone. */
static unsigned free_port(const struct builder *b, const char *id)
{
	const bool nic = strncmp(id, "net", 3) == 0;

	for (unsigned i = HV_FIRST_PORT; (i = free_slot(b, i)) != 0; i++)
		if (nic == (b->m->layout.port_name[i] != 0))
			return i;
	return free_slot(b, HV_FIRST_PORT);
}

/* A device keeps its slot from the last run, so that the guest keeps its interface names. */
static unsigned take_slot(struct builder *b, const char *id, bool removable)
{
	unsigned slot = find_slot(&b->m->layout, id);

	if (!slot && has_ports(b->m) && (removable || b->hotplug))
		slot = free_port(b, id);
	if (!slot && !(has_ports(b->m) && b->hotplug))
		slot = free_slot(b, HV_FIRST_SLOT);
	if (slot)
		snprintf(b->used->slot[slot], HV_NODE_MAX, "%s", id);
	return slot;
}

void qemu_release_slot(struct hv_layout *l, const char *id)
{
	*l->slot[find_slot(l, id)] = '\0';
}

__attribute__((format(printf, 4, 0))) static int add_device(struct builder *b, const char *id, bool removable,
							    const char *fmt, va_list ap)
{
	const unsigned slot = take_slot(b, id, removable);
	char device[256], address[32] = "";

	if (!slot && has_ports(b->m) && b->hotplug)
		return err_set(
			b->err, ERR_RANGE,
			"cannot add %s while the VM runs: its %u PCI Express ports are in use; power it off first", id,
			HV_PCI_SLOTS - HV_FIRST_PORT);
	if (!slot)
		return err_set(b->err, ERR_RANGE,
			       "cannot add %s: a VM has at most %u PCI devices; put disks on a SCSI adapter", id,
			       HV_PCI_SLOTS - HV_FIRST_SLOT);
	vsnprintf(device, sizeof(device), fmt, ap);
	if (has_ports(b->m) && slot >= HV_FIRST_PORT)
		snprintf(address, sizeof(address), ",bus=port%u,addr=0x0", slot);
	else if (b->opts->managed || *b->m->layout.machine_type || qemu_is_q35(b->m) ||
		 b->m->layout.order == HV_ORDER_ESXI)
		snprintf(address, sizeof(address), "%s,addr=0x%x",
			 b->m->secure_boot && !has_ports(b->m) ? ",bus=bridge" : "", slot);
	argv_add(b->a, "-device");
	argv_addf(b->a, "%s%s", device, address);
	return 0;
}

int qemu_add_pci(struct builder *b, const char *id, const char *fmt, ...)
{
	va_list ap;
	int r;

	va_start(ap, fmt);
	r = add_device(b, id, false, fmt, ap);
	va_end(ap);
	return r;
}

int qemu_add_removable_pci(struct builder *b, const char *id, const char *fmt, ...)
{
	va_list ap;
	int r;

	va_start(ap, fmt);
	r = add_device(b, id, true, fmt, ap);
	va_end(ap);
	return r;
}
