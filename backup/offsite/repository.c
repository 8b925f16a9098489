/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The settings of off-site repositories.  New access settings are stored only after they have opened the repository. */
#include "backup/offsite/offsite.h"

#define MIN_RATE (64u << 10)
#define MIN_PASSWORD 8u
#define MAX_PASSWORD 1024u

struct edit {
	struct vm_call call; /* first */
	json_t *before;	     /* NULL: it is new */
	json_t *after;
};

static int refuse_unknown(struct vm_call *c, const char *name)
{
	return err_set(c->err, ERR_NOT_FOUND, "there is no off-site repository \"%s\"; see 'hv backup offsite list'",
		       name);
}

int offsite_repository_find(struct vm_call *c, const char *name, json_t **repository)
{
	json_auto_t *all = vm_shared_read(c->env, OFFSITE_SECTION);

	*repository = json_incref(json_object_get(all, name));
	if (!*repository)
		return refuse_unknown(c, name);
	if (!js_string(*repository, "password"))
		return err_set(c->err, ERR_ACCESS, "the off-site repository \"%s\" has no password; set it", name);
	return 0;
}

static int give_repository(struct backup_work *work, const char *request, json_t *args, json_t *reply, struct err *err)
{
	(void)request;
	(void)args;
	return json_object_update(reply, work->ctx) ? err_set(err, ERR_NOMEM, "the off-site repository") : 0;
}

int offsite_work(struct vm_call *c, const char *operation, json_t *repository, const json_t *job, json_t *args)
{
	json_auto_t *no_job = json_pack("{s:s}", "target", js_string(repository, "url") ?: "");
	struct backup_work work = {
		.operation = operation, .job = job ?: no_job, .answer = give_repository, .ctx = repository
	};

	return backup_work_step(c, &work, args);
}

/* ---- in the worker ---- */

/* Only after the server has said that there is none: restic would also initialize one that it has failed to read. */
static int create(struct offsite *o)
{
	if (strlen(js_string(o->repository, "password")) < MIN_PASSWORD)
		return err_set(
			o->c->err, ERR_INVALID,
			"there is no repository at this URL, and a new one needs a password of at least %u characters",
			MIN_PASSWORD);
	js_bool(o->c->result, "created", true);
	vm_warn(o->c, "the repository is new; keep its URL, password and credentials outside this site");
	return offsite_restic(
		o, (struct offsite_command){ .phase = "create",
					     .args = json_pack("[s, s]", "init", "--repository-version=2") });
}

static int work_open(struct vm_call *c)
{
	OFFSITE_AUTO struct offsite o = { 0 };
	MEM_AUTO char *output = NULL;
	json_auto_t *config = NULL;
	json_t *args;
	int r = offsite_open(c, &o);

	if (r)
		return r;
	args = json_pack("[s, s, s]", "cat", "config", "--no-lock");
	r = offsite_restic(&o, (struct offsite_command){ "open", args, NULL, &output });
	if (r == -ENODEV && js_flag(c->args, "create") && strstr(c->err->msg, "does not exist"))
		return create(&o);
	if (r)
		return r;
	config = json_loads(output, 0, NULL);
	if (js_number(config, "version") == 1)
		vm_warn(c, "this repository cannot compress; upgrade it with 'restic migrate upgrade_repo_v2'");
	return 0;
}

static int work_verify(struct vm_call *c)
{
	OFFSITE_AUTO struct offsite o = { 0 };
	const uint64_t percent = js_number(c->args, "read");
	const int r = offsite_open(c, &o);
	json_t *args;

	if (r)
		return r;
	args = json_pack("[s]", "check");
	if (percent)
		json_array_append_new(args, json_sprintf("--read-data-subset=%" PRIu64 "%%", percent));
	return offsite_restic(&o, (struct offsite_command){ .phase = "verify", .args = args });
}

/* ---- in the host daemon ---- */

/* The text of a file, without the byte order mark, carriage returns and final newline that an editor adds. */
static json_t *plain_text(const char *text)
{
	MEM_AUTO char *plain = mem_strdup(text);
	size_t n = 0;

	if (strncmp(text, "\xef\xbb\xbf", 3) == 0)
		text += 3;
	for (; plain && *text; text++)
		if (*text != '\r')
			plain[n++] = *text;
	while (n && plain[n - 1] == '\n')
		n--;
	return json_stringn(plain, n);
}

/* Empty text removes a setting.  Returns whether the access to the repository has changed. */
static bool apply_arguments(const struct vm_call *c, json_t *repository)
{
	bool access = false;

	for (const struct vm_arg *arg = c->op->args; arg->name; arg++) {
		json_t *value = json_object_get(c->args, arg->name);

		if (!value)
			continue;
		if (arg->type == VM_ARG_CONTENT)
			json_object_set_new(repository, arg->name, plain_text(json_string_value(value)));
		else
			json_object_set(repository, arg->name, value);
		if (js_is(repository, arg->name, ""))
			json_object_del(repository, arg->name);
		access |= json_is_string(value) && strcmp(arg->name, "name") != 0;
	}
	return access;
}

static int check_settings(const json_t *repository, struct err *err)
{
	const char *password = js_string(repository, "password");
	struct offsite_address address;

	if (!password || strlen(password) > MAX_PASSWORD)
		return err_set(err, ERR_INVALID, "the repository needs a password of up to %u bytes", MAX_PASSWORD);
	if (js_number(repository, "rate") && js_number(repository, "rate") < MIN_RATE)
		return err_set(err, ERR_RANGE, "the rate is in bytes per second, and must be 0 or at least 64K");
	if (json_object_get(repository, "timeout") && !js_number(repository, "timeout"))
		return err_set(err, ERR_RANGE, "the timeout must be at least one second");
	return offsite_address_parse(repository, &address, err);
}

static int store(struct vm_call *c, json_t *all)
{
	const struct edit *edit = (struct edit *)c;
	const char *name = js_string(c->args, "name");
	const json_t *now = json_object_get(all, name);

	if (now != edit->before && !json_equal(now, edit->before))
		return err_set(c->err, ERR_BUSY, "another command has just changed \"%s\"; try again", name);
	json_object_set(all, name, edit->after);
	return 0;
}

static int change(struct vm_call *c, json_t *before)
{
	json_auto_t *after = before ? json_deep_copy(before) : json_pack("{s:i}", "version", OFFSITE_VERSION);
	struct edit edit = { *c, before, after };
	const bool access = apply_arguments(c, after);
	int r = check_settings(after, c->err);

	if (!r && access)
		r = offsite_work(c, "worker.offsite-open", after, NULL, json_pack("{s:b}", "create", !before));
	if (!r)
		r = vm_shared_edit(&edit.call, OFFSITE_SECTION, store);
	return r;
}

/* Two commands that initialize one repository would give it two different keys. */
static int op_add(struct vm_call *c)
{
	LOCK_AUTO struct hv_lock *lock = NULL;
	json_auto_t *all = vm_shared_read(c->env, OFFSITE_SECTION);
	const char *name = js_string(c->args, "name");
	char path[PATH_MAX];
	int r = vm_shared_check_name(c, "repository");

	if (!r && json_object_get(all, name))
		r = err_set(c->err, ERR_EXISTS, "the off-site repository \"%s\" exists; choose another name", name);
	if (r)
		return r;
	path_format(path, "%s/offsite-%llx", c->env->control_dirs[0], vm_path_hash(js_string(c->args, "url")));
	r = hv_lock_take(path, &lock, c->err);
	if (r == -EBUSY)
		return err_set(c->err, ERR_BUSY, "another command is adding this repository; wait for it");
	js_bool(c->result, "created", false);
	return r ? r : change(c, NULL);
}

static int op_set(struct vm_call *c)
{
	json_auto_t *all = vm_shared_read(c->env, OFFSITE_SECTION);
	json_t *before = json_object_get(all, js_string(c->args, "name"));

	if (!before)
		return refuse_unknown(c, js_string(c->args, "name"));
	if (json_object_size(c->args) == 1)
		return err_set(c->err, ERR_INVALID, "no setting was given; see 'hv backup offsite set --help'");
	return change(c, before);
}

static json_t *jobs_of(const struct vm_env *env, const char *repository)
{
	json_auto_t *jobs = vm_shared_read(env, BACKUP_SECTION);
	json_t *names = json_array(), *job;
	const char *name;

	json_object_foreach(jobs, name, job)
		if (js_is(job, "offsite", repository))
			json_array_append_new(names, json_string(name));
	return names;
}

static int op_remove(struct vm_call *c)
{
	json_auto_t *jobs = jobs_of(c->env, js_string(c->args, "name"));

	if (json_array_size(jobs))
		return err_set(c->err, ERR_REFUSED,
			       "the backup job \"%s\" copies to this repository; change the job first",
			       json_string_value(json_array_get(jobs, 0)));
	return vm_shared_edit(c, OFFSITE_SECTION, vm_shared_remove);
}

static int op_list(struct vm_call *c)
{
	static const char *const shown[] = { "name",	   "url",	  "user",	  "region", "keep",
					     "keep_daily", "keep_weekly", "keep_monthly", "rate",   "timeout" };
	json_auto_t *all = vm_shared_read(c->env, OFFSITE_SECTION);
	json_t *list = js_arr(c->result, "repositories"), *repository;
	const char *name;

	json_object_foreach(all, name, repository) {
		json_t *item = js_add(list);

		for (size_t i = 0; i < ARRAY_LEN(shown); i++)
			json_object_set(item, shown[i], json_object_get(repository, shown[i]));
		json_object_set_new(item, "jobs", jobs_of(c->env, name));
	}
	return 0;
}

static int op_verify(struct vm_call *c)
{
	const uint64_t percent = js_number(c->args, "read");
	json_auto_t *repository = NULL;
	const int r = offsite_repository_find(c, js_string(c->args, "name"), &repository);

	if (r)
		return r;
	if (percent > 100)
		return err_set(c->err, ERR_RANGE, "the share of the data to read must be from 0 to 100 percent");
	return offsite_work(c, "worker.offsite-verify", repository, NULL, json_pack("{s:i}", "read", (int)percent));
}

/* clang-format off */
#define REPOSITORY_OPTIONS \
	VM_ARG("password", VM_ARG_TEXT, VM_ARG_SECRET), \
	{ "user", VM_ARG_TEXT, 0, "USER", "the login on the server; for S3, the access key ID" }, \
	{ "secret", VM_ARG_CONTENT, VM_ARG_SECRET, "FILE", "its password, secret access key or private SSH key" }, \
	{ "host_key", VM_ARG_CONTENT, 0, "FILE", "the public key of an SFTP server" }, \
	{ "ca", VM_ARG_CONTENT, 0, "FILE", "the CA certificate of an https server (default: the system's)" }, \
	{ "region", VM_ARG_TEXT, 0, "REGION", "the S3 region (default: ask the server)" }, \
	{ "keep", VM_ARG_NUMBER, 0, "N", "keep the newest N copies of each VM (default: no rule, so all stay)" }, \
	{ "keep_daily", VM_ARG_NUMBER, 0, "N", "keep the newest of the latest two days, and of N days more" }, \
	{ "keep_weekly", VM_ARG_NUMBER, 0, "N", "the same for weeks" }, \
	{ "keep_monthly", VM_ARG_NUMBER, 0, "N", "the same for months" }, \
	{ "rate", VM_ARG_BYTES, 0, "SIZE", "send at most this much per second; 0: no limit (default)" }, \
	{ "timeout", VM_ARG_NUMBER, 0, "SECONDS", "give up after this time without progress (default: 300)" }
/* clang-format on */

/* The URL is left out of records, because a user may have put a password into it by mistake. */
static const struct vm_op operations[] = {
	{ .name = "backup.offsite.add",
	  .summary = "add an encrypted off-site repository, and create it if it is new",
	  .args = VM_ARGS(OFFSITE_NAME_ARG, { "url", VM_ARG_TEXT, VM_ARG_MAIN | VM_ARG_SECRET, "URL", NULL },
			  REPOSITORY_OPTIONS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "backup.offsite.set",
	  .summary = "change the credentials, retention or limits of an off-site repository",
	  .args = VM_ARGS(OFFSITE_NAME_ARG, { "url", VM_ARG_TEXT, VM_ARG_SECRET, "URL", "its new address" },
			  REPOSITORY_OPTIONS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_set },
	{ .name = "backup.offsite.remove",
	  .summary = "remove an off-site repository and its password from the settings; its copies stay",
	  .args = VM_ARGS(OFFSITE_NAME_ARG),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
	{ .name = "backup.offsite.list",
	  .summary = "list the off-site repositories",
	  .flags = VM_OP_API,
	  .output = "repositories: NAME=name JOBS=jobs KEEP=keep DAILY=keep_daily WEEKLY=keep_weekly "
		    "MONTHLY=keep_monthly URL=url",
	  .run = op_list },
	{ .name = "backup.offsite.verify",
	  .summary = "check that an off-site repository has all the data of its copies",
	  .args = VM_ARGS(OFFSITE_NAME_ARG,
			  { "read", VM_ARG_NUMBER, 0, "PERCENT", "also download and check this share (default: 0)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_verify },
	{ .name = "worker.offsite-open",
	  .args = VM_ARGS(BACKUP_JOB_ARG, VM_ARG("create", VM_ARG_FLAG, 0)),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .run = work_open },
	{ .name = "worker.offsite-verify",
	  .args = VM_ARGS(BACKUP_JOB_ARG, VM_ARG("read", VM_ARG_NUMBER, 0)),
	  .run = work_verify },
};
VM_REGISTER(operations)
