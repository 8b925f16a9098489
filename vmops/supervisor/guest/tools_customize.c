/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Gives a Linux guest the name and the addresses in KEY_CUSTOMIZATION, with a script that VMware Tools run. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/deadline.h"
#include "common/log.h"
#include "config.h"
#include "vmops/supervisor/guest/private.h"

#define SCRIPT "lunette-customize-guest"
#define MAX_SCRIPT_BYTES (32u << 10)
#define SCRIPT_TIMEOUT_S 1800u /* it waits for cloud-init */
#define PATIENCE_S 1800u       /* for the Tools to start */
#define OUTCOME_KEY "guestinfo.lunette.customization"
#define NOT_ENDED (-1)

static json_t *stored; /* the value in the .vmx at power-on */
static _Atomic bool pending, begun;
static uint64_t loaded_ns;

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t ended = PTHREAD_COND_INITIALIZER;
static _Atomic int end_code;

void sv_customize_load(const struct dict *config)
{
	stored = json_string_nocheck(dict_get(config, KEY_CUSTOMIZATION));
	pending = json_string_length(stored) > 0;
	loaded_ns = clock_boot_ns();
}

bool sv_customize_is_pending(void)
{
	return pending;
}

void sv_customize_postpone(void)
{
	pending = false;
}

static void print_variable(FILE *script, const char *name, const char *value)
{
	fprintf(script, "%s='", name);
	for (; *value; value++)
		if (*value == '\'')
			fputs("'\\''", script);
		else
			fputc(*value, script);
	fputs("'\n", script);
}

static int build_package(json_t **package, struct err *err)
{
	static const char *const names[] = { "instance", "hostname", "domain", "timezone", "clock",
					     "dns",	 "search",   "nics",   "script" };
	MEM_AUTO char *path = proc_find_helper(SCRIPT, LUNETTE_LIBEXECDIR), *body = NULL;
	json_auto_t *values = json_loads(json_string_value(stored), 0, NULL);
	char *text = NULL;
	FILE *script;
	size_t len;
	const int r = hv_read_file(path, MAX_SCRIPT_BYTES, &body, &len, err);

	if (r)
		return r;
	if (js_number(values, "version") != VM_CUSTOMIZATION_VERSION)
		return err_set(err, ERR_INVALID, KEY_CUSTOMIZATION " is damaged, or from a later release");
	script = open_memstream(&text, &len);
	if (!script)
		return err_set(err, ERR_NOMEM, "customization script");
	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		print_variable(script, names[i], js_string(values, names[i]) ?: "");
	fputs(body, script);
	*package = fclose(script) ? NULL : vmtools_package(text, SCRIPT_TIMEOUT_S);
	free(text);
	return *package ? 0 : err_set(err, ERR_RANGE, "the settings are too long");
}

static int file_call(json_t *command, uint32_t *value, struct err *err)
{
	json_auto_t *result = NULL;
	const int r = sv_service_call(command, &result, err);

	if (r)
		return r;
	if (!json_object_get(result, "status") || js_number(result, "status"))
		return err_set(err, ERR_CHILD, "VMware Tools cannot store the package (HGFS status %u)",
			       (unsigned)js_number(result, "status"));
	*value = (uint32_t)js_number(result, "value");
	return 0;
}

static int upload(const char *path, const json_t *package, struct err *err)
{
	const size_t len = json_string_length(package);
	uint32_t handle = 0, written = 0;
	int r = file_call(vmtools_file_create(path), &handle, err);

	for (size_t at = 0; !r && at < len; at += written) {
		const size_t n = min_u64(len - at, VMTOOLS_FILE_CHUNK);

		r = file_call(vmtools_file_write(handle, at, json_string_value(package) + at, n), &written, err);
		if (!r && written != n)
			r = err_set(err, ERR_CHILD, "the guest has no space for the package");
	}
	return r ? r : file_call(vmtools_file_close(handle), &written, err);
}

void sv_customize_ended(unsigned code)
{
	pthread_mutex_lock(&mutex);
	end_code = (int)code;
	pthread_cond_broadcast(&ended);
	pthread_mutex_unlock(&mutex);
}

static int await_end(unsigned connection, struct err *err)
{
	const uint64_t deadline_ns = clock_boot_ns() + SCRIPT_TIMEOUT_S * NS_PER_S;
	json_auto_t *outcome = NULL;

	pthread_mutex_lock(&mutex);
	while (end_code == NOT_ENDED && connection == sv_service_connection() && clock_boot_ns() < deadline_ns)
		clock_cond_wait(&ended, &mutex, clock_boot_ns() + NS_PER_S);
	pthread_mutex_unlock(&mutex);
	if (end_code == NOT_ENDED)
		return err_set(err, ERR_UNKNOWN_OUTCOME, "the script has not ended");
	if (!end_code)
		return 0;
	outcome = sv_guestinfo_get(OUTCOME_KEY);
	return err_set(err, ERR_CHILD, "%.200s (code %d); see /var/log/vmware-imc in the guest",
		       json_string_value(outcome) ?: "VMware Tools did not run the script", end_code);
}

static int deploy(struct err *err)
{
	const unsigned connection = sv_service_connection();
	json_auto_t *package = NULL, *directory = NULL;
	char path[PATH_MAX];
	int r = build_package(&package, err);

	if (!r)
		r = sv_service_call(json_string("deployPkg.begin"), &directory, err);
	if (r)
		return r;
	if (*path_format(path, "%spackage", js_string(directory, "text") ?: "") != '/')
		return err_set(err, ERR_UNSUPPORTED, "only Linux guests can be customized");
	end_code = NOT_ENDED;
	r = upload(path, package, err);
	if (!r)
		r = sv_service_call(json_sprintf("deployPkg.deploy %s", path), NULL, err);
	return r ? r : await_end(connection, err);
}

static void consume(struct supervisor *s)
{
	json_auto_t *setting = json_pack("{s:O}", KEY_CUSTOMIZATION, stored);
	struct err err;

	pending = false;
	if (sv_remove_settings(s, setting, &err))
		log_warn("hv", "the guest is offered its customization again at the next power-on: %s", err.msg);
}

void sv_customize_run(struct supervisor *s)
{
	json_auto_t *outcome = NULL, *warning = NULL;
	struct err err;
	int r;

	if (!pending)
		return;
	begun = true;
	sv_publish(s, "customization", json_string("running"));
	r = deploy(&err);
	/* After an interruption, the next connection of the Tools repeats it. */
	if (r != -ETIMEDOUT && r != -ENODEV)
		consume(s);
	outcome = sv_guestinfo_get(OUTCOME_KEY);
	if (!r && strcmp(json_string_value(outcome) ?: "", "applied") != 0 && !sv_guest_shut_down(true))
		r = err_set(&err, ERR_CHILD, "the settings are stored, but the guest did not reboot; reboot it");
	warning = sv_guestinfo_get(OUTCOME_KEY ".warning");
	if (r)
		sv_alert(s, "cannot customize the guest: %s", err.msg);
	else if (warning)
		sv_alert(s, "the customization is incomplete: %.200s", json_string_value(warning));
	sv_publish(s, "customization", json_string(r ? "failed" : "done"));
}

/* Otherwise it would surprise whoever installs the Tools months later. */
void sv_customize_tend(struct supervisor *s)
{
	if (!pending || begun || clock_boot_ns() - max_u64(loaded_ns, s->resumed_ns) < PATIENCE_S * NS_PER_S)
		return;
	log_warn("hv", "VMware Tools have not started, so only cloud-init can have customized the guest");
	consume(s);
}
