/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* hv console and guest. */
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "tools/hv-cli/hv.h"

#define ESCAPE 0x1d    /* Ctrl-] */
#define LINGER_MS 1000 /* after the end of the input, until the guest is quiet */

enum { LOG = HV_FIRST_OPTION, VNC };

/* Returns false at the end of @from, or at the escape character. */
static bool copy_some(int from, int to, bool escapes)
{
	char buf[4096];
	const ssize_t n = read(from, buf, sizeof(buf));

	return n > 0 && !(escapes && memchr(buf, ESCAPE, (size_t)n)) && !hv_write_all(to, buf, (size_t)n);
}

static void relay(int sock, bool terminal)
{
	struct pollfd p[] = { { .fd = sock, .events = POLLIN }, { .fd = STDIN_FILENO, .events = POLLIN } };

	while (!cli_is_interrupted() && poll(p, 2, p[1].fd < 0 ? LINGER_MS : -1) > 0) {
		if (p[0].revents && !copy_some(sock, STDOUT_FILENO, false))
			return;
		if (p[1].revents && !copy_some(STDIN_FILENO, sock, terminal))
			p[1].fd = -1;
		if (p[1].fd < 0 && terminal)
			return;
	}
}

static int attach(struct cli *c, const char *host, const char *vmx)
{
	const struct vm_env env = { .control_dirs = c->control_dirs };
	struct termios saved, raw;
	struct err err;
	FD_AUTO int sock = vm_connect(&env, host, vmx, "serial", &err);
	const bool terminal = !tcgetattr(STDIN_FILENO, &saved);

	if (sock < 0)
		return cli_fail(c, &err);
	if (terminal) {
		fputs("Connected to the serial console.  Press Ctrl-] to leave.\n", stderr);
		raw = saved;
		cfmakeraw(&raw);
		tcsetattr(STDIN_FILENO, TCSADRAIN, &raw);
	}
	relay(sock, terminal);
	if (terminal) {
		tcsetattr(STDIN_FILENO, TCSADRAIN, &saved);
		fputc('\n', stderr);
	}
	return EXIT_OK;
}

static int print_log(struct cli *c, const char *path)
{
	FD_AUTO int fd = open(path, O_RDONLY | O_CLOEXEC);

	if (fd < 0)
		cli_error(c, "cannot read %s: %m", path);
	while (fd >= 0 && copy_some(fd, STDOUT_FILENO, false))
		;
	return fd < 0 ? EXIT_FAILED : EXIT_OK;
}

static int run_console(struct cli *c)
{
	json_auto_t *args = json_object(), *vm = NULL;
	const char *path, *host;
	int r = hv_put_operands(c, vm_op_named("status"), args);

	if (!r)
		r = hv_call(c, "status", json_incref(args), &vm);
	if (r)
		return r;
	if (cli_has(c, LOG))
		path = js_string(vm, "serial_log");
	else
		path = js_string(vm, cli_has(c, VNC) ? "vnc_socket" : "serial_socket");
	host = js_flag(vm, "remote") ? js_string(vm, "host") : NULL;
	if (!path) {
		cli_error(c,
			  js_number(vm, "pid") ? "%s has no serial console: its .vmx connects serial0 to the network"
					       : "%s is not running on this host; start it with 'hv start'",
			  c->args[0]);
		return EXIT_FAILED;
	}
	if (host && (c->json || cli_has(c, LOG) || cli_has(c, VNC))) {
		cli_error(c, "the log and sockets of %s are on host %s; run this command there", c->args[0], host);
		return EXIT_FAILED;
	}
	if (c->json)
		return cli_print_json(json_pack("{s:s*, s:s*, s:s*, s:s*}", "serial_socket",
						js_string(vm, "serial_socket"), "serial_log",
						js_string(vm, "serial_log"), "vnc_socket", js_string(vm, "vnc_socket"),
						"vnc_address", js_string(vm, "vnc_address")));
	if (cli_has(c, LOG))
		return print_log(c, path);
	return cli_has(c, VNC) ? cli_say(c, "vnc_socket", path) : attach(c, host, js_string(vm, "vmx"));
}

static void print_reply(const json_t *result)
{
	json_dumpf(json_object_get(result, "reply"), stdout, JSON_INDENT(2) | JSON_ENCODE_ANY);
	putchar('\n');
}

static const struct cli_opt console_opts[] = {
	{ LOG, "log", NULL, "print the serial output since the VM started" },
	{ VNC, "vnc", NULL, "print the path of the VNC socket" },
	{ 0 },
};

const struct hv_command hv_console_commands[] = {
	{ .verb = { "console", "VM", "connect to the serial console; Ctrl-] leaves it", console_opts, 1, 1,
		    run_console } },
	{ .verb.name = "guest", .print = print_reply },
	{ .verb.name = NULL },
};
