/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Writes the files of systemd-networkd for the bridges, bonds and VLANs that the daemon manages.  Files of others are
 * changed only through a drop-in, so they stay in effect, and removing the drop-in restores them.
 */
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "hostd/private.h"

#define DIRECTORY "/etc/systemd/network"
#define DROP_IN "lunette.conf"
#define TIMEOUT_S 30u

char *networkd_file_of(uint64_t index, char name[PATH_MAX])
{
	char path[PATH_MAX], text[8192];
	const char *line =
		strstr(read_text(path_format(path, "/run/systemd/netif/links/%u", (unsigned)index), text, sizeof(text)),
		       "\nNETWORK_FILE=");

	path_format(path, "%.*s", line ? (int)strcspn(line + 1, "\n") : 0, line ? line + 1 : "");
	return path_format(name, "%s", path_basename(path));
}

static void append(json_t *files, const char *name, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
static void append(json_t *files, const char *name, const char *fmt, ...)
{
	MEM_AUTO char *text = NULL;
	va_list ap;

	va_start(ap, fmt);
	text = str_vfmt(fmt, ap);
	va_end(ap);
	json_object_set_new(
		files, name,
		json_sprintf("%s%s", js_string(files, name) ?: "# Written by lunette-hostd.\n", text ?: ""));
}

/* Returns the name of the file for the settings of @link.  @inherited is another's file that configures it, or NULL. */
static const char *file_for(json_t *files, const char *link, const char *inherited, char name[PATH_MAX])
{
	if (inherited)
		path_format(name, "%s.d/" DROP_IN, inherited);
	else
		path_format(name, NETWORKD_PREFIX "%s.network", link);
	if (!json_object_get(files, name) && !inherited)
		append(files, name,
		       "[Match]\nName=%s\n[Link]\nRequiredForOnline=no\n[Network]\nLinkLocalAddressing=no\n"
		       "IPv6AcceptRA=no\nConfigureWithoutCarrier=yes\n",
		       link);
	return name;
}

static void add_device(json_t *files, const char *link, const json_t *entry)
{
	char name[PATH_MAX];

	append(files, path_format(name, NETWORKD_PREFIX "%s.netdev", link), "[NetDev]\nName=%s\nKind=%s\n", link,
	       js_string(entry, "type"));
	if (js_string(entry, "mac"))
		append(files, name, "MACAddress=%s\n", js_string(entry, "mac"));
	if (js_is(entry, "type", "vlan"))
		append(files, name, "[VLAN]\nId=%u\n", (unsigned)js_number(entry, "vlan"));
	else if (js_is(entry, "type", "bond"))
		append(files, name, "[Bond]\nMode=%s\nMIIMonitorSec=100ms\n",
		       js_string(entry, "mode") ?: "active-backup");
}

static void add_interface(json_t *files, const json_t *interfaces, const char *link, const json_t *entry)
{
	const char *inherited = js_string(entry, "inherits"), *address = js_string(entry, "address");
	const bool vlan = js_is(entry, "type", "vlan");
	char name[PATH_MAX];
	json_t *item;
	size_t i;

	add_device(files, link, entry);
	file_for(files, link, inherited, name);
	if (inherited)
		append(files, name, "[Match]\nName=\nName=%s\n", link);
	if (address)
		append(files, name, "[Network]\n%s=%s\n", strcmp(address, "dhcp") == 0 ? "DHCP" : "Address",
		       strcmp(address, "dhcp") == 0 ? "ipv4" : address);
	json_array_foreach(json_object_get(entry, "ports"), i, item) {
		const char *port = json_string_value(item), *parent_file = NULL;

		if (vlan)
			parent_file = js_string(entry, "parent_file")
					      ?: js_string(json_object_get(interfaces, port), "inherits");
		file_for(files, port, parent_file, name);
		append(files, name, "[Network]\n%s=%s\n",
		       vlan			      ? "VLAN"
		       : js_is(entry, "type", "bond") ? "Bond"
						      : "Bridge",
		       link);
		if (js_flag(entry, "on_bridge"))
			append(files, name, "[BridgeVLAN]\nVLAN=%u\n", (unsigned)js_number(entry, "vlan"));
	}
}

static int write_files(json_t *files, struct err *err)
{
	char path[PATH_MAX], dir[PATH_MAX];
	glob_t old = { 0 };
	const char *name;
	json_t *text;
	int r = 0;

	(void)glob(DIRECTORY "/{" NETWORKD_PREFIX "*.net*,*.d/" DROP_IN "}", GLOB_BRACE, NULL, &old);
	for (size_t i = 0; i < old.gl_pathc; i++)
		if (!json_object_get(files, old.gl_pathv[i] + sizeof(DIRECTORY)) && unlink(old.gl_pathv[i]))
			r = err_sys(err, errno, "cannot remove %s", old.gl_pathv[i]);
	globfree(&old);
	json_object_foreach(files, name, text) {
		path_format(path, DIRECTORY "/%s", name);
		path_format(dir, "%.*s", (int)(path_basename(path) - path), path);
		(void)mkdir(dir, 0755);
		if (!r)
			r = hv_replace_file(path, json_string_value(text), json_string_length(text), 0644, path, err);
	}
	if (r)
		return r;
	return hv_sync_parent(DIRECTORY "/x", err);
}

static int run(const char *a, const char *b, const char *c, const char *d, struct err *err)
{
	const char *const argv[] = { a, b, c, d, NULL };

	return proc_capture(argv, &(struct proc_limits){ .timeout_s = TIMEOUT_S }, NULL, err);
}

/* systemd-networkd neither deletes links nor takes addresses from one that it no longer manages. */
static void reconfigure_ports(const json_t *these, const json_t *others, bool removed)
{
	const char *name;
	json_t *entry, *port;
	size_t i;

	json_object_foreach((json_t *)these, name, entry) {
		if (json_object_get(others, name))
			continue;
		if (removed)
			(void)run("ip", "link", "delete", name, NULL);
		json_array_foreach(json_object_get(entry, "ports"), i, port)
			if (!js_is(entry, "type", "vlan") || !removed)
				(void)run("networkctl", "reconfigure", json_string_value(port), NULL, NULL);
	}
}

int networkd_apply(const json_t *before, const json_t *interfaces, struct err *err)
{
	json_auto_t *files = json_object();
	const char *name;
	json_t *entry;
	int r;

	json_object_foreach((json_t *)interfaces, name, entry)
		add_interface(files, interfaces, name, entry);
	r = write_files(files, err);
	if (!r)
		r = run("networkctl", "reload", NULL, NULL, err);
	if (!r) {
		reconfigure_ports(before, interfaces, true);
		reconfigure_ports(interfaces, before, false);
	}
	return r;
}
