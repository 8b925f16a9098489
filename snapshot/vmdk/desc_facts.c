/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What a descriptor says, for a disk that is on another host. */
#include <stdio.h>

#include "snapshot/snapshot.h"
#include "snapshot/vmdk/desc.h"

static bool is_raw(const struct vmdk_desc *d)
{
	if (d->has_parent || d->next != 1 || d->ext->offset)
		return false;
	return d->ext->type == VMDK_X_VMFS || d->ext->type == VMDK_X_FLAT;
}

int snap_descriptor_examine(const char *text, size_t len, struct snap_descriptor_facts *facts, struct err *err)
{
	struct vmdk_desc d;
	const int r = vmdk_desc_parse(text, len, &d, err);

	if (r)
		return r;
	*facts = (struct snap_descriptor_facts){ .cid = d.cid,
						 .parent_cid = d.parent_cid,
						 .is_raw = is_raw(&d),
						 .filtered = d.filtered,
						 .has_sidecars = vmdk_desc_get(&d, "ddb.sidecars") != NULL };
	snprintf(facts->filters, sizeof(facts->filters), "%s", vmdk_desc_get(&d, "ddb.iofilters") ?: "");
	vmdk_desc_fini(&d);
	return 0;
}
