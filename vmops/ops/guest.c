/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The keyboard, screen, agent and variables of a guest.  They are called too often to be tasks. */
#include <fcntl.h>
#include <string.h>
#include <strings.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "vmops/private.h"

#define MAX_KEYS 4096u
#define MAX_PICTURE_BYTES (16u << 20)

static int call_supervisor(struct vm_call *c, const char *command)
{
	CTL_AUTO struct ctl_client *sv = NULL;
	int r = supervisor_connect(c, &sv);

	if (r)
		return r;
	return supervisor_call(c, sv, command, json_deep_copy(c->args));
}

static int op_keys(struct vm_call *c)
{
	if (json_array_size(json_object_get(c->args, "keys")) > MAX_KEYS)
		return err_set(c->err, ERR_RANGE, "at most %u keys can be sent at once", MAX_KEYS);
	return call_supervisor(c, "keys");
}

static int op_agent(struct vm_call *c)
{
	return call_supervisor(c, "guest");
}

static int op_screen(struct vm_call *c)
{
	char path[PATH_MAX];
	FD_AUTO int memory = memfd_create("screen", MFD_CLOEXEC);
	FD_AUTO int fd =
		open(path_format(path, "/proc/self/fd/%d", memory), O_WRONLY | O_CLOEXEC); /* as QEMU opens it */
	CTL_AUTO struct ctl_client *sv = NULL;
	json_auto_t *reply = NULL;
	MEM_AUTO char *png = NULL;
	size_t len = 0;
	int r = supervisor_connect(c, &sv);

	if (!r)
		r = ctl_call(sv, "screenshot", NULL, fd, NULL, &reply, c->err);
	if (!r)
		r = hv_read_file(path, MAX_PICTURE_BYTES, &png, &len, c->err);
	if (!r)
		json_object_set_new(c->result, "png", base64_encode(png, len));
	return r;
}

static void add_variables(json_t *list, json_t *settings, const json_t *hidden, const char *source)
{
	const char *key;
	json_t *value;

	json_object_foreach(settings, key, value)
		if (strncasecmp(key, "guestinfo.", strlen("guestinfo.")) == 0 && !json_object_get(hidden, key) &&
		    strncasecmp(key, SNAP_OVF_DEFINITION, strlen(SNAP_OVF_DEFINITION)) != 0 &&
		    strncasecmp(key, SNAP_OVF_SECRET_DEFAULT, strlen(SNAP_OVF_SECRET_DEFAULT)) != 0)
			json_array_append_new(
				list, json_pack("{s:s, s:O, s:s}", "key", key, "value", value, "source", source));
}

static int op_guestinfo(struct vm_call *c)
{
	json_t *list = js_arr(c->result, "variables");
	json_auto_t *status = NULL;
	const int r =
		vm_run(c->env, "status", json_pack("{s:s, s:b}", "vm", c->vmx, "config", true), NULL, &status, c->err);

	add_variables(list, json_object_get(status, "config"), json_object_get(status, "guestinfo"), "host");
	add_variables(list, json_object_get(status, "guestinfo"), NULL, "guest");
	return r;
}

#define INPUT (VM_OP_CHANGES | VM_OP_UNRECORDED | VM_OP_RUNTIME | VM_OP_API)

static const struct vm_op operations[] = {
	{ .name = "sendkey",
	  .summary = "press keys in the guest, such as ctrl-alt-f2, shift-a or ret",
	  .args = VM_ARGS(VM_TARGET, { "keys", VM_ARG_NAMES, VM_ARG_MAIN | VM_ARG_SECRET, "KEY...", NULL }),
	  .flags = INPUT | VM_OP_STANDALONE,
	  .run = op_keys },
	{ .name = "agent",
	  .args = VM_ARGS(VM_TARGET, VM_ARG("command", VM_ARG_TEXT, VM_ARG_REQUIRED),
			  VM_ARG("arguments", VM_ARG_OBJECT, VM_ARG_SECRET), VM_ARG("timeout", VM_ARG_NUMBER, 0)),
	  .flags = INPUT | VM_OP_PRIVATE,
	  .secret = "reply",
	  .run = op_agent },
	{ .name = "guestinfo",
	  .summary = "list the guestinfo variables, with those that the guest has set",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = VM_OP_STANDALONE | VM_OP_API | VM_OP_ADMIN,
	  .output = "variables: KEY=key SET-BY=source VALUE=value",
	  .run = op_guestinfo },
	{ .name = "screen",
	  .args = VM_ARGS(VM_TARGET),
	  .flags = VM_OP_RUNTIME | VM_OP_API | VM_OP_ADMIN,
	  .run = op_screen },
};
VM_REGISTER(operations)
