/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The .vmx keys that an owner may set: those of the VM's own hardware, and what its guest reads. */
#include <fnmatch.h>
#include <string.h>
#include <strings.h>

#include "api/broker/rights.h"

#define CONTROLLER "@(scsi|sata|nvme|ide|virtio)+([0-9])"
#define DRIVE CONTROLLER ":+([0-9])"
#define NIC "ethernet+([0-9])"
#define CONNECTION "present|startConnected|allowGuestConnectionControl"
#define OCTET ":[0-9a-f][0-9a-f]"

bool owner_matches(const char *pattern, const char *text)
{
	return text && fnmatch(pattern, text, FNM_EXTMATCH | FNM_CASEFOLD) == 0;
}

bool owner_may_set(const char *key)
{
	static const char *const patterns[] = {
		"@(annotation|guestinfo.*|ctkEnabled|logging|tools.upgrade.policy|toolScripts.+([a-z]))",
		"@(vcpu.hotremove|svga.vramSize|@(usb|usb_xhci|ehci).@(present|autoConnect))",
		CONTROLLER ".@(present|virtualDev)",
		DRIVE ".@(" CONNECTION "|fileName|deviceType|mode|clientDevice|ctkEnabled)",
		NIC ".@(" CONNECTION "|virtualDev|networkName|addressType|address|generatedAddress|wakeOnPcktRcv|"
		    "uptCompatibility)",
	};

	for (size_t i = 0; i < ARRAY_LEN(patterns); i++)
		if (owner_matches(patterns[i], key))
			return true;
	if (snap_properties_own(key))
		return true;
	/* No pool divides the I/O budget. */
	return hv_setting_find(key) && !owner_matches("@(lunette.*|RemoteDisplay.*|sched.*:*)", key);
}

static int refuse(const struct owner_request *q, const char *key, const char *why)
{
	return err_set(&q->c->err, ERR_NOT_PERMITTED, "an owner cannot set %.128s%s; ask an administrator", key, why);
}

static bool names_file(json_t *settings, const char *key)
{
	char wanted[PATH_MAX];
	const char *name;
	json_t *value;

	path_format(wanted, "%.*s.fileName", (int)strcspn(key, "."), key);
	json_object_foreach(settings, name, value)
		if (strcasecmp(name, wanted) == 0)
			return json_is_string(value);
	return false;
}

/* A drive that was switched off can still name a file of others. */
static int check_drive(const struct owner_request *q, json_t *settings, const char *key, const char *value)
{
	const bool enables =
		owner_matches("*.deviceType", key) || (owner_matches("*.present", key) && dict_bool(value) != 0);

	if (enables && !names_file(settings, key))
		return refuse(q, key, " without the drive's fileName");
	if (!owner_matches("*.fileName", key) || str_equal(value, "emptyBackingString"))
		return 0;
	if (str_ends_nocase(value, ".iso"))
		return owner_check_image(q, value);
	return q->vm ? owner_check_disk(q, value) : refuse(q, key, " of a new VM");
}

static bool has_address(const json_t *vm, const char *address)
{
	json_t *nic;
	size_t i;

	json_array_foreach(json_object_get(vm, "nics"), i, nic)
		if (strcasecmp(js_string(nic, "mac") ?: "", address) == 0)
			return true;
	return false;
}

/* With the address of another VM or of a router, the guest would receive its traffic. */
static int check_address(const struct owner_request *q, const char *key, const char *address)
{
	json_auto_t *list = NULL;
	json_t *vm;
	size_t i;
	int r;

	if (!owner_matches("00:@(50:56|0c:29)" OCTET OCTET OCTET, address))
		return refuse(q, key, " to an address outside 00:50:56 and 00:0c:29");
	r = hostd_call(q->c->h, "api", "list", NULL, NULL, &list, &q->c->err);
	json_array_foreach(json_object_get(list, "machines"), i, vm)
		if (has_address(vm, address) &&
		    !(rights_on_uid(q->c->identity, q->registry, js_string(vm, "uid")) & RIGHT_OWN))
			return refuse(q, key, " to an address that is in use");
	return r;
}

/* @value NULL removes the key. */
static int check_setting(const struct owner_request *q, json_t *settings, const char *key, const char *value)
{
	if (!value &&
	    owner_matches("@(" CONTROLLER "|" DRIVE "|" NIC "|@(serial|floppy)+([0-9])|usb|usb_xhci|vtpm).*", key))
		return 0;
	if (!owner_may_set(key))
		return refuse(q, key, "");
	if (owner_matches("sched.*", key) && !(q->vm && q->vm->place.pool))
		return refuse(q, key, " of a VM outside a pool");
	if (value && owner_matches(DRIVE ".*", key))
		return check_drive(q, settings, key, value);
	if (value && owner_matches(NIC ".@(address|generatedAddress)", key))
		return check_address(q, key, value);
	return 0;
}

int owner_check_settings(const struct owner_request *q, json_t *settings)
{
	const char *key;
	json_t *value;

	json_object_foreach(settings, key, value) {
		const int r = json_is_string(value) || json_is_null(value)
				      ? check_setting(q, settings, key, json_string_value(value))
				      : refuse(q, key, " to anything but text");

		if (r)
			return r;
	}
	return 0;
}
