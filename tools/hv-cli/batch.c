/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Subcommands that have selectors in place of their VM. */
#include <getopt.h>
#include <string.h>
#include <unistd.h>

#include "tools/hv-cli/hv.h"

/* cli_main() has no context for its subcommand. */
static const struct hv_command *parsed_command;
static json_t *parsed_args;

static bool has_option(const struct cli *c, const char *name)
{
	for (const struct cli_opt *o = c->verb->opts; o && o->key; o++)
		if (strcmp(o->name, name) == 0)
			return cli_has(c, o->key);
	return false;
}

bool hv_has_selectors(const struct cli *c, const struct vm_op *op)
{
	if (!batch_kind_named(op->name))
		return false;
	for (const struct vm_arg *arg = vm_op_named("batch")->args; arg->name; arg++)
		if (arg->help && !vm_arg_named(op, arg->name) && has_option(c, arg->name))
			return true;
	return has_option(c, "list");
}

static int put_operation(struct cli *c, const struct hv_command *command, json_t *args)
{
	const struct vm_op *op = hv_operation(c->verb->name);
	json_t *arguments = js_obj(args, "arguments");
	int r = hv_put_options(c, op, arguments);

	js_str(args, "operation", op->name);
	if (!r)
		r = hv_put_other_operands(c, op, arguments);
	if (!r && command->prepare)
		r = command->prepare(c, arguments);
	return r;
}

static int parse_command(struct cli *c)
{
	if (hv_has_selectors(c, hv_operation(c->verb->name)))
		return hv_usage_error("give the options that select VMs before \"--\"");
	return put_operation(c, parsed_command, parsed_args);
}

int hv_put_command(int argc, char **argv, json_t *args)
{
	const struct hv_command *command = hv_take_command(&argc, argv);
	const struct vm_op *op = command ? hv_operation(command->verb.name) : NULL;
	struct hv_syntax syntax = { 0 };
	struct hv_command derived;

	if (!op || !batch_kind_named(op->name))
		return hv_usage_error("%s is not a subcommand that can run on many VMs; see hv-schedule(1)",
				      command ? command->verb.name : argv[0]);
	derived = *command;
	hv_derive_syntax(op, &derived, &syntax);
	derived.verb.run = parse_command;
	parsed_command = command;
	parsed_args = args;
	optind = 0;
	return cli_main(&derived.verb, CLI_NO_VOLUME | CLI_NO_DEVICE | CLI_HOST, "hv", argc, argv);
}

int hv_batch_status(struct cli *c, const json_t *result)
{
	const char *failure = js_string(json_object_get(result, HOSTD_FAILURE), "desc");

	if (!failure)
		return EXIT_OK;
	fflush(stdout);
	cli_error(c, "%s", failure);
	return EXIT_FAILED;
}

int hv_confirm(struct cli *c, const char *question)
{
	char answer[16];

	if (cli_has(c, 'y'))
		return EXIT_OK;
	fflush(stdout);
	if (!isatty(STDIN_FILENO)) {
		cli_error(c, "nothing was changed; to go ahead, repeat the command with --yes");
		return EXIT_REFUSED;
	}
	fprintf(stderr, "%s [y/N] ", question);
	return fgets(answer, sizeof(answer), stdin) && (*answer == 'y' || *answer == 'Y') ? EXIT_OK : EXIT_REFUSED;
}

static int print(struct cli *c, const char *operation, json_t *result)
{
	if (c->json)
		return cli_print_json(json_incref(result));
	hv_print_result(result, vm_op_named(operation)->output);
	return EXIT_OK;
}

/* Shows the selected VMs, and replaces the selectors in @args with their IDs. */
static int pin_selection(struct cli *c, json_t *args)
{
	const struct vm_op *list = vm_op_named("batch.list");
	json_auto_t *selectors = json_object(), *listed = NULL;
	const bool goes_ahead = !has_option(c, "list") && (cli_has(c, 'y') || isatty(STDIN_FILENO));
	json_t *ids, *row;
	char question[PATH_MAX];
	size_t i;
	int r;

	for (const struct vm_arg *arg = list->args; arg->name; arg++)
		if (!json_object_set(selectors, arg->name, json_object_get(args, arg->name)))
			json_object_del(args, arg->name);
	r = hv_call(c, list->name, json_incref(selectors), &listed);
	if (r)
		return r;
	ids = js_arr(args, "vms");
	json_array_foreach(json_object_get(listed, "vms"), i, row) {
		json_array_append(ids, json_object_get(row, "uid"));
		if (goes_ahead && c->json)
			fprintf(stderr, "%s\n", js_string(row, "name"));
	}
	if (!goes_ahead || !c->json)
		r = print(c, list->name, listed);
	if (r || has_option(c, "list"))
		return r;
	if (!json_array_size(ids)) {
		cli_error(c, "the selection has no VM");
		return EXIT_FAILED;
	}
	return hv_confirm(c, path_format(question, "Run '%s' on these %zu VMs?  That cannot be undone.", c->verb->name,
					 json_array_size(ids)));
}

int hv_run_batch(struct cli *c, const struct hv_command *command)
{
	json_auto_t *args = json_object(), *result = NULL;
	int r = hv_put_options(c, vm_op_named("batch"), args);
	const char *operation;
	struct err err;

	if (!r)
		r = put_operation(c, command, args);
	if (r)
		return r;
	operation = js_string(args, "operation");
	if (batch_check(operation, json_object_get(args, "arguments"), js_number(args, "parallel"), &err))
		return hv_usage_error("%s", err.msg);
	if (has_option(c, "list") || batch_destroys(batch_kind_named(operation), json_object_get(args, "arguments")))
		r = pin_selection(c, args);
	if (r || has_option(c, "list"))
		return r;
	r = hv_call(c, "batch", json_incref(args), &result);
	if (!r)
		r = print(c, "batch", result);
	return r ? r : hv_batch_status(c, result);
}
