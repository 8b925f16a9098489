/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* A VM's result as JSON, and the file that keeps it across an interruption. */
#include <stdio.h>
#include <stdlib.h>

#include "common/clock.h"
#include "import/trial/trial.h"

#define RESULT_VERSION 1

const char *const trial_verdict_names[TRIAL_VERDICTS] = {
	[TRIAL_FAILS] = "fails",     [TRIAL_NOT_TRIED] = "not-tried",
	[TRIAL_UNKNOWN] = "unknown", [TRIAL_PREPARED] = "boots-after-prepare",
	[TRIAL_BOOTS] = "boots",
};

enum trial_verdict trial_result_verdict(const json_t *result)
{
	for (enum trial_verdict verdict = 0; verdict < TRIAL_VERDICTS; verdict++)
		if (js_is(result, "verdict", trial_verdict_names[verdict]))
			return verdict;
	return TRIAL_NOT_TRIED;
}

char *trial_path(char path[PATH_MAX], const struct trial *t, const json_t *listed, const char *suffix)
{
	char key[PATH_MAX];

	js_get(listed, js_string(listed, "vmx") ? "vmx" : "id", key, sizeof(key));
	return path_format(path, "%s/%016llx%s", t->work, vm_path_hash(key), suffix);
}

static void cut_directory(char *text, const char *dir)
{
	char prefix[PATH_MAX];
	const size_t len = strlen(path_format(prefix, "%s/", dir));

	for (char *at; len > 1 && (at = strstr(text, prefix)) != NULL;)
		memmove(at, at + len, strlen(at + len) + 1);
}

/* The directories of the trial are gone when the report is read. */
static void put_text(const struct trial_vm *vm, json_t *out, const char *key, const char *text)
{
	MEM_AUTO char *copy = text && *text ? mem_strdup(text) : NULL;
	char dir[PATH_MAX];

	if (!copy)
		return;
	cut_directory(copy, path_format(dir, "%s/overlay", vm->dir));
	cut_directory(copy, path_format(dir, "%s/source", vm->dir));
	cut_directory(copy, path_format(dir, "%s/volume", vm->t->work));
	json_object_set_new(out, key, js_utf8(copy));
}

static void put_checks(const struct trial_vm *vm, json_t *out)
{
	json_t *checks = js_arr(out, "checks"), *obstacles = js_arr(out, "obstacles"), *check;
	size_t i;

	json_array_foreach(json_object_get(vm->c.result, "checks"), i, check) {
		json_t *copy = json_deep_copy(check);

		put_text(vm, copy, "detail", js_string(check, "detail"));
		put_text(vm, copy, "remedy", js_string(check, "remedy"));
		json_array_append_new(checks, copy);
		if (js_is(check, "status", "error") && string_index(obstacles, js_string(check, "topic") ?: "") < 0)
			json_array_append(obstacles, json_object_get(copy, "topic"));
	}
}

static const char *setting(const struct trial_vm *vm, const char *key)
{
	return vm->config ? dict_get(vm->config, key) : NULL;
}

json_t *trial_result_encode(const struct trial_vm *vm)
{
	json_t *out = json_object();

	put_text(vm, out, "name", js_string(vm->listed, "name") ?: "?");
	put_text(vm, out, "vmx", js_string(vm->listed, "vmx"));
	put_text(vm, out, "guest_os", setting(vm, "guestOS"));
	put_text(vm, out, "notes", setting(vm, "annotation"));
	js_u64(out, "cpus", vm->cpus);
	js_u64(out, "memory_bytes", vm->memory_mb * MIB);
	js_str(out, "verdict", trial_verdict_names[vm->verdict]);
	put_text(vm, out, "evidence", vm->evidence);
	put_text(vm, out, "after_prepare", vm->preparation);
	put_text(vm, out, "remedy", vm->remedy);
	js_u64(out, "time", clock_wall_s());
	js_u64(out, "seconds", vm->boot.seconds);
	js_u64(out, "read_bytes", vm->boot.read_bytes);
	js_u64(out, "written_bytes", vm->boot.written_bytes);
	if (vm->fetched_bytes)
		js_u64(out, "fetched_bytes", vm->fetched_bytes);
	json_object_set_new(out, "hardware", json_deep_copy(vm->hardware) ?: json_array());
	put_checks(vm, out);
	return out;
}

/* All that a result depends on. */
static char *describe_conditions(const struct trial_vm *vm, char text[PATH_MAX])
{
	const json_t *args = vm->t->c->args;

	return path_format(text, "%016llx %llu %d", (unsigned long long)vm->stamp,
			   (unsigned long long)js_number(args, "timeout"), js_flag(args, "prepare"));
}

int trial_result_save(const struct trial_vm *vm, json_t *result, struct err *err)
{
	char conditions[PATH_MAX], path[PATH_MAX];
	json_auto_t *saved = json_pack("{s:i, s:s, s:O}", "version", RESULT_VERSION, "conditions",
				       describe_conditions(vm, conditions), "result", result);

	return vm_json_write(trial_path(path, vm->t, vm->listed, ".json"), saved, err);
}

json_t *trial_result_load(const struct trial_vm *vm)
{
	char conditions[PATH_MAX], path[PATH_MAX];
	json_auto_t *saved = NULL;

	if (vm_json_read(trial_path(path, vm->t, vm->listed, ".json"), RESULT_VERSION, &saved, NULL) ||
	    !js_is(saved, "conditions", describe_conditions(vm, conditions)))
		return NULL;
	return json_incref(json_object_get(saved, "result"));
}
