/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The table of all operations, and the checks of their arguments. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/units.h"
#include "vmops/private.h"

#define MAX_OPERATIONS 512u

static const struct vm_op *operations[MAX_OPERATIONS];
static size_t n_operations;

void vm_op_register(const struct vm_op *table, size_t n)
{
	for (const struct vm_op *op = table; op < table + n; op++) {
		size_t at = n_operations;

		if (at == MAX_OPERATIONS || vm_op_named(op->name))
			abort();
		for (n_operations++; at && strcmp(operations[at - 1]->name, op->name) > 0; at--)
			operations[at] = operations[at - 1];
		operations[at] = op;
	}
}

const struct vm_op *vm_op_at(size_t i)
{
	return i < n_operations ? operations[i] : NULL;
}

const struct vm_op *vm_op_named(const char *name)
{
	for (size_t i = 0; i < n_operations; i++)
		if (strcmp(operations[i]->name, name) == 0)
			return operations[i];
	return NULL;
}

const struct vm_arg *vm_arg_named(const struct vm_op *op, const char *name)
{
	const struct vm_arg *arg = op->args;

	for (; arg && arg->name; arg++)
		if (strcmp(arg->name, name) == 0)
			return arg;
	return NULL;
}

char vm_arg_letter(const struct vm_arg *arg)
{
	switch (arg->type) {
	case VM_ARG_FLAG:
	case VM_ARG_BOOLEAN:
		return 'b';
	case VM_ARG_NUMBER:
	case VM_ARG_MIB:
	case VM_ARG_BYTES:
	case VM_ARG_SNAPSHOT:
		return 'i';
	case VM_ARG_NAMES:
	case VM_ARG_ARRAY:
	case VM_ARG_PATHS:
		return 'a';
	case VM_ARG_OBJECT:
	case VM_ARG_SETTINGS:
	case VM_ARG_SET:
		return 'o';
	default:
		return 's';
	}
}

int vm_arg_parse_size(const struct vm_arg *arg, const char *text, json_int_t *value, struct err *err)
{
	const uint64_t unit = arg->type == VM_ARG_MIB ? MIB : 1;
	uint64_t bytes;

	if (units_parse_size(text, unit, &bytes) || bytes > INT64_MAX || bytes % unit)
		return err_set(err, ERR_INVALID, "%s %s: expected %s", arg->name, text,
			       unit == MIB ? "a number of MB, or a size such as 4G" : "a size such as 512M or 20G");
	*value = (json_int_t)(bytes / unit);
	return 0;
}

static int check_choice(const struct vm_arg *arg, json_t *value, struct err *err)
{
	const char *text = json_string_value(value);

	for (const char *word = arg->placeholder; *word; word += *word == '|') {
		const size_t n = strcspn(word, "|");

		if (strlen(text) == n && strncasecmp(text, word, n) == 0)
			return json_string_setn(value, word, n) ? err_set(err, ERR_NOMEM, "%s", arg->name) : 0;
		word += n;
	}
	return err_set(err, ERR_INVALID, "%s \"%s\" is not valid: expected %s", arg->name, text, arg->placeholder);
}

/* Returns what was expected, or NULL if @value has the type. */
static const char *type_error(const struct vm_arg *arg, const json_t *value)
{
	switch (vm_arg_letter(arg)) {
	case 'b':
		return json_is_boolean(value) ? NULL : "true or false";
	case 'i':
		if (arg->type == VM_ARG_SNAPSHOT && json_is_string(value))
			return NULL;
		return json_is_integer(value) && json_integer_value(value) >= 0 ? NULL
										: "a whole number that is not negative";
	case 's':
		return json_is_string(value) ? NULL : "a string";
	case 'a':
		for (size_t i = 0; arg->type != VM_ARG_ARRAY && i < json_array_size(value); i++)
			if (!json_is_string(json_array_get(value, i)))
				return "an array of strings";
		return json_is_array(value) ? NULL : "an array";
	default:
		return json_is_object(value) ? NULL : "an object";
	}
}

static int check_value(const struct vm_op *op, const struct vm_arg *arg, json_t *args, struct err *err)
{
	json_t *value = json_object_get(args, arg->name);
	json_int_t size = 0;
	int r;

	if (json_is_string(value) && (arg->type == VM_ARG_MIB || arg->type == VM_ARG_BYTES)) {
		r = vm_arg_parse_size(arg, json_string_value(value), &size, err);
		json_object_set_new(args, arg->name, json_integer(size));
		return r;
	}
	if (!value && arg->flags & VM_ARG_REQUIRED && arg->help)
		return err_set(err, ERR_INVALID, "%s needs the option \"%s\": %s", op->name, arg->name, arg->help);
	if ((value || arg->flags & VM_ARG_REQUIRED) && type_error(arg, value))
		return err_set(err, ERR_INVALID, "%s: the argument \"%s\" must be %s", op->name, arg->name,
			       type_error(arg, value));
	return value && arg->type == VM_ARG_CHOICE ? check_choice(arg, value, err) : 0;
}

int vm_args_check(const struct vm_op *op, json_t *args, struct err *err)
{
	const struct vm_arg *arg;
	const char *name;
	json_t *value;
	int r = 0;

	for (arg = op->args; !r && arg && arg->name; arg++)
		r = check_value(op, arg, args, err);
	json_object_foreach(args, name, value)
		if (!r && !vm_arg_named(op, name))
			r = err_set(err, ERR_INVALID, "%s has no argument \"%s\"", op->name, name);
	return r;
}
