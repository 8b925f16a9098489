/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Passes the supervisor's requests to the back end that runs in the guest. */
#include <stdatomic.h>
#include <string.h>

#include "common/clock.h"
#include "common/log.h"
#include "vmops/supervisor/guest/private.h"

#define SAVED_VERSION 1
#define CLOCK_INTERVAL_S 60u

static const struct sv_guest_backend *const backends[] = { &sv_agent_backend, &sv_tools_backend };

const struct sv_guest_backend *sv_guest_backend(void)
{
	for (size_t i = 0; i < ARRAY_LEN(backends); i++)
		if (backends[i]->is_running())
			return backends[i];
	return NULL;
}

int sv_guest_open(struct supervisor *s, const struct dict *config, struct err *err)
{
	const int r = sv_agent_open(&s->managed.agent_fd, err);

	return r ? r : sv_tools_open(s, config, err);
}

int sv_guest_start(struct supervisor *s, struct err *err)
{
	return sv_tools_start(s, err);
}

json_t *sv_guest_save(void)
{
	const struct sv_guest_backend *frozen_by = sv_freeze_backend();
	json_t *tools = sv_tools_save();

	if (!frozen_by && !tools)
		return NULL;
	return json_pack("{s:i, s:s*, s:o*}", "version", SAVED_VERSION, "frozen_by", frozen_by ? frozen_by->name : NULL,
			 "tools", tools);
}

int sv_guest_restore(struct supervisor *s, const json_t *saved, struct err *err)
{
	if (js_number(saved, "version") > SAVED_VERSION)
		return err_set(err, ERR_UNSUPPORTED, "the guest's state is that of a later release; update this host");
	sv_tools_restore(s, json_object_get(saved, "tools"));
	for (size_t i = 0; i < ARRAY_LEN(backends); i++)
		if (js_is(saved, "frozen_by", backends[i]->name))
			sv_freeze_reset(backends[i]);
	return sv_agent_find(s, err);
}

void sv_guest_event(const char *name, const json_t *data)
{
	sv_agent_event(name, data);
	if (strcmp(name, "RESET") != 0)
		return;
	sv_tools_reset();
	sv_freeze_reset(NULL);
}

bool sv_guest_is_running(void)
{
	return sv_guest_backend() != NULL;
}

void sv_guest_status(json_t *out)
{
	const struct sv_guest_backend *backend = sv_guest_backend();

	js_bool(out, "agent", sv_agent_is_running());
	if (backend)
		js_str(out, "guest_service", backend->name);
	if (sv_freeze_is_overdue())
		js_bool(out, "frozen", true);
}

void sv_guest_refresh(struct supervisor *s)
{
	const struct sv_guest_backend *backend = sv_guest_backend();
	json_auto_t *reported = NULL;

	if (!sv_is_running(s))
		return;
	if (backend)
		reported = backend->describe();
	if (reported || !backend)
		sv_guest_publish(s, reported);
}

const char *sv_guest_shut_down(bool reboot)
{
	for (size_t i = 0; i < ARRAY_LEN(backends); i++)
		if (backends[i]->is_running() && !backends[i]->shut_down(reboot, NULL))
			return backends[i]->name;
	return NULL;
}

void sv_guest_set_clock(struct supervisor *s)
{
	const struct sv_guest_backend *backend = sv_guest_backend();
	struct err err;
	int r;

	if (s->syncs_clock && clock_boot_ns() - s->synced_ns > CLOCK_INTERVAL_S * NS_PER_S) {
		s->synced_ns = clock_boot_ns();
		s->clock_behind = true;
	}
	if (!backend || sv_freeze_backend() || backend->silence_ns(s) || !atomic_exchange(&s->clock_behind, false))
		return;
	if (s->keeps_clock && !s->syncs_clock)
		return;
	r = backend->set_clock(&err);
	if (r == -ETIMEDOUT)
		s->clock_behind = true;
	else if (r)
		log_warn("hv", "the guest's clock may be behind: %s", err.msg);
}

void sv_guest_tend(struct supervisor *s)
{
	sv_freeze_tend(s);
	sv_tools_tend(s);
	sv_guest_refresh(s);
	sv_guestinfo_tend(s);
	sv_customize_tend(s);
}
