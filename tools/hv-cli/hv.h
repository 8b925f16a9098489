/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The subcommands of hv.  Each operation with a summary is one, with the options and operands of its descriptor. */
#ifndef LUNETTE_TOOLS_HV_H
#define LUNETTE_TOOLS_HV_H

#include <stdio.h>

#include "hostd/hostd.h"
#include "tools/lib/cli.h"

#define HV_FIRST_OPTION 260
#define HV_OPTS(...) ((const struct cli_opt[]){ __VA_ARGS__, { 0 } })

/* What differs from the descriptor of the operation verb.name; or, with verb.run, a subcommand of its own. */
struct hv_command {
	struct cli_verb verb; /* without verb.run, verb.opts are additional options */
	/* Completes the arguments; returns an exit status.  May be NULL. */
	int (*prepare)(struct cli *c, json_t *args);
	/* Names another operation to run with the arguments, or returns NULL.  May be NULL. */
	const char *(*choose)(const json_t *args);
	/* Prints the result without --json.  May be NULL. */
	void (*print)(const json_t *result);
	bool takes_command;   /* the operands go on with another subcommand */
	const char *failures; /* a member of the result; the exit status is 1 unless it is 0 */
};

/* Each ends with an entry without a name. */
extern const struct hv_command hv_create_commands[], hv_list_commands[], hv_run_commands[], hv_snapshot_commands[],
	hv_vm_commands[], hv_console_commands[], hv_host_commands[], hv_cluster_commands[], hv_update_commands[],
	hv_admin_commands[], hv_schedule_commands[], hv_site_commands[];

/* arguments.c */
#define HV_MAX_OPTIONS 48u
struct hv_syntax {
	struct cli_opt opts[HV_MAX_OPTIONS + 1];
	char names[HV_MAX_OPTIONS][32], synopsis[128];
};
/* Copies @from, and turns the character @old into @new: "snapshot.create" is "snapshot create". */
char *hv_respell(char to[PATH_MAX], const char *from, char old, char new);
/* Daemons have another working directory. */
char *hv_absolute(char path[PATH_MAX], const char *given);
/* Completes command->verb, which then points into @syntax. */
void hv_derive_syntax(const struct vm_op *op, struct hv_command *command, struct hv_syntax *syntax);
/* Convert those options, or the operands, that @op has.  Return an exit status. */
int hv_put_options(struct cli *c, const struct vm_op *op, json_t *args);
int hv_put_operands(struct cli *c, const struct vm_op *op, json_t *args);
/* Afterwards: takes a number for the ID of a snapshot, unless another one has it as its name. */
int hv_put_snapshot_ids(struct cli *c, const struct vm_op *op, json_t *args);
/* The same from the operand that follows a selection of VMs. */
int hv_put_other_operands(struct cli *c, const struct vm_op *op, json_t *args);

/* batch.c: a subcommand with selectors in place of its VM.  These return an exit status. */
bool hv_has_selectors(const struct cli *c, const struct vm_op *op);
int hv_run_batch(struct cli *c, const struct hv_command *command);
/* Sets the "operation" and the "arguments" of @args from the words of a subcommand without its VM. */
int hv_put_command(int argc, char **argv, json_t *args);
/* Prints the "failure" that @result may have. */
int hv_batch_status(struct cli *c, const json_t *result);
/* Asks on a terminal, unless --yes is given. */
int hv_confirm(struct cli *c, const char *question);

/* hv.c: finds the subcommand that @argv begins with, and leaves its last word in argv[0].  NULL: there is none. */
const struct hv_command *hv_take_command(int *argc, char **argv);

/* command.c: these return an exit status. */
int hv_main(const struct hv_command *command, int argc, char **argv);
/* The operation of the subcommand, or NULL. */
const struct vm_op *hv_operation(const char *subcommand);
/* Runs an operation in the host daemon or in this process, and prints its error or warnings.  Steals @args. */
int hv_call(struct cli *c, const char *operation, json_t *args, json_t **result);
int hv_usage_error(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

/* cmd_admin.c: these set the argument @key to the first line of @text or of a file, and return an exit status. */
int hv_put_secret(json_t *args, const char *key, const char *text);
int hv_read_secret(const char *path, json_t *args, const char *key);

/* help.c */
/* Whether the subcommand @name has more words after @prefix, as "backup job add" has after "backup job". */
bool hv_has_prefix(const char *name, const char *prefix);
/* Whether @name is a group of the overview, or "all". */
bool hv_is_group(const char *name);
/* Lists the groups, on one screen. */
void hv_print_overview(FILE *f);
/* Lists the subcommands of the group @name, or else those with that prefix. */
void hv_print_help(FILE *f, const struct hv_command *commands, size_t n, const char *name);

/* output.c.  @columns: "TITLE=member ...", where a member may be "outer.inner".  Members that end in "bytes" are shown as
 * sizes, and "started" and those that end in "time" as dates. */
void hv_print_table(const json_t *rows, const char *columns);
void hv_print_fields(const json_t *o, const char *columns);
/* Prints a result as the member "output" of a descriptor says. */
void hv_print_result(const json_t *result, const char *output);
/* Prints the "checks" of a result. */
void hv_print_checks(const json_t *result);
void hv_format_time(uint64_t seconds, char text[32]);

#endif
