/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Derives the syntax of a subcommand from a descriptor, and turns a command line into the operation's arguments. */
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/number.h"
#include "common/secret.h"
#include "tools/hv-cli/hv.h"

char *hv_respell(char to[PATH_MAX], const char *from, char old, char new)
{
	for (char *p = path_format(to, "%s", from); (p = strchr(p, old)) != NULL;)
		*p = new;
	return to;
}

char *hv_absolute(char path[PATH_MAX], const char *given)
{
	char cwd[PATH_MAX];

	return *given == '/' || !getcwd(cwd, sizeof(cwd)) ? path_format(path, "%s", given)
							  : path_format(path, "%s/%s", cwd, given);
}

static bool takes_all_words(const struct vm_arg *arg)
{
	return arg->type == VM_ARG_NAMES || arg->type == VM_ARG_SETTINGS;
}

/* ---- syntax ---- */

static void add_option(struct hv_syntax *s, struct cli_opt option)
{
	size_t n = 0;

	for (; s->opts[n].key; n++)
		if (strcmp(s->names[n], option.name) == 0)
			return;
	if (n == HV_MAX_OPTIONS)
		abort();
	snprintf(s->names[n], sizeof(s->names[n]), "%s", option.name);
	s->opts[n] = (struct cli_opt){ option.key ?: HV_FIRST_OPTION + (int)n, s->names[n], option.arg, option.help };
}

static void add_options(struct hv_syntax *s, const struct vm_op *op)
{
	char name[PATH_MAX];

	for (const struct vm_arg *arg = op->args; arg && arg->name; arg++)
		if (arg->help)
			add_option(s, (struct cli_opt){ arg->flags & VM_ARG_SHORT ? *arg->name : 0,
							hv_respell(name, arg->name, '_', '-'), arg->placeholder,
							arg->help });
}

static void add_batch_options(struct hv_syntax *s, const struct vm_op *op)
{
	const bool may_destroy = batch_kind_named(op->name)->flags & BATCH_DESTROYS || vm_arg_named(op, "hard") ||
				 vm_arg_named(op, "remove");

	add_options(s, vm_op_named("batch"));
	add_option(s,
		   (struct cli_opt){ 0, "list", NULL, "only list the VMs that these options select in place of VM" });
	if (may_destroy)
		add_option(s, (struct cli_opt){ 'y', "yes", NULL, "do not ask before a change that destroys data" });
}

void hv_derive_syntax(const struct vm_op *op, struct hv_command *command, struct hv_syntax *s)
{
	struct cli_verb *verb = &command->verb;

	add_options(s, op);
	for (const struct cli_opt *o = verb->opts; o && o->key; o++)
		add_option(s, *o);
	if (batch_kind_named(op->name))
		add_batch_options(s, op);
	for (const struct vm_arg *arg = op->args; arg && arg->name; arg++) {
		const size_t n = strlen(s->synopsis);

		if (!(arg->flags & VM_ARG_OPERAND))
			continue;
		snprintf(s->synopsis + n, sizeof(s->synopsis) - n, arg->flags & VM_ARG_REQUIRED ? "%s%s" : "%s[%s]",
			 n ? " " : "", arg->placeholder);
		verb->min_args += !!(arg->flags & VM_ARG_REQUIRED);
		verb->max_args = takes_all_words(arg) ? -1 : verb->max_args + 1;
	}
	if (batch_kind_named(op->name))
		verb->min_args--;
	if (command->takes_command) {
		strcat(s->synopsis, " -- SUBCOMMAND...");
		verb->min_args++;
		verb->max_args = -1;
	}
	verb->opts = s->opts;
	verb->args = s->synopsis;
	verb->summary = op->summary;
}

/* ---- values ---- */

static bool is_path(const struct cli *c, const struct vm_arg *arg, const char *text)
{
	const struct vm_env env = { .control_dirs = c->control_dirs, .state_dir = c->state_dir };

	switch (arg->type) {
	case VM_ARG_VM:
	case VM_ARG_PROGRAM:
		return strchr(text, '/') || vm_is_config(text);
	case VM_ARG_DIRECTORY:
	case VM_ARG_DATASTORE:
	case VM_ARG_DEVICE:
		if (!fnmatch("@(iqn|eui|naa).*/+([0-9])", text, FNM_EXTMATCH) && access(text, F_OK))
			return false; /* the name of an iSCSI LUN */
		if (arg->type == VM_ARG_DEVICE && vm_datastore_kind_for(text) == &vm_nfs_kind)
			return false;
		if (strchr(text, '/'))
			return !strstr(text, "://");
		return !access(text, F_OK) && (arg->type == VM_ARG_DEVICE || !vm_arg_names_place(&env, arg, text));
	case VM_ARG_MEDIA:
		return strcmp(text, "none") != 0;
	default:
		return arg->type == VM_ARG_PATH || arg->type == VM_ARG_DISK;
	}
}

static int put_setting(json_t *settings, const char *text)
{
	const char *equals = strchr(text, '=');
	char key[PATH_MAX];

	if (!equals)
		return hv_usage_error("%s: expected KEY=VALUE", text);
	settings_set(settings, "", path_format(key, "%.*s", (int)(equals - text), text), equals[1] ? equals + 1 : NULL);
	return EXIT_OK;
}

/* An option separates its names by commas.  One after a backslash is part of the name. */
static int put_names(json_t *list, const char *text, bool is_operand)
{
	MEM_AUTO char *name = mem_zalloc(strlen(text) + 1);

	if (!name)
		return hv_usage_error("%s: %m", text);
	if (is_operand && (*text || !json_array_size(list)))
		json_array_append_new(list, json_string_nocheck(text));
	for (size_t n; !is_operand && *text; text += !!*text) {
		text += strspn(text, " ");
		for (n = 0; *text && *text != ','; text++) {
			text += text[0] == '\\' && text[1] == ',';
			name[n++] = *text;
		}
		json_array_append_new(list, json_stringn_nocheck(name, n));
	}
	return EXIT_OK;
}

/* A comma separates mappings only after an equals sign, and before another one. */
static int put_mappings(json_t *list, const char *text)
{
	while (*text) {
		const char *end = strchrnul(strchrnul(text, '='), ',');

		if (!strchr(end, '=') && end[strspn(end, ", ")])
			end += strlen(end);
		json_array_append_new(list, json_stringn_nocheck(text, (size_t)(end - text)));
		text = end + strspn(end, ", ");
	}
	return EXIT_OK;
}

/* Without "id:", a number may also be the name of a snapshot. */
static bool parse_number(const struct vm_arg *arg, const char *text, uint64_t *n)
{
	if (arg->type == VM_ARG_SNAPSHOT)
		return strncmp(text, "id:", 3) == 0 && number_parse(text + 3, 1, UINT32_MAX, n);
	return number_parse(text, strcmp(arg->name, "id") == 0, UINT32_MAX, n);
}

static int put_number(json_t *args, const struct vm_arg *arg, const char *label, const char *text)
{
	json_int_t size;
	struct err err;
	uint64_t n;

	if (arg->type == VM_ARG_MIB || arg->type == VM_ARG_BYTES) {
		if (vm_arg_parse_size(arg, text, &size, &err))
			return hv_usage_error("%s%s", label, err.msg + strlen(arg->name));
		js_u64(args, arg->name, (uint64_t)size);
	} else if (parse_number(arg, text, &n)) {
		js_u64(args, arg->name, n);
	} else if (arg->type == VM_ARG_SNAPSHOT &&
		   (text[strspn(text, "0123456789")] || number_parse(text, 1, UINT32_MAX, &n))) {
		json_object_set_new(args, arg->name, json_string_nocheck(text)); /* see hv_put_snapshot_ids() */
	} else {
		return hv_usage_error("%s %s: not a valid number", label, text);
	}
	return EXIT_OK;
}

/* A public SSH key may also be given itself. */
static int put_content(json_t *args, const struct vm_arg *arg, const char *label, const char *path)
{
	MEM_AUTO char *text = mem_zalloc(VM_CONTENT_MAX + 2);
	FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
	size_t len;

	if (!file && strcmp(arg->name, "ssh_key") == 0 && strstr(path, " AAAA"))
		return json_object_set_new(args, arg->name, json_string(path));
	if (!file || !text)
		return hv_usage_error("%s %s: %m", label, path);
	len = fread(text, 1, VM_CONTENT_MAX + 1, file);
	if (ferror(file) | (file != stdin && fclose(file)))
		return hv_usage_error("%s %s: %m", label, path);
	if (len > VM_CONTENT_MAX || memchr(text, 0, len) ||
	    json_object_set_new(args, arg->name, json_string(secret_plain_text(text))))
		return hv_usage_error("%s %s: expected UTF-8 text of at most %u KiB", label, path,
				      VM_CONTENT_MAX >> 10);
	return EXIT_OK;
}

static int put_value(const struct cli *c, json_t *args, const struct vm_arg *arg, const char *label, const char *text)
{
	json_auto_t *utf8 = json_string(text);
	json_t *earlier = json_object_get(args, arg->name);
	char path[PATH_MAX];
	json_error_t problem;

	if (is_path(c, arg, text))
		json_object_set_new(args, arg->name, json_string_nocheck(hv_absolute(path, text)));
	else if (!utf8 && arg->type != VM_ARG_SETTINGS)
		return hv_usage_error("%s: the text is not valid UTF-8; check the locale", label);
	else if (arg->type == VM_ARG_CONTENT)
		return put_content(args, arg, label, text);
	else if (vm_arg_letter(arg) == 'i')
		return put_number(args, arg, label, text);
	else if (arg->type == VM_ARG_SETTINGS)
		return put_setting(earlier ?: js_obj(args, arg->name), text);
	else if (arg->flags & VM_ARG_MAPPING)
		return put_mappings(earlier ?: js_arr(args, arg->name), text);
	else if (arg->type == VM_ARG_NAMES)
		return put_names(earlier ?: js_arr(args, arg->name), text, arg->flags & VM_ARG_OPERAND);
	else if (arg->type == VM_ARG_BOOLEAN && dict_bool(text) < 0)
		return hv_usage_error("%s %s: expected on or off", label, text);
	else if (arg->type == VM_ARG_BOOLEAN)
		js_bool(args, arg->name, dict_bool(text));
	else if (arg->type != VM_ARG_OBJECT)
		json_object_set(args, arg->name, utf8);
	else if (json_object_set_new(args, arg->name, json_loads(text, 0, &problem)))
		return hv_usage_error("%s must be a JSON object: %s", label, problem.text);
	return EXIT_OK;
}

int hv_put_options(struct cli *c, const struct vm_op *op, json_t *args)
{
	char name[PATH_MAX];
	int r = EXIT_OK;

	for (const struct cli_opt *o = c->verb->opts; o && o->key && !r; o++) {
		const struct vm_arg *arg = vm_arg_named(op, hv_respell(name, o->name, '-', '_'));
		const char *values[CLI_MAX_GIVEN] = { c->value[o->key] };
		size_t n = arg && cli_has(c, o->key);

		if (n && takes_all_words(arg))
			n = cli_values(c, o->key, values, ARRAY_LEN(values));
		for (size_t i = 0; o->arg && i < n && !r; i++)
			r = put_value(c, args, arg, path_format(name, "--%s", o->name), values[i]);
		if (n && !o->arg)
			js_bool(args, arg->name, true);
	}
	return r;
}

static int put_operands(struct cli *c, const struct vm_arg *first, json_t *args)
{
	int r = EXIT_OK, i = 0;

	for (const struct vm_arg *arg = first; arg && arg->name; arg++) {
		if ((arg->flags & VM_ARG_MAIN) == VM_ARG_MAIN && i == c->nargs && !r)
			return hv_usage_error("too few arguments; see 'hv %s --help'", c->verb->name);
		while (arg->flags & VM_ARG_OPERAND && i < c->nargs && !r) {
			r = put_value(c, args, arg, arg->placeholder, c->args[i++]);
			if (!takes_all_words(arg))
				break;
		}
	}
	return r;
}

int hv_put_operands(struct cli *c, const struct vm_op *op, json_t *args)
{
	return put_operands(c, op->args, args);
}

int hv_put_other_operands(struct cli *c, const struct vm_op *op, json_t *args)
{
	if (c->nargs == c->verb->max_args)
		return hv_usage_error("give either a VM or options that select VMs; see 'hv %s --help'", c->verb->name);
	return put_operands(c, op->args + 1, args);
}

/* The ID of a snapshot other than @id that is called @word, or 0. */
static uint64_t find_namesake(struct cli *c, const json_t *args, const char *word, uint64_t id)
{
	const struct vm_env env = { .control_dirs = c->control_dirs, .state_dir = c->state_dir };
	json_auto_t *result = NULL;
	json_t *snapshot;
	struct err err;
	size_t i;

	(void)vm_client_call(&env, "snapshot.list",
			     json_pack("{s:O*, s:b}", "vm", json_object_get(args, "vm"), "partial", true), NULL,
			     &result, &err);
	json_array_foreach(json_object_get(result, "snapshots"), i, snapshot)
		if (js_is(snapshot, "name", word) && js_number(snapshot, "id") != id)
			return js_number(snapshot, "id");
	return 0;
}

int hv_put_snapshot_ids(struct cli *c, const struct vm_op *op, json_t *args)
{
	for (const struct vm_arg *arg = op->args; arg && arg->name; arg++) {
		const char *word = arg->type == VM_ARG_SNAPSHOT ? js_string(args, arg->name) : NULL;
		uint64_t id, other;

		if (!word || !number_parse(word, 1, UINT32_MAX, &id))
			continue;
		other = find_namesake(c, args, word, id);
		if (other)
			return hv_usage_error("%s is both an ID and the name of snapshot %llu; write id:%s or id:%llu",
					      word, (unsigned long long)other, word, (unsigned long long)other);
		js_u64(args, arg->name, id);
	}
	return EXIT_OK;
}
