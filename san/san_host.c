/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "san/san.h"

#include <dirent.h>
#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "blockio/blockio.h"
#include "common/mem.h"
#include "common/process.h"
#include "common/str.h"

#define MAX_OUTPUT (1u << 20)
#define SESSION_EXISTS 15               /* iscsiadm(8): ISCSI_ERR_SESS_EXISTS */
#define NOTHING_FOUND 21                /* iscsiadm(8): ISCSI_ERR_NO_OBJS_FOUND */

/* ---- programs ---- */

static char *read_all(int fd)
{
	size_t n = 0, size = 4096;
	char *buf = mem_alloc(size);
	ssize_t r;

	while (buf && (r = read(fd, buf + n, size - 1 - n)) > 0) {
		char *more;

		n += (size_t)r;
		if (n + 1 < size)
			continue;
		size *= 2;
		more = size > MAX_OUTPUT ? NULL : mem_realloc(buf, size);
		if (!more) {
			mem_free(buf);
			return NULL;
		}
		buf = more;
	}
	if (buf)
		buf[n] = 0;
	return buf;
}

int san_run(const char *const argv[], char **output, struct err *err)
{
	int p[2], status = 0;
	pid_t pid;

	*output = NULL;
	if (pipe2(p, O_CLOEXEC))
		return err_sys(err, errno, "a pipe to %s", argv[0]);
	status = proc_spawn(&(struct proc_params){ .argv = argv, .stdio = { 0, p[1], p[1] } }, &pid, err);
	close(p[1]);
	if (!status)
		*output = read_all(p[0]);
	close(p[0]);
	if (status == -ENOENT)
		return err_set(err, ERR_NOT_FOUND, "cannot run %s: is open-iscsi installed?", argv[0]);
	if (status)
		return status;
	status = proc_wait(pid);
	if (!*output)
		return err_sys(err, ENOMEM, "%s", argv[0]);
	if (!WIFEXITED(status))
		return err_set(err, ERR_CHILD, "%s was killed", argv[0]);
	return WEXITSTATUS(status);
}

/* The last line of what it said. */
static const char *last_line(char *text)
{
	size_t n = strlen(text);
	char *nl;

	while (n && text[n - 1] == '\n')
		text[--n] = 0;
	nl = strrchr(text, '\n');
	return nl ? nl + 1 : text;
}

int san_iscsiadm(char **output, struct err *err, ...)
{
	const char *argv[24] = { "iscsiadm" };
	size_t n = 1;
	va_list ap;
	int r;

	va_start(ap, err);
	while (n < 23 && (argv[n] = va_arg(ap, const char *)))
		n++;
	va_end(ap);
	argv[n] = NULL;
	r = san_run(argv, output, err);
	if (r == NOTHING_FOUND)
		(*output)[0] = 0;
	else if (r > 0 && r != SESSION_EXISTS)
		r = err_set(err, ERR_CHILD, "iscsiadm: status %d: %s", r, last_line(*output));
	if (r < 0) {
		mem_free(*output);
		*output = NULL;
	}
	return r < 0 ? r : 0;
}

void san_normalize_portal(char *portal)
{
	const size_t len = strcspn(portal, ":]");

	if (*portal != '[' || portal[len] != ']')
		return;
	memmove(portal + len, portal + len + 1, strlen(portal + len));
	memmove(portal, portal + 1, strlen(portal));
}

int san_next_target(char **text, char portal[272], char iqn[224])
{
	while (**text) {
		char *line = *text, *end = strchr(line, '\n'), *at;

		*text = end ? end + 1 : line + strlen(line);
		if (end)
			*end = 0;
		at = strstr(line, "] ");        /* "tcp: [1] " in front: a session */
		if (at && strstr(line, ": ["))
			line = at + 2;
		at = strrchr(line, ',');
		if (!at || sscanf(at, ",%*d %223s", iqn) != 1 || at - line >= 272 || at == line)
			continue;
		snprintf(portal, 272, "%.*s", (int)(at - line), line);
		san_normalize_portal(portal);
		return 1;
	}
	return 0;
}

int san_discover_own(const char *portal, const char *user, const char *password, bio_iscsi_found *found, void *ctx,
		     struct err *err)
{
	char text[1024];
	int r;

	if (!user)
		return bio_iscsi_discover(portal, found, ctx, err);
	snprintf(text, sizeof(text), "%s%%%s@%s", user, password, portal);
	r = bio_iscsi_discover(text, found, ctx, err);
	explicit_bzero(text, sizeof(text));
	return r;
}

/* ---- node records ---- */

#define PASSWORD_KEY "node.session.auth.password"
#define PLACEHOLDER "lunette-pending"

/* 1: replaced; 0: @path is not a record with the placeholder; or -errno. */
static int replace_placeholder(const char *path, const char *password, struct err *err)
{
	static const char line[] = PASSWORD_KEY " = " PLACEHOLDER "\n";
	int fd = open(path, O_RDONLY | O_CLOEXEC), r = 1;
	MEM_AUTO char *text = fd < 0 ? NULL : read_all(fd);
	MEM_AUTO char *temp = str_fmt("%s.XXXXXX", path);
	const char *at = text ? strstr(text, line) : NULL;

	if (fd >= 0)
		close(fd);
	if (text && !at)
		return 0;
	fd = text && temp ? mkostemp(temp, O_CLOEXEC) : -1;
	if (fd < 0)
		return err_sys(err, errno, "cannot store the CHAP secret in %s", path);
	if (dprintf(fd, "%.*s" PASSWORD_KEY " = %s\n%s", (int)(at - text), text, password,
		    at + strlen(line)) < 0 || fsync(fd) || rename(temp, path)) {
		r = err_sys(err, errno, "cannot store the CHAP secret in %s", path);
		unlink(temp);
	}
	close(fd);
	return r;
}

static bool have_password(const char *pattern, const char *password)
{
	MEM_AUTO char *line = str_fmt(PASSWORD_KEY " = %s\n", password);
	size_t with = 0, without = 0;
	glob_t records;

	if (!pattern || !line || glob(pattern, GLOB_BRACE, NULL, &records))
		return false;
	for (size_t i = 0; i < records.gl_pathc; i++) {
		FD_AUTO int fd = open(records.gl_pathv[i], O_RDONLY | O_CLOEXEC);
		MEM_AUTO char *text = read_all(fd);

		if (text && strstr(text, line))
			with++;
		else if (!text || *text) /* a directory has no text */
			without++;
	}
	globfree(&records);
	return with && !without;
}

/* iscsiadm takes values only as arguments, so it gets a placeholder that is then replaced. */
int san_set_password(const char *root, const char *iqn, const char *password, struct err *err)
{
	MEM_AUTO char *pattern = str_fmt("%s/{etc,var/lib}/iscsi/nodes/%s/{*,*/*}", root, iqn);
	MEM_AUTO char *out = NULL;
	bool stored = false;
	glob_t records;
	int r;

	/* A repeated login that is killed must not leave the placeholder in working records. */
	if (have_password(pattern, password))
		return 0;
	r = san_iscsiadm(&out, err, "-m", "node", "-T", iqn, "-o", "update", "-n", PASSWORD_KEY, "-v", PLACEHOLDER, NULL);
	if (!r && pattern && !glob(pattern, GLOB_BRACE, NULL, &records)) {
		for (size_t i = 0; i < records.gl_pathc && r >= 0; i++) {
			r = replace_placeholder(records.gl_pathv[i], password, err);
			stored = stored || r > 0;
		}
		globfree(&records);
	}
	if (r < 0 || stored)
		return r < 0 ? r : 0;
	return err_set(err, ERR_NOT_FOUND, "cannot store the CHAP secret: no node record of %s in "
		       "/etc/iscsi or /var/lib/iscsi; run 'vmfs san discover PORTAL' first", iqn);
}

/* ---- devices ---- */

static void put(json_t *o, const char *key, const char *text)
{
	json_object_set_new(o, key, json_string(text));
}

/* The multipath map over a disk, "/dev/dm-0", or else the disk. */
static void usable(const char *root, const char *disk, char *path, size_t size)
{
	char dir[512], file[1024], uuid[64];
	struct dirent *e;
	DIR *d;

	snprintf(path, size, "%s/dev/%s", root, disk);
	snprintf(dir, sizeof(dir), "%s/sys/class/block/%s/holders", root, disk);
	d = opendir(dir);
	while (d && (e = readdir(d))) {
		FILE *f;

		if (strncmp(e->d_name, "dm-", 3))
			continue;
		snprintf(file, sizeof(file), "%s/sys/class/block/%s/dm/uuid", root, e->d_name);
		f = fopen(file, "re");
		if (f && fgets(uuid, sizeof(uuid), f) && !strncmp(uuid, "mpath-", 6))
			snprintf(path, size, "%s/dev/%s", root, e->d_name);
		if (f)
			fclose(f);
	}
	if (d)
		closedir(d);
}

/* A name in /dev/disk/by-id that says the WWID and means this device; the path itself if none does. */
static void lasting_name(const char *root, const char *wwid, char *path, size_t size)
{
	char dir[300], name[PATH_MAX], want[PATH_MAX], is[PATH_MAX];
	const char *hex = strchr(wwid, '.') ? strchr(wwid, '.') + 1 : wwid;
	bool better = false;
	struct dirent *e;
	DIR *d;

	snprintf(dir, sizeof(dir), "%s/dev/disk/by-id", root);
	d = hex[0] && realpath(path, want) ? opendir(dir) : NULL;
	while (d && (e = readdir(d))) {
		if (!strstr(e->d_name, hex) || strstr(e->d_name, "-part") || better)
			continue;
		snprintf(name, sizeof(name), "%s/%s", dir, e->d_name);
		if (!realpath(name, is) || strcmp(is, want))
			continue;
		snprintf(path, size, "%s", name);
		better = !strncmp(e->d_name, "dm-uuid-mpath-", 14) ||
			 (!strncmp(e->d_name, "wwn-", 4) && strncmp(path_basename(want), "dm-", 3));
	}
	if (d)
		closedir(d);
}

static json_t *device(const char *root, const char *link, unsigned lun)
{
	char real[PATH_MAX], path[PATH_MAX];
	struct bio_identity id;
	const char *disk;
	json_t *o;

	if (!realpath(link, real))
		return NULL;
	disk = strrchr(real, '/') + 1;
	if (bio_identity(real, root, &id, NULL))
		memset(&id, 0, sizeof(id));
	usable(root, disk, path, sizeof(path));
	lasting_name(root, id.wwid, path, sizeof(path));
	o = json_object();
	json_object_set_new(o, "lun", json_integer(lun));
	put(o, "path", real);
	put(o, "wwid", id.wwid);
	put(o, "device", path);
	return o;
}

json_t *san_devices(const char *root, const char *portal, const char *iqn)
{
	char dir[300], want[600], link[PATH_MAX];
	const char *end = strchr(portal, ']');
	json_t *list = json_array();
	struct dirent **all = NULL;
	int n;

	snprintf(dir, sizeof(dir), "%s/dev/disk/by-path", root);
	/* udev leaves out the brackets of "[fe80::1]:3260" */
	snprintf(want, sizeof(want), "ip-%.*s%s-iscsi-%s-lun-",
		 end ? (int)(end - portal - 1) : (int)strlen(portal), end ? portal + 1 : portal,
		 end ? end + 1 : "", iqn);
	n = scandir(dir, &all, NULL, alphasort);
	for (int i = 0; i < n; i++) {
		const char *at = strstr(all[i]->d_name, want);
		unsigned lun;
		int used = 0;

		if (at && sscanf(at + strlen(want), "%u%n", &lun, &used) == 1 &&
		    !at[strlen(want) + (size_t)used]) {
			json_t *o;

			snprintf(link, sizeof(link), "%s/%s", dir, all[i]->d_name);
			o = device(root, link, lun);
			if (o)
				json_array_append_new(list, o);
		}
		free(all[i]);
	}
	free(all);
	return list;
}
