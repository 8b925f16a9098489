/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Runs a subcommand. */
#include <stdio.h>

#include "common/log.h"
#include "tools/hv-cli/hv.h"

static const struct hv_command *current;

int hv_usage_error(const char *fmt, ...)
{
	va_list ap;

	fputs("hv: ", stderr);
	va_start(ap, fmt);
	vfprintf(stderr, fmt, ap);
	va_end(ap);
	fputc('\n', stderr);
	return EXIT_USAGE;
}

const struct vm_op *hv_operation(const char *subcommand)
{
	char name[PATH_MAX];

	return vm_op_named(hv_respell(name, subcommand, ' ', '.'));
}

int hv_call(struct cli *c, const char *operation, json_t *args, json_t **result)
{
	const struct vm_env env = { .control_dirs = c->control_dirs, .state_dir = c->state_dir };
	struct err err;
	const int r = vm_client_call(&env, operation, args, &c->progress, result, &err);

	cli_progress_end(c);
	if (r)
		return cli_fail(c, &err);
	cli_print_warnings(c, *result);
	return EXIT_OK;
}

static void log_to_stderr(void *ctx, enum log_level level, const char *module, const char *line)
{
	(void)ctx;
	(void)module;
	fprintf(stderr, "hv: %s: %s\n", log_level_to_str(level), line);
}

static int run_operation(struct cli *c)
{
	const struct vm_op *op = hv_operation(c->verb->name);
	json_auto_t *args = json_object(), *result = NULL;
	const char *chosen = NULL;
	int r = hv_put_options(c, op, args);

	if (!r)
		r = hv_put_operands(c, op, args);
	if (!r)
		r = hv_put_snapshot_ids(c, op, args);
	if (!r && current->prepare)
		r = current->prepare(c, args);
	if (!r && current->choose)
		chosen = current->choose(args);
	if (!r)
		r = hv_call(c, chosen ?: op->name, json_incref(args), &result);
	if (r)
		return r;
	if (c->json)
		r = cli_print_json(json_incref(result));
	else if (current->print)
		current->print(result);
	else if (op->output)
		hv_print_result(result, op->output);
	if (json_object_get(result, HOSTD_FAILURE))
		return hv_batch_status(c, result);
	return current->failures && js_number(result, current->failures) ? EXIT_FAILED : r;
}

static int run(struct cli *c)
{
	char control[PATH_MAX], state[PATH_MAX];

	c->prog = "hv";
	c->control_dirs[0] = hv_absolute(control, c->control_dirs[0]);
	c->state_dir = hv_absolute(state, c->state_dir);
	log_init(log_to_stderr, NULL, LOG_LVL_INFO);
	if (current->verb.run)
		return current->verb.run(c);
	return hv_has_selectors(c, hv_operation(c->verb->name)) ? hv_run_batch(c, current) : run_operation(c);
}

int hv_main(const struct hv_command *command, int argc, char **argv)
{
	struct hv_command derived = *command;
	struct hv_syntax syntax = { 0 };
	char program[PATH_MAX];

	current = command;
	if (!command->verb.run)
		hv_derive_syntax(hv_operation(command->verb.name), &derived, &syntax);
	derived.verb.run = run;
	argv[0] = path_format(program, "hv %s", command->verb.name);
	return cli_main(&derived.verb, CLI_NO_VOLUME | CLI_NO_DEVICE | CLI_HOST, program, argc, argv);
}
