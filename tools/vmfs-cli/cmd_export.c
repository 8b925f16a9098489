/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs export, unexport, exports */
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/io_flow.h"
#include "tools/lib/cli.h"

enum { KEY_SOCKET = 260, KEY_QUEUES, KEY_ENOSPC, KEY_ERROR, KEY_OWNER, KEY_MODE, KEY_ALSO, KEY_VMX,
       KEY_VMX_ELSEWHERE, KEY_SECTOR, KEY_SHARES, KEY_EARLIER, KEY_MULTI_WRITER };

static const struct cli_opt export_opts[] = {
	{ KEY_SOCKET, "vhost-user", "SOCKET", "Unix socket on which to serve the disk (required)" },
	{ 'r', "read-only", NULL, "export the disk read-only" },
	{ KEY_EARLIER, "earlier-state", NULL, "with -r: export a disk below a snapshot, without the later writes" },
	{ KEY_MULTI_WRITER, "multi-writer", NULL, "let other such exports, on any host, write to the disk too" },
	{ KEY_QUEUES, "queues", "N", "maximum number of virtqueues, 1 to 16 (default: 16)" },
	{ KEY_SHARES, "shares", "N", "the disk's weight while the storage is saturated (default: 1000)" },
	{ KEY_ENOSPC, "on-enospc", "error|pause", "fail or pause writes when the datastore is full (default: pause)" },
	{ KEY_ERROR, "on-error", "error|pause", "fail or pause requests on other errors (default: error)" },
	{ KEY_SECTOR, "sector-size", "512|4096", "the sector size that the guest sees (default: the disk's own)" },
	{ KEY_ALSO, "also", NULL, "add a socket to a disk that is already exported" },
	{ KEY_VMX, "vmx", "FILE", "the VM's .vmx on the volume (default: search the disk's directory)" },
	{ KEY_VMX_ELSEWHERE, "vmx-elsewhere", "FILE", "like --vmx, for a host path outside the volume" },
	{ KEY_OWNER, "socket-owner", "USER[:GROUP]", "owner of the socket" },
	{ KEY_MODE, "socket-mode", "MODE", "permissions of the socket, in octal (default: 600)" },
	{ 0, NULL, NULL, NULL },
};
static const struct cli_opt no_opts[] = { { 0, NULL, NULL, NULL } };

/* The process that makes the socket lives elsewhere. */
static bool absolute(const char *path, char *out, size_t size)
{
	char cwd[PATH_MAX];
	int n;

	if (path[0] == '/')
		n = snprintf(out, size, "%s", path);
	else if (getcwd(cwd, sizeof(cwd)))
		n = snprintf(out, size, "%s/%s", cwd, path);
	else
		return false;
	return n >= 0 && (size_t)n < size;
}

static int policy(struct cli *c, int key, const char *name, json_t *args)
{
	const char *v = c->value[key];

	if (!v)
		return 0;
	if (strcmp(v, "error") != 0 && strcmp(v, "pause") != 0) {
		cli_error(c, "--%s %s: expected error or pause", name, v);
		return EXIT_USAGE;
	}
	js_str(args, key == KEY_ENOSPC ? "on_enospc" : "on_error", v);
	return 0;
}

static bool user_id(const char *name, uint64_t *id)
{
	const struct passwd *pw = getpwnam(name);

	*id = pw ? pw->pw_uid : 0;
	return pw || number_parse(name, 0, UINT32_MAX - 1, id);
}

static bool group_id(const char *name, uint64_t *id)
{
	const struct group *gr = getgrnam(name);

	*id = gr ? gr->gr_gid : 0;
	return gr || number_parse(name, 0, UINT32_MAX - 1, id);
}

static int owner(struct cli *c, json_t *args)
{
	const char *v = c->value[KEY_OWNER];
	char user[256];
	uint64_t id;
	int n;

	if (!v)
		return 0;
	n = (int)strcspn(v, ":");
	if ((size_t)snprintf(user, sizeof(user), "%.*s", n, v) >= sizeof(user) ||
	    (n && !user_id(user, &id))) {
		cli_error(c, "--socket-owner %s: no such user", v);
		return EXIT_USAGE;
	}
	if (n)
		json_object_set_new(args, "uid", json_integer((json_int_t)id));
	if (v[n] && !group_id(v + n + 1, &id)) {
		cli_error(c, "--socket-owner %s: no such group", v);
		return EXIT_USAGE;
	}
	if (v[n])
		json_object_set_new(args, "gid", json_integer((json_int_t)id));
	return 0;
}

static int mode(struct cli *c, json_t *args)
{
	const char *v = c->value[KEY_MODE];
	uint64_t m;

	if (!v)
		return 0;
	if (!number_parse_octal(v, 0777, &m)) {
		cli_error(c, "--socket-mode %s: expected an octal mode from 0 to 777", v);
		return EXIT_USAGE;
	}
	json_object_set_new(args, "mode", json_integer((json_int_t)m));
	return 0;
}

static int shares(struct cli *c, json_t *args)
{
	const char *v = c->value[KEY_SHARES];
	uint64_t number;

	if (!v)
		return 0;
	if (!number_parse(v, 1, IO_FLOW_MAX_SHARES, &number)) {
		cli_error(c, "--shares %s: expected 1 to %u", v, IO_FLOW_MAX_SHARES);
		return EXIT_USAGE;
	}
	js_u64(args, "shares", number);
	return 0;
}

/* Has it done; what it answers is shown as JSON only. */
static int do_call(struct cli *c, const char *verb, json_t *args)
{
	json_t *o;
	int r = cli_call(c, verb, args, -1, &o);

	if (r)
		return r;
	if (c->json)
		return cli_print_json(o);
	json_decref(o);
	return EXIT_OK;
}

static int run_export(struct cli *c)
{
	const char *queues = c->value[KEY_QUEUES];
	char sock[PATH_MAX];
	uint64_t n = 16;
	json_t *args;
	uint64_t sector = 0;
	int r;

	if (!cli_has(c, KEY_SOCKET)) {
		cli_error(c, "--vhost-user SOCKET is needed");
		return EXIT_USAGE;
	}
	if (queues && !number_parse(queues, 1, 16, &n)) {
		cli_error(c, "--queues %s: expected 1 to 16", queues);
		return EXIT_USAGE;
	}
	if (cli_has(c, KEY_SECTOR) &&
	    (!number_parse(c->value[KEY_SECTOR], 512, 4096, &sector) || (sector != 512 && sector != 4096))) {
		cli_error(c, "--sector-size %s: expected 512 or 4096", c->value[KEY_SECTOR]);
		return EXIT_USAGE;
	}
	if (!absolute(c->value[KEY_SOCKET], sock, sizeof(sock))) {
		cli_error(c, "%s: too long", c->value[KEY_SOCKET]);
		return EXIT_USAGE;
	}
	args = json_object();
	r = policy(c, KEY_ENOSPC, "on-enospc", args);
	if (!r)
		r = policy(c, KEY_ERROR, "on-error", args);
	if (!r)
		r = owner(c, args);
	if (!r)
		r = mode(c, args);
	if (!r)
		r = shares(c, args);
	if (!r)
		r = cli_put_vmx(c, KEY_VMX, KEY_VMX_ELSEWHERE, args);
	if (!r)
		r = cli_open(c, false);
	if (r) {
		json_decref(args);
		return r;
	}
	js_str(args, "path", c->args[0]);
	js_str(args, "socket", sock);
	json_object_set_new(args, "read_only", json_boolean(cli_has(c, 'r')));
	json_object_set_new(args, "also", json_boolean(cli_has(c, KEY_ALSO)));
	json_object_set_new(args, "queues", json_integer((json_int_t)n));
	js_bool(args, "earlier_state", cli_has(c, KEY_EARLIER));
	js_bool(args, "multi_writer", cli_has(c, KEY_MULTI_WRITER));
	js_u64(args, "block", sector);
	return do_call(c, "export", args);
}

static int run_unexport(struct cli *c)
{
	json_t *args;
	int r = cli_open(c, false);

	if (r)
		return r;
	args = json_object();
	js_str(args, "path", c->args[0]);
	return do_call(c, "unexport", args);
}

static int run_exports(struct cli *c)
{
	json_t *o, *x;
	size_t i;
	int r = cli_open(c, false);

	if (!r)
		r = cli_call(c, "exports", json_object(), -1, &o);
	if (r)
		return r;
	if (c->json)
		return cli_print_json(o);
	json_array_foreach(json_object_get(o, "exports"), i, x) {
		char path[4096], sock[4096], why[256], size[16];
		long long waiting = json_integer_value(json_object_get(x, "waiting"));

		cli_human_size((uint64_t)json_integer_value(json_object_get(x, "size")), size);
		cli_print_name(js_get(x, "path", path, sizeof(path)));
		printf("  %s  %s  %s  ", size,
		       json_is_true(json_object_get(x, "read_only")) ? "ro" : "rw",
		       json_is_true(json_object_get(x, "connected")) ? "in use" : "free");
		cli_print_name(js_get(x, "socket", sock, sizeof(sock)));
		js_get(x, "trouble", why, sizeof(why));
		if (waiting)
			printf("  %lld requests wait: %s\n", waiting, why);
		else
			printf("%s%s\n", why[0] ? "  last trouble: " : "", why);
	}
	json_decref(o);
	return EXIT_OK;
}

const struct cli_verb cmd_export = {
	"export", "FILE", "serve a virtual disk to a VM over vhost-user", export_opts, 1, 1,
	run_export
};
const struct cli_verb cmd_unexport = {
	"unexport", "FILE", "stop exporting a virtual disk", no_opts, 1, 1, run_unexport
};
const struct cli_verb cmd_exports = {
	"exports", "", "list the exported virtual disks", no_opts, 0, 0, run_exports
};
