/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Transient scope units of systemd. */
#ifndef LUNETTE_SCOPE_H
#define LUNETTE_SCOPE_H

#include <stdint.h>

#include "common/err.h"

#define SCOPE_NAME_MAX 128

/* Does systemd manage the cgroups, and may this process ask it for a scope? */
bool scope_is_available(void);
/* Moves this process into a new scope "lunette-KIND-NAME-PID.scope", whose cgroup is delegated to it.  At shutdown the
 * scope is stopped after lunette-shutdown.service. */
int scope_enter(const char *kind, const char *name, const char *slice, char unit[SCOPE_NAME_MAX], struct err *err);
/* Sets a numeric property, such as CPUWeight, until the next boot. */
int scope_set(const char *unit, const char *property, uint64_t value, struct err *err);

#endif
