/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The keyboard and the screen of a VM. */
#include <unistd.h>

#include "api/vim/vim.h"
#include "common/clock.h"

#define FIRST_USAGE 4u
#define FIRST_MODIFIER 0xe0u

/* QEMU's names of the keys of the USB keyboard page, from FIRST_USAGE on. */
static const char usages[] =
	"a b c d e f g h i j k l m n o p q r s t u v w x y z 1 2 3 4 5 6 7 8 9 0 ret esc backspace tab spc minus equal "
	"bracket_left bracket_right backslash backslash semicolon apostrophe grave_accent comma dot slash caps_lock "
	"f1 f2 f3 f4 f5 f6 f7 f8 f9 f10 f11 f12 print scroll_lock pause insert home pgup delete end pgdn "
	"right left down up "
	"num_lock kp_divide kp_multiply kp_subtract kp_add kp_enter kp_1 kp_2 kp_3 kp_4 kp_5 kp_6 kp_7 kp_8 "
	"kp_9 kp_0 kp_decimal less compose";
static const char *const modifiers[][2] = { { "leftControl", "ctrl" },	  { "leftShift", "shift" },
					    { "leftAlt", "alt" },	  { "leftGui", "meta_l" },
					    { "rightControl", "ctrl_r" }, { "rightShift", "shift_r" },
					    { "rightAlt", "alt_r" },	  { "rightGui", "meta_r" } };

/* The usage is in the upper half of the code.  0 presses only the modifiers. */
static json_t *key_name(const json_t *event)
{
	const uint64_t usage = (uint64_t)vim_arg_number(event, "usbHidCode", 0) >> 16;
	const char *name = usages;
	char held[PATH_MAX] = "";

	for (size_t i = 0; i < ARRAY_LEN(modifiers); i++)
		if (vim_arg_flag(vim_arg(event, "modifiers"), modifiers[i][0]) || usage == FIRST_MODIFIER + i)
			strcat(strcat(held, modifiers[i][1]), "-");
	if (!usage || usage - FIRST_MODIFIER < ARRAY_LEN(modifiers))
		return json_string(held);
	for (uint64_t i = FIRST_USAGE; name && i < usage; i++)
		name = strchr(name, ' ') ? strchr(name, ' ') + 1 : NULL;
	return name && usage >= FIRST_USAGE ? json_sprintf("%s%.*s", held, (int)strcspn(name, " "), name) : NULL;
}

int vim_do_scan_codes(struct vim_call *v)
{
	json_t *keys = vim_keep(v, json_array()), *event;

	EACH(event, vim_arg_list(v->args, "spec.keyEvents")) {
		json_t *name = vim_keep(v, key_name(event));

		if (!name)
			return vim_invalid(v, "usbHidCode");
		if (*text_of(name))
			json_array_append(keys, name);
	}
	v->result = json_integer((json_int_t)json_array_size(vim_arg_list(v->args, "spec.keyEvents")));
	return json_array_size(keys) ? vim_vm_operation(v, "sendkey", DATA(NULL, VAL("keys", json_incref(keys))), NULL)
				     : 0;
}

int vim_do_acquire_ticket(struct vim_call *v)
{
	const char *host = js_string(v->request->headers, "host") ?: "",
		   *port = strrchr(strrchr(host, ']') ?: host, ':');
	json_auto_t *reply = NULL;
	int r;

	if (!vim_arg_is(v->args, "ticketType", "webmks"))
		return vim_unsupported(v, "other tickets than webmks");
	if (!vim_is_running(v->self.data))
		return vim_wrong_power_state(v, v->self.data);
	r = client_command(v->client, "ticket", vim_vm_args(v->self.data, NULL), &reply, NULL);
	v->result = DATA("VirtualMachineTicket", STR("ticket", js_string(reply, "ticket")),
			 STR("cfgFile", js_string(v->self.data, "vmx")),
			 VAL("host", json_stringn(host, port ? (size_t)(port - host) : strlen(host))),
			 INT("port", vim_server_port(v)), VAL("sslThumbprint", vim_get_host_thumbprint(v, NULL)));
	return r;
}

/* The picture is stored beside the .vmx. */
int vim_do_screenshot(struct vim_call *v)
{
	json_auto_t *reply = NULL, *png = NULL;
	char path[PATH_MAX], suffix[PATH_MAX];
	FD_AUTO int fd = -1;
	int r = vim_vm_operation(v, "screen", NULL, &reply);

	vm_file(path, js_string(v->self.data, "vmx"), 0,
		path_format(suffix, "-%llu.png", (unsigned long long)clock_wall_s()));
	png = base64_decode(js_string(reply, "png") ?: "");
	if (!r)
		r = client_command(v->client, "upload", DATA(NULL, STR("path", path)), NULL, &fd);
	if (!r && !write_all(fd, json_string_value(png), json_string_length(png)))
		return err_sys(&v->client->err, errno, "cannot write %s", path);
	v->result = json_string(path);
	if (r)
		return r;
	return client_command(v->client, "upload-commit", NULL, NULL, NULL);
}

int vim_serve_screen(struct request *q)
{
	struct vim_call v = { .client = q->client, .cache = json_object() };
	const json_t *vm = vim_find_vm(&v, js_string(q->query, "id") ?: "");
	json_auto_t *answer = NULL, *png = NULL;
	const int r = vm ? client_call(q->client, "screen", vim_vm_args(vm, NULL), &answer)
			 : err_set(&q->client->err, ERR_NOT_FOUND, "there is no such VM; use /screen?id=ID");

	vim_release(&v);
	png = base64_decode(js_string(answer, "png") ?: "");
	if (r)
		return r;
	return reply(q, 200, "image/png", json_string_value(png) ?: "", json_string_length(png));
}
