/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Rebuilds a backup target from a repository.  A second call continues with what is still missing. */
#include "backup/offsite/fetch.h"

#include "backup/target/target.h"
#include "common/tree.h"

struct fetch_options {
	json_t *json;
	const char *name, *dir, *at;
	json_t *jobs, *vms, *ids;
	bool all, salvage;
};

static const struct codec_field option_fields[] = {
	CODEC_FIELD(struct fetch_options, name, 0), CODEC_FIELD(struct fetch_options, dir, 0),
	CODEC_FIELD(struct fetch_options, at, 0),   CODEC_FIELD(struct fetch_options, jobs, 0),
	CODEC_FIELD(struct fetch_options, vms, 0),  CODEC_FIELD(struct fetch_options, ids, 0),
	CODEC_FIELD(struct fetch_options, all, 0),  CODEC_FIELD(struct fetch_options, salvage, 0),
};
static const struct codec fetch_options_codec = CODEC(struct fetch_options, option_fields);

static struct fetch_options options_of(const struct vm_call *c)
{
	struct fetch_options options;

	codec_view(&fetch_options_codec, c->args, &options);
	return options;
}

struct fetch {
	struct offsite_fetch work;
	struct fetch_options options;
	uint64_t at;  /* later copies are not taken */
	bool examine; /* the snapshots, before a copy is selected */
};

/* ---- the selection ---- */

static bool is_wanted(const struct fetch_options *options, const struct offsite_copy *last)
{
	const json_t *vms = options->vms, *jobs = options->jobs;

	return !json_array_size(options->ids) && (!json_array_size(jobs) || string_index(jobs, last->job) >= 0) &&
	       (!json_array_size(vms) || !last->backup || string_index(vms, last->vm) >= 0);
}

/* A copy of the configuration also has the earlier ones, so the first one after the time is taken. */
static struct offsite_copies series_until(struct offsite_copies series, uint64_t at)
{
	const size_t all = series.n;

	while (series.n && series.copy[series.n - 1].taken_us / 1000000 > at)
		series.n--;
	series.n += series.n < all && !series.copy->backup;
	return series;
}

static void select_last_complete(struct fetch *f, struct offsite_copies series, const struct offsite_copy *newest)
{
	struct offsite_copy *complete = NULL;

	for (struct offsite_copy *copy = series.copy; copy < newest; copy++)
		if (!copy->incomplete && !copy->lacking)
			complete = copy;
	if (complete)
		complete->selected = true;
	vm_warn(f->work.o->c, "the newest copy of %s lacks a disk or a state file; %s", newest->vm,
		complete ? "the last complete one is fetched too" : "there is no complete one");
}

/* A copy whose snapshot cannot be listed is selected too; its download says what is wrong. */
static int select_copies(struct fetch *f, struct offsite_copies series)
{
	struct offsite_copy *newest = NULL;
	const int r = f->examine ? offsite_series_newest(f->work.o, &f->work.all, series, &newest) : 0;

	if (offsite_is_fatal(r))
		return r;
	for (size_t i = 0; i < series.n; i++)
		if (!series.copy[i].incomplete)
			newest = &series.copy[i];
	if (newest)
		newest->selected = true;
	if (newest && newest->lacking)
		select_last_complete(f, series, newest);
	for (size_t i = 0; i < series.n && f->options.all; i++) {
		const struct offsite_backup backup = { .taken_us = series.copy[i].taken_us };

		series.copy[i].selected = offsite_copy_of(series, &backup) == &series.copy[i];
	}
	return 0;
}

/* If the last snapshot that has a copy again is incomplete, an earlier one stands for it. */
static int examine_repeated(struct fetch *f, struct offsite_copies series, bool wanted)
{
	for (struct offsite_copy *copy = series.copy + series.n - 1; copy > series.copy; copy--) {
		int r;

		if (!(copy->selected || (wanted && f->examine)) || strcmp(copy->id, copy[-1].id) != 0 ||
		    offsite_copy_latest(series, copy) != copy)
			continue;
		r = offsite_examine(f->work.o, &f->work.all, copy);
		if (offsite_is_fatal(r))
			return r;
	}
	return 0;
}

static int plan_sets(struct fetch *f)
{
	struct offsite_copies *all = &f->work.all;
	int r = 0;

	f->work.nsets = 0;
	for (size_t i = 0; i < all->n; i++)
		all->copy[i].selected &= json_array_size(f->options.ids) > 0;
	for (size_t at = 0; at < all->n && !r;) {
		const struct offsite_copies series = offsite_series(all, &all->copy[at]);
		const bool wanted = is_wanted(&f->options, &series.copy[series.n - 1]);

		r = examine_repeated(f, series, wanted);
		if (!r && wanted)
			r = select_copies(f, series_until(series, f->at));
		offsite_receive_plan(&f->work, series);
		at += series.n;
	}
	return r;
}

/* ---- the repository ---- */

/* Each of the @names must select a series. */
static int check_names(const struct fetch *f, const json_t *names, bool of_jobs)
{
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		bool found = false;

		for (size_t at = 0; at < f->work.all.n && !found;) {
			const struct offsite_copy *last;

			at += offsite_series(&f->work.all, &f->work.all.copy[at]).n;
			last = &f->work.all.copy[at - 1];
			found = is_wanted(&f->options, last) && strcmp(of_jobs ? last->job : last->vm, name) == 0;
		}
		if (!found)
			return err_set(f->work.o->c->err, ERR_NOT_FOUND,
				       "\"%s\" has no copy of \"%s\"; see 'hv backup offsite copies'", f->work.o->name,
				       name);
	}
	return 0;
}

static size_t count_series(const struct offsite_copies *all)
{
	size_t n = 0;

	for (size_t at = 0; at < all->n; n++)
		at += offsite_series(all, &all->copy[at]).n;
	return n;
}

static size_t count_incomplete(const struct offsite_copies *all)
{
	size_t n = 0;

	for (size_t i = 0; i < all->n; i++)
		n += all->copy[i].incomplete;
	return n;
}

/*
 * A copy that arrives with the right checksums is complete, so the snapshots are listed only after a failure.  If that
 * shows incomplete copies, the fetch is repeated without them.
 */
static int fetch_selected(struct fetch *f)
{
	struct vm_call *c = f->work.o->c;
	json_auto_t *warnings = json_deep_copy(json_object_get(c->result, "warnings")), *first = NULL;
	const size_t incomplete = count_incomplete(&f->work.all);
	int r;

	f->examine = f->options.all || f->options.salvage;
	r = plan_sets(f);
	if (!r)
		r = offsite_fetch_snapshots(&f->work);
	if (r || !f->work.failures || f->examine)
		return r;
	first = json_incref(json_object_get(c->result, "warnings"));
	json_object_set_new(c->result, "warnings", json_incref(warnings) ?: json_array());
	f->examine = true;
	r = plan_sets(f);
	if (r || count_incomplete(&f->work.all) == incomplete) {
		json_object_set(c->result, "warnings", first);
		return r;
	}
	f->work.failures = 0;
	js_arr(c->result, "backups");
	return offsite_fetch_snapshots(&f->work);
}

static int fetch_all(struct fetch *f)
{
	struct offsite_fetch *w = &f->work;
	struct vm_call *c = w->o->c;
	int r = offsite_copies_load(w->o, &w->all);

	if (!r)
		r = offsite_copies_select(w->o, &w->all, f->options.ids);
	if (!r)
		r = check_names(f, f->options.jobs, true);
	if (!r)
		r = check_names(f, f->options.vms, false);
	if (r)
		return r;
	w->set = mem_calloc(count_series(&w->all) + 1, sizeof(*w->set));
	r = w->set ? fetch_selected(f) : err_set(c->err, ERR_NOMEM, "the list of copies");
	if (r)
		return r;
	if (w->failures) {
		*c->err = w->first_failure;
		err_wrap(c->err, "%zu backups were fetched, and %zu were not",
			 json_array_size(json_object_get(c->result, "backups")), w->failures);
		return -c->err->errnum;
	}
	if (w->all.unreadable && !json_array_size(f->options.ids))
		return err_set(c->err, ERR_CORRUPT,
			       "%zu backups were fetched, but some copies in \"%s\" are unreadable, "
			       "so a VM may be older or missing; check the dates with 'hv backup list'",
			       json_array_size(json_object_get(c->result, "backups")), w->o->name);
	return w->nsets ? 0 : err_set(c->err, ERR_NOT_FOUND, "\"%s\" has no copies; check its URL", w->o->name);
}

static int work_fetch(struct vm_call *c)
{
	const struct backup_job job = backup_job_given(c);
	OFFSITE_AUTO struct offsite o = { 0 };
	struct fetch f = { .work = { .o = &o, .target = job.target, .salvage = options_of(c).salvage },
			   .options = options_of(c) };
	char unused[PATH_MAX];
	int r = backup_target_open(c->env, &job, unused, c->err);

	if (!r)
		r = backup_parse_at(c, &f.at);
	if (!r)
		r = offsite_open(c, &o);
	if (!r)
		r = offsite_work_in(&o, job.target);
	if (r)
		return r;
	js_str(c->result, "dir", job.target);
	js_arr(c->result, "backups");
	r = fetch_all(&f);
	if (!r || !f.work.nsets)
		(void)tree_remove(o.work);
	offsite_copies_free(&f.work.all);
	mem_free(f.work.set);
	return r;
}

/* JOB/SET/N would name a backup in the job's own target. */
static void name_in_target(struct vm_call *c, const struct backup_target *target, json_t *backup)
{
	const char *name = js_string(backup, "backup"), *rest = strchr(name, '/');
	CODEC_AUTO struct backup_job job = { 0 };
	char text[PATH_MAX];

	path_format(text, "%.*s", (int)(rest - name), name);
	if (vm_settings_get(c->env, &backup_job_section, text, &job) && backup_target_holds(target, &job))
		return;
	js_str(backup, "backup", path_format(text, "%.*s@%s%s", (int)(rest - name), name, target->name, rest));
}

static void name_backups(struct vm_call *c, const struct backup_job *place)
{
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(c->env, &backup_target_section);
	const json_t *backups = json_object_get(c->result, "backups");
	CODEC_AUTO struct backup_target target = { 0 };
	struct backup_target unnamed = { .name = "NAME" };

	while (vm_settings_next(&all, &target)) {
		if (!backup_target_holds(&target, place))
			continue;
		for (size_t i = 0; i < json_array_size(backups); i++)
			name_in_target(c, &target, json_array_get(backups, i));
		return;
	}
	unnamed.target = place->target;
	unnamed.target_id = place->target_id;
	for (size_t i = 0; i < json_array_size(backups); i++)
		name_in_target(c, &unnamed, json_array_get(backups, i));
	if (json_array_size(backups))
		vm_warn(c, "to restore these backups, use 'hv backup target add NAME %s', and then 'hv backup list'",
			place->target);
}

static int op_fetch(struct vm_call *c)
{
	const struct fetch_options options = options_of(c);
	CODEC_AUTO struct backup_job job = { .name = "", .target = options.dir };
	uint64_t unused;
	CODEC_AUTO struct offsite_repository repository = { 0 };
	int r = offsite_repository_find(c, options.name, &repository);

	if (!r && json_array_size(options.ids) && (options.all || options.at || options.jobs || options.vms))
		r = err_set(c->err, ERR_INVALID, "select the copies either by their IDs, or by job, VM and age");
	if (!r)
		r = backup_parse_at(c, &unused);
	if (!r)
		r = backup_target_prepare(c, &job);
	if (r)
		return r;
	r = offsite_work(c, "worker.offsite-fetch", &repository, &job, json_deep_copy(c->args));
	name_backups(c, &job);
	return r;
}

/* clang-format off */
#define FETCH_ARGS \
	OFFSITE_NAME_ARG, \
	{ "dir", VM_ARG_DIRECTORY, VM_ARG_MAIN | VM_ARG_MOUNTED, "DIR", NULL }, \
	{ "all", VM_ARG_FLAG, 0, NULL, "also the older backups (default: the newest of each VM)" }, \
	{ "at", VM_ARG_TEXT, 0, "TIME", "the newest up to this date or time in UTC" }, \
	{ "jobs", VM_ARG_NAMES, 0, "JOB,...", "only the copies of these jobs" }, \
	{ "vms", VM_ARG_NAMES, 0, "VM,...", "only the copies of these VMs" }, \
	{ "ids", VM_ARG_NAMES, 0, "ID,...", "exactly these copies" }, \
	{ "salvage", VM_ARG_FLAG, 0, NULL, "take what is readable of damaged copies" }, \
	{ "local", VM_ARG_FLAG, 0, NULL, "accept a directory in memory, or below an unmounted /mnt or /media" }
/* clang-format on */

static const struct vm_op operations[] = {
	{ .name = "backup.offsite.fetch",
	  .summary = "download off-site copies into a backup target, or a directory for one",
	  .args = VM_ARGS(FETCH_ARGS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .output = "backups: VM=vm TIME (UTC)=time BACKUP=backup",
	  .run = op_fetch },
	{ .name = "worker.offsite-fetch",
	  .args = VM_ARGS(BACKUP_JOB_ARG, FETCH_ARGS),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .run = work_fetch },
};
VM_REGISTER(operations)
