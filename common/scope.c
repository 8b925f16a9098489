/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/scope.h"

#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/process.h"
#include "config.h"

#ifdef HAVE_SYSTEMD
#include <systemd/sd-bus.h>
#include <systemd/sd-daemon.h>

#define MANAGER "org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"
#define SHUTDOWN_UNIT "lunette-shutdown.service"
#define TIMEOUT_US 20000000u
#define POLL_US 5000u
#define BUS_AUTO __attribute__((cleanup(sd_bus_flush_close_unrefp)))
#define ERROR_AUTO __attribute__((cleanup(sd_bus_error_free)))

bool scope_is_available(void)
{
	return !geteuid() && sd_booted() > 0;
}

/* As systemctl does, root talks to systemd directly, which also works without a D-Bus daemon. */
static int open_bus(sd_bus **bus)
{
	int r = sd_bus_new(bus);

	r = r < 0 ? r : sd_bus_set_address(*bus, "unix:path=/run/systemd/private");
	r = r < 0 ? r : sd_bus_start(*bus);
	return r < 0 ? r : sd_bus_set_method_call_timeout(*bus, TIMEOUT_US);
}

static bool is_inside(const char *unit)
{
	FD_AUTO int fd = open("/proc/self/cgroup", O_RDONLY | O_CLOEXEC);
	char text[8192] = "";

	return read(fd, text, sizeof(text) - 1) > 0 && strstr(text, unit);
}

int scope_enter(const char *kind, const char *name, const char *slice, char unit[SCOPE_NAME_MAX], struct err *err)
{
	ERROR_AUTO sd_bus_error why = SD_BUS_ERROR_NULL;
	BUS_AUTO sd_bus *bus = NULL;
	int r = open_bus(&bus);

	snprintf(unit, SCOPE_NAME_MAX, "lunette-%s-%.64s-%d.scope", kind, name, (int)getpid());
	for (char *p = unit; *p; p++)
		if (!isascii(*p) || (!isalnum(*p) && !strchr("-.", *p)))
			*p = '_';
	/* The process ID 0 stands for the caller. */
	if (r >= 0)
		r = sd_bus_call_method(bus, MANAGER, "StartTransientUnit", &why, NULL, "ssa(sv)a(sa(sv))", unit, "fail",
				       7, "PIDs", "au", 1, 0, "Slice", "s", slice, "Delegate", "b", 1, "TasksMax", "t",
				       UINT64_MAX, "CollectMode", "s", "inactive-or-failed", "Wants", "as", 1,
				       SHUTDOWN_UNIT, "Before", "as", 1, SHUTDOWN_UNIT, 0);
	for (unsigned waited = 0; r >= 0 && !is_inside(unit); waited += POLL_US) {
		usleep(POLL_US);
		r = waited < TIMEOUT_US ? 0 : -ETIMEDOUT;
	}
	if (r < 0)
		err_set(err, ERR_CHILD, "systemd has not created %s: %s", unit, why.message ?: strerror(-r));
	return r < 0 ? r : 0;
}

int scope_set(const char *unit, const char *property, uint64_t value, struct err *err)
{
	ERROR_AUTO sd_bus_error why = SD_BUS_ERROR_NULL;
	BUS_AUTO sd_bus *bus = NULL;
	int r = open_bus(&bus);

	if (r >= 0)
		r = sd_bus_call_method(bus, MANAGER, "SetUnitProperties", &why, NULL, "sba(sv)", unit, 1, 1, property,
				       "t", value);
	return r < 0 ? err_set(err, ERR_CHILD, "cannot set %s of %s: %s", property, unit, why.message ?: strerror(-r))
		     : 0;
}
#else
bool scope_is_available(void)
{
	return false;
}

int scope_enter(const char *kind, const char *name, const char *slice, char unit[SCOPE_NAME_MAX], struct err *err)
{
	(void)kind;
	(void)slice;
	*unit = '\0';
	return scope_set(name, "Slice", 0, err);
}

int scope_set(const char *unit, const char *property, uint64_t value, struct err *err)
{
	(void)value;
	return err_set(err, ERR_UNSUPPORTED, "cannot set %s of %s: this build has no systemd support", property, unit);
}
#endif
