/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What the registration of one VM and that of many have in common. */
#ifndef LUNETTE_VMOPS_REGISTER_H
#define LUNETTE_VMOPS_REGISTER_H

#include "vmops/private.h"

/* Checks the name that @m is to get, and warns of what will keep it from working. */
int inventory_review(struct vm_call *c, struct hv_machine *m, const char *name);
/* Returns the HA settings of a new entry for c->vmx, or NULL.  @wanted is those, false for none, or NULL. */
json_t *inventory_choose_ha(struct vm_call *c, struct hv_machine *m, const char *uid, const json_t *wanted);

#endif
