/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * ESXi writes as root, so nothing fences it.  Over NFS 3 it has a file .lck-NUMBER beside each file that it uses, with
 * the host's name in it.  Those count for the whole directory.
 */
#include <ctype.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/log.h"
#include "common/mem.h"
#include "nfs/fs/share.h"

#define LOCK_FILE_BYTES 256u

bool nas_is_esxi_lock(const char *name)
{
	return !fnmatch(".lck-+([0-9a-f])", name, FNM_EXTMATCH | FNM_CASEFOLD);
}

/* The longest text in the file that can be a host's name. */
static void read_host(struct nas_node *dir, const char *name, char *host, size_t size)
{
	struct nas_connection *c = dir->share->files;
	char text[LOCK_FILE_BYTES + 1] = "";
	struct nas_handle file;
	struct nas_call read = { .procedure = NAS_READ, .handle = &file, .buf = text, .len = LOCK_FILE_BYTES };
	int longest = 3;

	if (nas_lookup(c, &dir->handle, name, &file, NULL) || nas_call(c, &read))
		return;
	for (const char *at = text; at < text + read.count; at++) {
		int len = 0;

		while (isalnum((unsigned char)at[len]) || at[len] == '.' || at[len] == '-')
			len++;
		if (len > longest) {
			snprintf(host, size, " %.*s", len, at);
			longest = len;
		}
	}
}

static int judge(struct nas_node *dir, const struct nas_listing *names, struct err *err)
{
	for (size_t i = 0; i < names->n; i++) {
		char host[80] = "";

		if (!nas_is_esxi_lock(names->entry[i].name))
			continue;
		read_host(dir, names->entry[i].name, host, sizeof(host));
		return err_set(
			err, ERR_BUSY,
			"the ESXi host%s has locked files in this directory (%s); power off and unregister the VM "
			"there, or remove the .lck-* files if no ESXi host uses it",
			host, names->entry[i].name);
	}
	return 0;
}

int nas_esxi_check(struct nas_node *dir, struct err *err)
{
	struct nas_retry retry = { .share = dir->share, .operation = "cannot list the directory" };
	NAS_LISTING_AUTO struct nas_listing names = { 0 };
	struct err why;
	int r;

	do
		r = nas_list(dir->share->files, &dir->handle, false, &names);
	while (nas_again(&retry, &r, err));
	if (r)
		return r;
	r = judge(dir, &names, &why);
	if (r) /* a user of the mount gets only the errno */
		log_warn("nfs", "%s", why.msg);
	if (r && err)
		*err = why;
	return r;
}

int nas_esxi_check_beside(struct nas_node *file, struct err *err)
{
	struct nas_node *dir = nas_node_parent(file);
	int r;

	if (!dir)
		return 0;
	r = nas_esxi_check(dir, err);
	nas_iput(inode_of(dir), 1);
	/* The file was moved, and its former directory removed. */
	return r == -ESTALE && !nas_pause(file->share, NAS_UNTIL_OUT, 0, NULL) ? 0 : r;
}

static bool is_watched(struct nas_node *n)
{
	return n->parent && !n->has_esxi && (n->uses[NAS_USE_HOLD] || (n->uses[NAS_USE_READ] && n->is_disk));
}

struct watched {
	struct nas_node *dir, *file;
};

static int by_directory(const void *a, const void *b)
{
	const uint32_t x = ((const struct watched *)a)->dir->id, y = ((const struct watched *)b)->dir->id;

	return (x > y) - (x < y);
}

static bool has_appeared(struct nas_node *dir)
{
	NAS_LISTING_AUTO struct nas_listing names = { 0 };
	struct err why;

	if (nas_list(dir->share->files, &dir->handle, false, &names) || !judge(dir, &names, &why))
		return false;
	log_error("nfs", "I/O to files in use has stopped: %s", why.msg);
	return true;
}

void nas_esxi_watch(struct nas_share *s)
{
	size_t n;
	MEM_AUTO struct nas_node **files = nas_nodes_select(s, is_watched, &n);
	MEM_AUTO struct watched *all = mem_calloc(n + 1, sizeof(*all));
	bool found = false;

	for (size_t i = 0; all && i < n; i++)
		all[i] = (struct watched){ nas_node_parent(files[i]), files[i] };
	if (all)
		qsort(all, n, sizeof(*all), by_directory);
	for (size_t i = 0; all && i < n; i++) {
		if (!i || all[i].dir != all[i - 1].dir)
			found = nas_connection_traffic(s->files)->connected && has_appeared(all[i].dir);
		if (found)
			all[i].file->has_esxi = true;
	}
	for (size_t i = 0; i < n; i++) {
		if (all)
			nas_iput(inode_of(all[i].dir), 1);
		nas_iput(inode_of(files[i]), 1);
	}
}
