/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* What `vmfs format` looks at before it writes.  Each prints why not, and returns an exit status. */
#ifndef LUNETTE_TOOLS_FORMAT_CHECKS_H
#define LUNETTE_TOOLS_FORMAT_CHECKS_H

#include "tools/lib/cli.h"

/* What is on the device by libblkid's knowledge. */
enum content_rule {
	CONTENT_NONE,                   /* there may be nothing */
	CONTENT_ANY,
	CONTENT_WIPE,                   /* its signatures are removed */
};
int format_check_content(struct cli *c, const char *device, enum content_rule rule);
/* Is there an intact VMFS extent on the device, and nothing else?  This one prints nothing. */
bool format_holds_only_extent(const char *device);
/* Is a device there twice? */
int format_check_same(struct cli *c);
/* Make the image file if there is none and @size (NULL: no --size) says so; *created tells. */
int format_make_image(struct cli *c, const char *device, const char *size, bool *created);

#endif
