/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Applies a VirtualMachineConfigSpec. */
#include <fnmatch.h>
#include <stdlib.h>

#include "api/vim/soap/present.h"

static const json_t *find_planned(const struct plan *p, const char *key)
{
	const char *name;
	json_t *value;

	json_object_foreach(p->settings, name, value)
		if (strcasecmp(name, key) == 0)
			return value;
	return NULL;
}

static const char *get_planned(const void *plan, const char *key)
{
	const struct plan *p = plan;
	const json_t *value = find_planned(p, key);

	return value ? json_string_value(value) : vim_vm_setting(p->v, p->vm, "", key);
}

/* The configuration as it will be with the changes that are planned so far. */
static struct hv_config planned_config(const struct plan *p)
{
	return (struct hv_config){ get_planned, p };
}

void vim_plan_set(struct plan *p, const char *prefix, const char *key, const char *value)
{
	const char *old = vim_vm_setting(p->v, p->vm, prefix, key);
	char name[PATH_MAX];

	if (value &&
	    (!old || strcmp(old, value) != 0 || json_object_get(p->settings, path_format(name, "%s%s", prefix, key))))
		settings_set(p->settings, prefix, key, value);
}

/* The value for which a member of the spec is no change.  Its default does not replace a key of extraConfig. */
static const char *unchanged_value(const struct plan *p, const char *node, const struct setting *s,
				   char text[HV_SETTING_TEXT_MAX])
{
	char name[PATH_MAX];
	const bool planned = s->key && find_planned(p, path_format(name, "%s%s", node, s->key));

	if (!s->otherwise)
		return hv_setting_text(planned ? hv_config_of_json(NULL) : planned_config(p), s->key, text);
	if (!s->key || planned)
		return s->otherwise;
	return vim_vm_setting(p->v, p->vm, node, s->key) ?: s->otherwise;
}

int vim_plan_table(struct plan *p, const char *node, const struct setting *table, const json_t *value)
{
	char name[PATH_MAX], applied[HV_SETTING_TEXT_MAX];

	for (const struct setting *s = table; s->path; s++) {
		const char *text = vim_arg_text(value, s->path), *now;

		if (!text || (!*text && (s->type != 's' || !str_equal(s->otherwise, ""))))
			continue;
		now = unchanged_value(p, node, s, applied);
		if (s->type == 'b' ? vim_arg_flag(value, s->path) == (dict_bool(now) == 1) : strcmp(text, now) == 0)
			continue;
		if (!s->key)
			return vim_unsupported(p->v, path_format(name, "%s = %.100s", s->path, text));
		settings_set(p->settings, node, s->key,
			     s->type != 'b'		    ? text
			     : vim_arg_flag(value, s->path) ? "TRUE"
							    : "FALSE");
	}
	return 0;
}

/* Refuses the members of a part of the spec that are neither in the table nor among @others. */
static int check_members(struct vim_call *v, const json_t *spec, const char *part, const char *others)
{
	char names[PATH_MAX];
	size_t n = strlen(path_format(names, "%s", others));

	for (const struct setting *s = vm_setting_table; s->path; s++) {
		const char *rest = !*part				       ? s->path
				   : strncmp(s->path, part, strlen(part)) == 0 ? s->path + strlen(part) + 1
									       : "";

		n += (size_t)snprintf(names + n, sizeof(names) - n, " %.*s", (int)strcspn(rest, "."), rest);
	}
	return vim_only(v, *part ? vim_arg(spec, part) : spec, names);
}

static int check_spec(struct vim_call *v, const json_t *spec)
{
	const char *version = vim_arg_text(spec, "changeVersion");
	const char *level = vim_arg_text(spec, "latencySensitivity.level") ?: "";
	int r;

	if (version && *version && strcmp(version, text_of(vim_keep(v, vim_change_version(v, v->self.data)))) != 0)
		return vim_fail(v, EMPTY("ConcurrentAccess"),
				"the VM has changed since changeVersion was read; read it again");
	if (*level && !vim_has_word("low normal medium high", level))
		return vim_invalid(v, "latencySensitivity.level");
	r = check_members(v, spec, "",
			  "changeVersion name version uuid instanceUuid guestId deviceChange "
			  "cpuAllocation memoryAllocation extraConfig changeTrackingEnabled "
			  "vAppConfig vAppConfigRemoved files");
	if (!r && vim_arg(spec, "files"))
		r = vim_only_as_present(v, vim_arg(spec, "files"), vim_keep(v, vim_get_vm_files(v, &v->self)), "");
	if (!r)
		r = check_members(v, spec, "flags", "");
	if (!r)
		r = check_members(v, spec, "tools", "lastInstallInfo");
	if (!r)
		r = check_members(v, spec, "bootOptions", "bootOrder");
	if (!r)
		r = check_members(v, spec, "latencySensitivity", "");
	return r;
}

/* A value that the client has only read back does not replace a key of extraConfig. */
static void plan_resource(struct plan *p, const char *prefix, const char *name, const char *value)
{
	char key[PATH_MAX], now[HV_SETTING_TEXT_MAX];
	const bool planned = find_planned(p, path_format(key, "%s%s", prefix, name));

	hv_setting_text(planned ? vim_vm_source(p->v, p->vm) : planned_config(p), key, now);
	if (value && *value && strcmp(value, now) != 0)
		settings_set(p->settings, "", key, value);
}

/* A reservation that the spec locks to all memory has no value of its own. */
static void plan_allocation(struct plan *p, const char *prefix, const json_t *a, bool locked)
{
	const bool custom = vim_arg_is(a, "shares.level", "custom");

	if (!locked)
		plan_resource(p, prefix, "min", vim_arg_text(a, "reservation"));
	plan_resource(p, prefix, "max", vim_arg_is(a, "limit", "-1") ? "unlimited" : vim_arg_text(a, "limit"));
	plan_resource(p, prefix, "shares", vim_arg_text(a, custom ? "shares.shares" : "shares.level"));
}

/* Before the first step, and whichever release the VM's host has. */
static int check_settings(struct plan *p)
{
	const char *key;
	json_t *unused;
	struct err why;

	hv_settings_replace_aliases(p->settings);
	json_object_foreach(p->settings, key, unused)
		if (hv_setting_check(planned_config(p), key, &why))
			return err_set(&p->v->client->err, ERR_INVALID, "cannot change the VM: %s", why.msg);
	return 0;
}

static void append(char list[PATH_MAX], const char *word)
{
	snprintf(list + strlen(list), PATH_MAX - strlen(list), "%s%s", *list ? "," : "", word);
}

static bool is_present_boot_order(struct plan *p, const json_t *order)
{
	json_t *present = NULL, *entry;

	if (!order)
		return false;
	(void)vim_object_get(p->v, &p->v->self, "config.bootOptions.bootOrder", &present);
	if (json_array_size(order) != json_array_size(items(present)))
		return false;
	EACH(entry, items(present)) {
		const json_t *given = json_array_get(order, entry_index);

		if (!js_is(given, "#type", js_string(entry, "#type")) ||
		    vim_arg_number(given, "deviceKey", 0) != json_integer_value(vim_arg(entry, "deviceKey")))
			return false;
	}
	return true;
}

/* An entry of the base type clears the order. */
static int plan_boot_order(struct plan *p, const json_t *order)
{
	char kinds[PATH_MAX] = "", disks[PATH_MAX] = "";
	json_t *entry;

	EACH(entry, order) {
		const char *type = js_string(entry, "#type") ?: "BootableDevice";
		const char *node =
			js_string(vim_find_device(p->devices, vim_arg_number(entry, "deviceKey", 0)), "#node");

		if (str_ends_nocase(type, "CdromDevice") || str_ends_nocase(type, "FloppyDevice")) {
			append(kinds, str_ends_nocase(type, "CdromDevice") ? "cdrom" : "floppy");
		} else if (node && str_ends_nocase(type, "EthernetDevice") && strncmp(node, "ethernet", 8) == 0) {
			append(kinds, node);
		} else if (node && str_ends_nocase(type, "DiskDevice") && strchr(node, ':')) {
			if (*disks && !str_ends_nocase(kinds, "hdd"))
				return vim_unsupported(p->v, "another boot device between two disks");
			if (!*disks)
				append(kinds, "hdd");
			append(disks, node);
		} else if (!str_ends_nocase(type, "BootableDevice")) {
			return vim_invalid(p->v, "bootOrder");
		}
	}
	if (order) {
		settings_set(p->settings, "", "bios.bootOrder", *kinds ? kinds : NULL);
		settings_set(p->settings, "", "bios.hddOrder", *disks ? disks : NULL);
	}
	return 0;
}

static int plan_uuid(struct plan *p, const char *key, const char *given, vim_getter *get)
{
	const json_t *uuid = vim_keep(p->v, vim_uuid(given));
	uint8_t bytes[16];
	char text[48];

	if (!given || !*given || json_equal(uuid, vim_keep(p->v, get(p->v, &p->v->self))))
		return 0;
	if (!uuid)
		return vim_invalid(p->v, "uuid");
	given = text_of(uuid);
	for (size_t i = 0; i < sizeof(bytes); i++, given += 2) {
		given += *given == '-';
		bytes[i] = (uint8_t)strtoul((char[]){ given[0], given[1], '\0' }, NULL, 16);
	}
	hv_format_bios_uuid(bytes, text);
	vim_plan_set(p, "", key, text);
	return 0;
}

static int plan_identity(struct plan *p, const json_t *spec)
{
	const char *guest = vim_arg_text(spec, "guestId"), *version = vim_arg_text(spec, "version");
	char text[PATH_MAX];
	uint64_t number;
	int r;

	if (guest && json_equal(vim_keep(p->v, json_string(guest)),
				vim_keep(p->v, vim_guest_id_from_vmx(js_string(p->vm, "guest_os")))))
		guest = NULL;
	if (guest && !(guest = text_of(vim_keep(p->v, vim_guest_id_to_vmx(guest)))))
		return vim_invalid(p->v, "guestId");
	if (version && (strncmp(version, "vmx-", 4) != 0 ||
			!number_parse(version += 4 + (version[4] == '0'), 3, NEWEST_HARDWARE, &number)))
		return vim_invalid(p->v, "version");
	vim_plan_set(p, "", "guestOS", guest);
	vim_plan_set(p, "", "virtualHW.version", version);
	if (*vim_unescape(vim_arg_text(spec, "name") ?: "", text))
		vim_plan_set(p, "", "displayName", text);
	r = plan_uuid(p, "uuid.bios", vim_arg_text(spec, "uuid"), vim_get_vm_uuid);
	if (r)
		return r;
	return plan_uuid(p, "vc.uuid", vim_arg_text(spec, "instanceUuid"), vim_get_instance_uuid);
}

static int plan_options(struct plan *p, const json_t *spec)
{
	const json_t *order = vim_arg_list(spec, "bootOptions.bootOrder");
	const bool keeps_order = !json_object_size(p->settings) && is_present_boot_order(p, order);
	json_t *option;
	int r;

	if (vim_arg(spec, "changeTrackingEnabled") &&
	    vim_arg_flag(spec, "changeTrackingEnabled") != vim_vm_is_tracked(p->v, p->vm))
		settings_set(p->settings, "", "ctkEnabled",
			     vim_arg_flag(spec, "changeTrackingEnabled") ? "TRUE" : "FALSE");
	EACH(option, vim_arg_list(spec, "extraConfig")) {
		const char *key = vim_arg_text(option, "key") ?: "", *value = vim_arg_text(option, "value") ?: "";

		if (!*value && str_equal(vim_vm_setting(p->v, p->vm, "", key), ""))
			continue;
		if (!*value || !fnmatch("?(*.)ctkEnabled", key, FNM_EXTMATCH | FNM_CASEFOLD))
			settings_set(p->settings, "", key, *value ? value : NULL);
		else
			vim_plan_set(p, "", key, value);
	}
	r = plan_identity(p, spec);
	if (!r)
		r = vim_plan_vapp(p, spec);
	if (!r)
		r = vim_plan_table(p, "", vm_setting_table, spec);
	if (!r && !keeps_order)
		r = plan_boot_order(p, order);
	if (r)
		return r;
	plan_allocation(p, "sched.cpu.", vim_arg(spec, "cpuAllocation"), false);
	plan_allocation(p, "sched.mem.", vim_arg(spec, "memoryAllocation"),
			vim_arg_flag(spec, "memoryReservationLockedToMax"));
	return check_settings(p);
}

/* A planned setting as a boolean: 1, 0, or -1 if the plan does not have it. */
static int planned_flag(const struct plan *p, const char *prefix, const char *key)
{
	char name[PATH_MAX];
	const json_t *value = find_planned(p, path_format(name, "%s%s", prefix, key));

	return json_is_string(value) ? dict_bool(text_of(value)) == 1 : -1;
}

/* A disk follows its own key, else the VM's.  A new one is tracked if the others are. */
static int apply_tracking(struct plan *p, bool was_tracked)
{
	const int all = planned_flag(p, "", "ctkEnabled");
	json_auto_t *vm = NULL;
	int r = vim_vm_operation(p->v, "status", NULL, &vm);
	json_t *d;

	EACH(d, json_object_get(vm, "drives")) {
		const char *path = js_string(d, "path"), *node = js_string(d, "node");
		const int own = planned_flag(p, node, ".ctkEnabled");
		const int on = own >= 0						       ? own
			       : all >= 0					       ? all
			       : was_tracked && planned_flag(p, node, ".present") == 1 ? 1
										       : -1;

		if (!r && on >= 0 && js_is(d, "kind", "disk") && js_flag(vim_disk_info(p->v, path), "tracked") != on)
			r = vim_call(p->v, "disk.track", DATA(NULL, STR("path", path), BOOL("on", on)));
	}
	return r;
}

/* The plan holds only for the values from which it was made. */
static int save(struct plan *p, json_t *settings)
{
	json_t *expected = json_object(), *value;
	const char *key;

	json_object_foreach(settings, key, value)
		if (str_ends_nocase(key, ".present") || str_ends_nocase(key, ".fileName"))
			settings_set(expected, "", key, vim_vm_setting(p->v, p->vm, "", key));
	return vim_vm_operation(p->v, "set",
				DATA(NULL, VAL("settings", json_incref(settings)), VAL("expect", expected)), NULL);
}

/* A running VM gains or loses one device at a time.  The name comes last, because the VM is found by it. */
static int save_in_parts(struct plan *p)
{
	const bool running = strcmp(vim_power_state(p->vm), "poweredOn") == 0;
	json_auto_t *parts = json_pack("{s:{}}", ""), *order = json_object();
	char node[PATH_MAX], present[PATH_MAX];
	const char *key;
	unsigned saved = 0;
	json_t *value;
	int r = 0;

	json_object_foreach(p->settings, key, value) {
		const char *rest = key + (strncmp(key, "sched.", 6) == 0 ? 6 : 0);

		path_format(node, "%.*s", (int)strcspn(rest, "."), rest);
		if (!running || !json_object_get(p->settings, path_format(present, "%s.present", node)))
			*node = '\0';
		if (running && strcasecmp(key, "bios.hddOrder") == 0)
			json_object_set(order, key, value);
		else if (strcasecmp(key, "displayName") != 0)
			json_object_set(json_object_get(parts, node) ?: js_obj(parts, node), key, value);
	}
	json_object_set(parts, "bios.hddOrder", order); /* after the disks that it names */
	json_object_foreach(parts, key, value)
		if (!r && json_object_size(value))
			saved += !(r = save(p, value));
	if (r && saved)
		err_wrap(&p->v->client->err, "only a part of the spec was applied");
	return r;
}

static int create_disks(struct plan *p, json_t *created)
{
	const char *path;
	json_t *args;
	int r = 0;

	json_object_foreach(p->new_disks, path, args) {
		if (!r && vim_datastore_of(p->v, path) != vim_datastore_of(p->v, js_string(p->vm, "vmx")) &&
		    strchr(path, '/'))
			(void)vim_call(p->v, "file.mkdir",
				       DATA(NULL, VAL("path", json_stringn(path, (size_t)(strrchr(path, '/') - path))),
					    BOOL("parents", true)));
		if (!r && !(r = vim_call(p->v, js_string(args, "to") ? "disk.link" : "disk.create", json_incref(args))))
			json_array_append_new(created, DATA(NULL, STR("path", path)));
	}
	return r;
}

static int execute(struct plan *p)
{
	const bool was_tracked = json_object_size(p->settings) && vim_vm_is_tracked(p->v, p->vm);
	json_auto_t *created = json_array();
	int r = -p->v->failed.errnum ?: create_disks(p, created) ?: save_in_parts(p);
	const struct err cause = p->v->client->err;
	const char *key;
	json_t *item;

	/* That refuses a disk which the VM has got. */
	EACH(item, r ? created : NULL)
		(void)vim_call(p->v, "disk.delete", json_incref(item));
	p->v->client->err = cause;
	EACH(item, p->steps) {
		if (!r)
			r = vim_call(p->v, text_of(json_array_get(item, 0)), json_incref(json_array_get(item, 1)));
	}
	if (!r && json_object_size(p->settings))
		r = apply_tracking(p, was_tracked);
	json_object_foreach(p->settings, key, item)
		if (!r && strcasecmp(key, "displayName") == 0)
			r = save(p, vim_keep(p->v, json_pack("{s:O}", key, item)));
	return r;
}

/* In the order of planning.  A replacement thus gets the node of the device that it replaces. */
enum stage { REMOVALS, OTHER_CHANGES, STAGES };

static int plan_devices(struct plan *p, const json_t *changes)
{
	int r = vim_plan_vacate_all(p, changes);
	json_t *change;

	p->changes = changes;
	for (enum stage stage = REMOVALS; stage < STAGES; stage++)
		EACH(change, changes)
			if (!r && vim_arg_is(change, "operation", "remove") == (stage == REMOVALS))
				r = vim_plan_device(p, change, change_index);
	return r;
}

int vim_reconfigure(struct vim_call *v, const json_t *spec, bool is_new, json_t *files)
{
	json_auto_t *devices = vim_vm_devices(v, v->self.data), *settings = json_object(), *disks = json_object(),
		    *steps = json_array();
	struct plan p = { v, v->self.data, devices, settings, disks, steps, files, NULL };
	const char *name = vim_arg_text(spec, "name");
	json_t *change;
	int r = check_spec(v, spec);

	/* The operation "create" adds a controller that the spec did not ask for. */
	EACH(change, items(devices))
		if (is_new && js_is(change, "#node", "scsi0"))
			vim_plan_forget_device(&p, change);
	if (!r)
		r = plan_devices(&p, vim_arg_list(spec, "deviceChange"));
	if (!r)
		r = vim_plan_check_controllers(&p);
	if (!r)
		vim_plan_addresses(&p);
	if (!r && name)
		r = vim_check_name_is_free(v, name, v->self.data);
	if (!r)
		r = plan_options(&p, spec);
	if (!r)
		r = execute(&p);
	return r;
}
