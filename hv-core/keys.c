/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Finds the keys of a .vmx that have no effect, so that a warning can name them. */
#include <ctype.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "hv-core/machine.h"

#define SHAPE_MAX 128

/* The keys that apply, other than those of setting_table.c.  Patterns are in lower case.  "#" stands for a number. */
static const char *const applied[] = { ".encoding",
				       "config.version",
				       "uuid.bios",
				       "cleanshutdown",
				       "checkpoint.*",
				       "vm.genid*",
				       "vmgencounter.enable",
				       "rtc.difffromutc",
				       "remotedisplay.vnc.ip",
				       "remotedisplay.vnc.password",
				       "remotedisplay.vnc.key*",
				       "remotedisplay.vnc.nopassword",
				       "sched.cpu.affinity",
				       "numa.nodeaffinity",
				       "guestinfo.*",
				       "usb.present",
				       "ehci.present",
				       "usb_xhci.present",
				       "lunette.*",
				       "snapshot.*",
				       "workingdir",
				       "scsi#.present",
				       "scsi#.virtualdev",
				       "scsi#.sharedbus",
				       "sata#.present",
				       "nvme#.present",
				       "ide#.present",
				       "virtio#.present",
				       "*#:#.present",
				       "*#:#.filename",
				       "*#:#.devicetype",
				       "*#:#.mode",
				       "*#:#.startconnected",
				       "*#:#.clientdevice",
				       "*#:#.sharing",
				       "*#:#.backupoptional",
				       "ethernet#.present",
				       "ethernet#.virtualdev",
				       "ethernet#.networkname",
				       "ethernet#.*address*",
				       "ethernet#.startconnected",
				       "ethernet#.allowguestmacs",
				       "serial#.*",
				       "floppy#.*",
				       "hpet#.present" };

/* Records and internal devices of VMware products, which do not change how a guest runs. */
static const char *const bookkeeping[] = { "annotation",
					   "nvram",
					   "extendedconfigfile",
					   "uuid.*",
					   "vc.uuid",
					   "vm.createdate",
					   "virtualhw.*",
					   "guestos*",
					   "pcibridge#.*",
					   "vmci#.*",
					   "*.pcislotnumber",
					   "*.saswwid",
					   "*.redo",
					   "*.autodetect",
					   "*.allowguestconnectioncontrol",
					   "svga.*",
					   "svga#.*",
					   "vmotion.*",
					   "migrate.*",
					   "numa.autosize*",
					   "*.cookie",
					   "sched.swap.*",
					   "softpoweroff",
					   "powertype.*",
					   "tools.guest.*",
					   "tools.upgrade.*",
					   "tools.remindinstall",
					   "tools.capability.*",
					   "toolsinstallmanager.*",
					   "toolscripts.*",
					   "monitor.phys_bits_used",
					   "*cpuid.#",
					   "evccompatibilitymode",
					   "vmware.tools.*",
					   "vmxstats.*",
					   "viv.moid",
					   "log.*",
					   "logging",
					   "remotedisplay.maxconnections",
					   "usb:#.*",
					   "usb*.autoconnect",
					   "usb_xhci:#.*",
					   "ethernet#.uptcompatibility",
					   "ethernet#.dvs.*",
					   "templatevm",
					   "ftcpt.*",
					   "replay.*",
					   "unity.*",
					   "gui.*",
					   "isolation.*" };

static bool matches(const char *key, const char *const *patterns, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if ((*patterns[i] == '*' || *patterns[i] == *key) && fnmatch(patterns[i], key, 0) == 0)
			return true;
	return false;
}

/* The key as the patterns have it. */
static void shape_of(const char *key, char shape[SHAPE_MAX])
{
	size_t n = 0;

	for (; *key && n + 1 < SHAPE_MAX; key++) {
		if (!isdigit((unsigned char)*key))
			shape[n++] = (char)tolower((unsigned char)*key);
		else if (!n || shape[n - 1] != '#')
			shape[n++] = '#';
	}
	shape[n] = '\0';
}

bool hv_key_is_passive(const char *key)
{
	static const char *const structural[] = { "*.pcislotnumber", "*.present",	   "*.filename", "ethernet#.*",
						  "nvram",	     "extendedconfigfile", "uuid.*",	 "vc.uuid" };
	char shape[SHAPE_MAX];

	if (hv_setting_find(key))
		return false;
	shape_of(key, shape);
	return !matches(shape, applied, ARRAY_LEN(applied)) && !matches(shape, structural, ARRAY_LEN(structural));
}

static bool is_known(const char *key)
{
	char shape[SHAPE_MAX];

	if (hv_setting_find(key))
		return true;
	shape_of(key, shape);
	return matches(shape, applied, ARRAY_LEN(applied)) || matches(shape, bookkeeping, ARRAY_LEN(bookkeeping));
}

bool hv_key_is_public(const char *key)
{
	static const char *const for_guests[] = { "guestinfo.*",
						  "machine.id",
						  "lunette.customization*",
						  "lunette.metadata*",
						  "remotedisplay.vnc.password",
						  "remotedisplay.vnc.key" };
	char shape[SHAPE_MAX];

	shape_of(key, shape);
	return is_known(key) && !matches(shape, for_guests, ARRAY_LEN(for_guests));
}

/* A feature that is switched off or left at its default needs no support. */
static bool is_neutral(const char *key, const char *value)
{
	if (value && strcmp(value, "0") == 0 && strcasestr(key, "affinity"))
		return false;
	return !value || !*value || list_position("false,no,0,off,none,normal,all,default,automatic", value) >= 0;
}

void model_check_keys(const struct model *x)
{
	const char *key;
	char *list = NULL;
	size_t len = 0;
	FILE *out = open_memstream(&list, &len);

	if (!out)
		return;
	for (size_t i = 0; (key = dict_name(x->d, i)) != NULL; i++)
		if (*key && !is_known(key) && !is_neutral(key, dict_get(x->d, key)))
			fprintf(out, "%s%s", ftell(out) ? ", " : "", key);
	fclose(out);
	/* Several warnings, because a log line has a limited length. */
	for (char *part = list; part && *part;) {
		char *end = strchrnul(part + strnlen(part, 400), ',');

		model_warn(x, "these settings are not supported and have no effect: %.*s", (int)(end - part), part);
		part = end + strspn(end, ", ");
	}
	free(list);
}
