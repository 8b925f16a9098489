/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* All that the storage programs ask of the hypervisor.  A build has either hypervisor.c or no_hypervisor.c. */
#ifndef LUNETTE_TOOLS_HYPERVISOR_H
#define LUNETTE_TOOLS_HYPERVISOR_H

#include "tools/lib/cli.h"

/* Returns the member @key of the entry @name in this host's settings, or NULL.  The result stays valid. */
const char *hypervisor_setting(const struct cli *c, const char *section, const char *name, const char *key);
/* Runs an operation of hv.  Steals @args; the caller releases *@result. */
int hypervisor_call(const struct cli *c, const char *name, json_t *args, const struct progress *progress,
		    json_t **result, struct err *err);

#endif
