/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Values that a .vmx may have, but that a change must not introduce, because the host would not apply them.  Only the
 * key that is changed is judged, and only what is new in its value.
 */
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/mem.h"
#include "hv-core/machine.h"

#define NUMBERED "?(sched.)@(ethernet|serial|floppy|scsi|sata|ide|nvme|virtio)"
#define DRIVE "@(scsi|sata|ide|nvme|virtio)+([0-9]):+([0-9])"
#define NIC "ethernet+([0-9])"

struct setting {
	const struct hv_change *change;
	const char *key, *value;
	const char *former;   /* "" if the key is new */
	char device[KEY_MAX]; /* the key up to its first dot */
};

/* Returns why the value would not be applied, or NULL. */
typedef const char *judge(const struct setting *s);

static bool matches(const char *pattern, const char *text)
{
	return fnmatch(pattern, text, FNM_EXTMATCH | FNM_CASEFOLD) == 0;
}

/* A drive is read by the spelling that its key "present" has. */
static const char *judge_leading_zero(const struct setting *s)
{
	char key[2 * KEY_MAX];

	snprintf(key, sizeof(key), "%s.present", s->device);
	if (matches(DRIVE, s->device) && dict_get(s->change->former, key))
		return NULL;
	return "write the number of the device without leading zeros";
}

/* A disk that gets another node takes its keys along. */
static bool is_moved_disk(const struct setting *s)
{
	const struct hv_drive *d = hv_machine_drive(s->change->after, s->device);
	const struct hv_machine *before = s->change->before;

	for (size_t i = 0; d && d->path && i < before->n_drives; i++)
		if (before->drives[i].path && strcmp(before->drives[i].path, d->path) == 0)
			return strcmp(before->drives[i].node, d->node) != 0 && before->drives[i].mode == d->mode;
	return false;
}

static const char *judge_mode(const struct setting *s)
{
	if (strcasecmp(s->value, hv_disk_mode_to_str(HV_MODE_INDEP_NONPERSISTENT)) != 0 || is_moved_disk(s))
		return NULL;
	return "the VM could not start; use persistent, and discard changes with a snapshot";
}

static const char *judge_drive_flag(const struct setting *s)
{
	return dict_bool(s->value) >= 0 || is_moved_disk(s) ? NULL : "expected TRUE or FALSE";
}

/* The adapters vmxnet and flexible begin as a vlance on ESXi too. */
static const char *judge_nic_model(const struct setting *s)
{
	enum hv_nic_model model;

	if (!hv_nic_model_parse(s->value, &model) || list_position("vmxnet,flexible", s->value) >= 0)
		return NULL;
	return "expected vmxnet3, virtio, e1000, e1000e or vlance";
}

static const char *judge_address_type(const struct setting *s)
{
	return list_position("static,generated,vpx", s->value) >= 0 ? NULL : "expected static, generated or vpx";
}

static const char *judge_address(const struct setting *s)
{
	const struct hv_machine *m = s->change->after;
	char name[KEY_MAX];
	uint8_t mac[6];

	if (!hv_parse_mac(s->value, mac))
		return "it is not a MAC address";
	for (const struct hv_nic *n = m->nics; n < m->nics + m->n_nics; n++) {
		snprintf(name, sizeof(name), "ethernet%u", n->index);
		if (strcasecmp(name, s->device) == 0 && memcmp(mac, n->mac, sizeof(mac)) != 0)
			return matches("*.address", s->key) ? "also set the NIC's addressType to static"
							    : "also set the NIC's addressType to generated";
	}
	return NULL;
}

static bool are_new_words_valid(const struct setting *s, bool (*is_valid)(const struct setting *s, const char *word))
{
	char word[KEY_MAX];

	for (const char *at = s->value; *(at += strspn(at, ", ")); at += strcspn(at, ", ")) {
		snprintf(word, sizeof(word), "%.*s", (int)strcspn(at, ", "), at);
		if (list_position(s->former, word) < 0 && !is_valid(s, word))
			return false;
	}
	return true;
}

static bool is_boot_device(const struct setting *s, const char *word)
{
	(void)s;
	return matches("@(hdd|cdrom|floppy|ethernet?([0-9]))", word);
}

static const char *judge_boot_order(const struct setting *s)
{
	return are_new_words_valid(s, is_boot_device) ? NULL : "expected a list of hdd, cdrom, floppy and ethernetN";
}

static bool is_disk(const struct setting *s, const char *word)
{
	const struct hv_drive *d = hv_machine_drive(s->change->after, word);

	return d ? d->kind == HV_DRIVE_DISK : s->change->disk_follows && matches(DRIVE, word);
}

static const char *judge_disk_order(const struct setting *s)
{
	return are_new_words_valid(s, is_disk) ? NULL : "expected a list of the VM's disks, such as scsi0:0";
}

/* Properties with a value cannot be examined.  A host without QEMU can still edit a VM. */
static const char *judge_cpu_model(const struct setting *s)
{
	MEM_AUTO char *model = mem_strdup(s->value);
	struct hv_cpu_support cpu;
	struct err ignored;

	if (model && strchr(model, '='))
		model[strcspn(model, ",")] = '\0';
	if (!model || hv_cpu_examine(HV_ACCEL_AUTO, NULL, model, &cpu, &ignored) || cpu.level)
		return NULL;
	return "QEMU has no such CPU model or feature on this host; see 'qemu-system-x86_64 -cpu help'";
}

static const char *judge_machine_type(const struct setting *s)
{
	const bool q35 = qemu_is_q35(s->change->after);

	if (!matches(q35 ? "*q35*" : "@(pc|pc-i440fx-*)", s->value))
		return q35 ? "the VM needs a type pc-q35-VERSION" : "the VM needs a type pc-i440fx-VERSION";
	if (!hv_qemu_lacks_machine_type(s->value))
		return NULL;
	return "QEMU has no such machine type on this host; see 'qemu-system-x86_64 -machine help'";
}

static const struct rule {
	const char *keys;
	judge *judge;
} rules[] = {
	{ NUMBERED "?(+([0-9]):)0+([0-9])?(:+([0-9])).*", judge_leading_zero },
	{ DRIVE ".mode", judge_mode },
	{ DRIVE ".backupOptional", judge_drive_flag },
	{ NIC ".virtualDev", judge_nic_model },
	{ NIC ".addressType", judge_address_type },
	{ NIC ".?(generated)address", judge_address },
	{ "bios.bootOrder", judge_boot_order },
	{ "bios.hddOrder", judge_disk_order },
	{ "lunette.cpuModel", judge_cpu_model },
	{ "lunette.machineType", judge_machine_type },
};

int hv_change_check(const struct hv_change *change, const char *key, const char *value, struct err *err)
{
	struct setting s = { change, key, value, dict_get(change->former, key) ?: "", "" };

	if (!value || !*value || strcmp(value, s.former) == 0)
		return 0;
	snprintf(s.device, sizeof(s.device), "%.*s", (int)strcspn(key, "."), key);
	for (const struct rule *rule = rules; rule < rules + ARRAY_LEN(rules); rule++) {
		const char *why = matches(rule->keys, key) ? rule->judge(&s) : NULL;

		if (why)
			return err_set(err, ERR_INVALID, "%s = \"%.60s\" is not applied: %s", key, value, why);
	}
	return 0;
}
