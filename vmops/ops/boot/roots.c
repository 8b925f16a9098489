/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmops/ops/boot/roots.h"

#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

/*
 * libguestfs counts these as operating systems: the subvolumes of snapper, Timeshift, apt-btrfs-snapshot and
 * containers, and logical volumes that are named as snapshots.  The default subvolume has the name of its device.
 */
#define COPIES "@(btrfsvol:*@(snapshot|/var/lib/)*|/dev/+([!/])/*([!/])snap*([!/]))"

/* An item is "[NUMBER] ROOT", perhaps followed by " (PRODUCT)". */
void vm_roots_take_line(json_t *roots, const char *line)
{
	char start[32];
	const int len = snprintf(start, sizeof(start), "[%zu] ", json_array_size(roots) + 1);

	if (strncmp(line, start, (size_t)len) == 0)
		json_array_append_new(roots, json_string(line + len));
}

static char *name_of(const json_t *root, char name[PATH_MAX])
{
	const char *text = json_string_value(root), *product = strstr(text, " (");

	return path_format(name, "%.*s", product ? (int)(product - text) : (int)strlen(text), text);
}

static bool is_copy(const json_t *root)
{
	char name[PATH_MAX];

	return fnmatch(COPIES, name_of(root, name), FNM_EXTMATCH | FNM_CASEFOLD) == 0;
}

/* Copies come last, because there can be more of them than a message has room for. */
static char *list_roots(const json_t *roots, char list[PATH_MAX])
{
	json_t *root;
	size_t i;

	*list = '\0';
	for (int copies = 0; copies < 2; copies++)
		json_array_foreach(roots, i, root)
			if (is_copy(root) == copies)
				snprintf(list + strlen(list), PATH_MAX - strlen(list), "%s%s", *list ? ", " : "",
					 json_string_value(root));
	return list;
}

int vm_roots_choose(const json_t *roots, const char *wanted, size_t *number, struct err *err)
{
	char text[PATH_MAX];
	size_t i, matches = 0;
	json_t *root;

	json_array_foreach(roots, i, root) {
		if (wanted ? !str_equal(name_of(root, text), wanted) : is_copy(root))
			continue;
		*number = i + 1;
		matches++;
	}
	if (matches == 1)
		return 0;
	if (wanted)
		return err_set(err, ERR_INVALID, "the guest has no root filesystem %.80s; choose one of %.300s", wanted,
			       list_roots(roots, text));
	return err_set(
		err, ERR_REFUSED,
		"the guest has several operating systems; give 'hv prepare --root' the one that it boots: %.300s",
		list_roots(roots, text));
}
