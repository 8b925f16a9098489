/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_TOOLS_VERSION_H
#define LUNETTE_TOOLS_VERSION_H

/* What --version prints; see scripts/version.  Protocols carry only the release number, PACKAGE_VERSION. */
extern const char lunette_version[];

#endif
