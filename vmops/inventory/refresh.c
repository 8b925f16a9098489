/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads the files of expired records.  Each datastore has jobs of its own, so one that stalls delays no other. */
#include "vmops/inventory/private.h"

#define MAX_JOBS 8u /* for each datastore */
#define ROUTINE_JOBS 2u
#define SLOW_NS (NS_PER_S / 2)
#define HANDOVER_NS (5 * NS_PER_S)     /* for the locks of a host that has changed a VM, and may have died since */
#define BRIEF_CHANGE_NS (3 * NS_PER_S) /* less than another host waits for its answer */
#define CHECK_NS (NS_PER_S / 10)
#define DEADLINE_S 20u /* without progress; longer than a dead host's lease */
#define SETTLE_S 3u    /* background reads start this long after the last change */
#define MANY_DRIVES 8u
#define MANY_SETTLE_S 10u
#define MANY_MAX_AGE_S 120u

/* The records that have expired up to a generation and a time. */
struct wanted {
	uint64_t generation, expired_ns;
	uint64_t number; /* 0: any VM */
	bool routine;
};

struct reader {
	struct vm_env env;
	struct vm_table *t;
	struct vm_readers *group;
	struct wanted wanted;
	uint64_t begun_ns;
	bool brief;
	struct vm_datastores *datastores;
};

/* An operation changes a VM once for each disk, so reading all disks after each change would cost their square. */
static bool is_large_and_busy(const struct vm_entry *e)
{
	const uint64_t now = clock_boot_ns();

	return json_array_size(json_object_get(e->vm.files.details, "drives")) > MANY_DRIVES &&
	       now - e->expired_ns < MANY_SETTLE_S * NS_PER_S && now - e->vm.files.read_ns < MANY_MAX_AGE_S * NS_PER_S;
}

/* A read that began later than the request will do, so a VM that keeps changing holds nobody up. */
static bool is_wanted(const struct vm_entry *e, const struct wanted *w)
{
	if (w->number && w->number != e->vm.number)
		return false;
	if (e->expired <= e->read || e->read >= w->generation || e->expired_ns > w->expired_ns)
		return false;
	return !w->routine || !is_large_and_busy(e);
}

static const char *mountpoint_of(const struct vm_datastores *datastores, const struct vm_entry *e)
{
	const struct vm_datastore_state *d = vm_datastores_at(datastores, e->vm.vmx);

	return d ? d->mountpoint : "";
}

/* ---- jobs ---- */

/* Returns a copy of the next record to read, which has no vmx if there is none. */
static struct vm_record claim(const struct reader *r, uint64_t *generation)
{
	struct vm_record vm = { 0 };

	pthread_mutex_lock(&r->t->mutex);
	for (size_t i = 0; i < r->t->n && !vm.vmx; i++) {
		struct vm_entry *e = r->t->entry[i];

		if (e->reading || !is_wanted(e, &r->wanted) ||
		    strcmp(mountpoint_of(r->datastores, e), r->group->mountpoint) != 0)
			continue;
		*generation = e->reading = r->t->generation;
		if (e->watches == VM_MAX_WATCHES)
			vm_watch_drop(r->t, e);
		e->unwatched = false;
		vm = vm_record_copy(&e->vm);
	}
	pthread_mutex_unlock(&r->t->mutex);
	return vm;
}

static void store(const struct reader *r, const char *vmx, uint64_t generation, const struct vm_summary *files)
{
	struct vm_entry *e;

	pthread_mutex_lock(&r->t->mutex);
	e = vm_entry_find(r->t, vmx);
	if (e && e->reading == generation) {
		vm_entry_set_files(r->t, e, files);
		e->read = generation;
		e->reading = 0;
		e->changed_here &= e->expired > generation;
		e->changed_elsewhere &= e->expired > generation;
		e->probed_ns = clock_boot_ns();
	} else {
		json_decref(files->details);
	}
	r->group->progress_ns = clock_boot_ns();
	pthread_cond_broadcast(&r->t->progress);
	pthread_mutex_unlock(&r->t->mutex);
}

/* A change makes the other hosts fetch this host's VMs again. */
static void remember_uses(const struct reader *r, const struct vm_reading *from, const struct vm_record *vm)
{
	struct vm_call c = { .env = from->env, .store = from->store };

	if (!vm_uses_update(&c, from->datastores, vm->uid, vm->vmx))
		return;
	pthread_mutex_lock(&r->t->mutex);
	r->t->own_changes++;
	pthread_mutex_unlock(&r->t->mutex);
}

static struct vm_summary watch_and_read(const struct reader *r, const struct vm_reading *from,
					const struct vm_record *vm)
{
	char dir[PATH_MAX], other[PATH_MAX];
	struct vm_summary files;
	json_t *drive;
	size_t i;

	mnt_view_begin(from->env->control_dirs, vm->vmx);
	vm_watch_add(r->t, vm->vmx, vm->vmx);
	files = vm_summary_read(from, vm->vmx, vm->local.state);
	if (from->flags & VM_TABLE_USES)
		remember_uses(r, from, vm);
	mnt_view_end();
	path_beside(dir, vm->vmx, "");
	json_array_foreach(json_object_get(files.details, "drives"), i, drive) {
		const char *path = js_string(drive, "path");

		if (path && !files.has_error && js_is(drive, "kind", "disk") &&
		    strcmp(path_beside(other, path, ""), dir) != 0)
			vm_watch_add(r->t, vm->vmx, path);
	}
	return files;
}

static int read_records(void *ctx, struct err *err)
{
	const struct reader *r = ctx;
	struct vm_reading from = { .env = &r->env, .datastores = r->datastores, .flags = r->t->flags };
	const int failed = mnt_store_host(r->env.control_dirs, &from.store, err);

	for (;;) {
		uint64_t generation = 0;
		VM_RECORD_AUTO struct vm_record vm = claim(r, &generation);
		struct vm_summary files;

		if (!vm.vmx)
			break;
		files = failed ? vm_summary_of_error(failed, err) : watch_and_read(r, &from, &vm);
		store(r, vm.vmx, generation, &files);
	}
	snap_store_close(from.store);
	return 0;
}

static void end_reader(void *ctx)
{
	struct reader *r = ctx;

	pthread_mutex_lock(&r->t->mutex);
	r->group->jobs--;
	pthread_cond_broadcast(&r->t->progress);
	pthread_mutex_unlock(&r->t->mutex);
	vm_datastores_put(&r->datastores);
	vm_table_put(&r->t);
	mem_free(r);
}

/* ---- their caller, who holds the mutex ---- */

static struct vm_readers *group_of(struct vm_table *t, const char *mountpoint)
{
	struct vm_readers *group = t->readers;

	while (group && strcmp(group->mountpoint, mountpoint) != 0)
		group = group->next;
	if (group)
		return group;
	group = mem_zalloc(sizeof(*group) + strlen(mountpoint) + 1);
	if (!group)
		return NULL;
	strcpy(group->mountpoint, mountpoint);
	group->next = t->readers;
	t->readers = group;
	return group;
}

/* Releases the mutex for a moment. */
static void start_reader(const struct reader *request, struct vm_readers *group)
{
	struct reader *r = mem_alloc(sizeof(*r));

	if (!r)
		return;
	*r = *request;
	r->group = group;
	r->t->references++;
	vm_datastores_hold(r->datastores);
	group->jobs++;
	group->progress_ns = clock_boot_ns();
	pthread_mutex_unlock(&request->t->mutex);
	(void)vm_job_start(&request->env, read_records, end_reader, r, NULL, NULL);
	pthread_mutex_lock(&request->t->mutex);
}

/* Keeps the last description.  The VM may have been started or stopped since.  @trouble may be NULL. */
static void mark_outdated(struct vm_table *t, struct vm_entry *e, const struct err *trouble)
{
	struct vm_summary files = e->vm.files;

	if (files.outdated && !trouble && files.state != VM_STATE_INACCESSIBLE)
		return;
	files.details = json_object();
	json_object_update(files.details, e->vm.files.details);
	json_object_del(files.details, "host");
	json_object_del(files.details, "error");
	files.outdated = true;
	if (trouble) {
		files.state = VM_STATE_INACCESSIBLE;
		js_str(files.details, "error", trouble->msg);
	} else if (files.state != VM_STATE_OFF && files.state != VM_STATE_SUSPENDED) {
		files.state = VM_STATE_UNKNOWN;
	}
	vm_entry_set_files(t, e, &files);
}

/* How long the readers may be without progress before the last description of @e must do.  Only the daemon's table has
 * one.  A command must show every change that has ended (M8), and those are the files that are slow to read. */
static uint64_t patience_ns(const struct reader *request, const struct vm_entry *e)
{
	if (!e->vm.files.read_ns || e->added || e->changed_here)
		return request->brief ? BRIEF_CHANGE_NS : UINT64_MAX;
	if (e->changed_elsewhere && !request->brief && !request->wanted.routine)
		return HANDOVER_NS;
	return SLOW_NS;
}

static bool is_overdue(const struct reader *request, const struct vm_entry *e)
{
	const uint64_t limit_ns = e->changed_here && !request->wanted.routine ? BRIEF_CHANGE_NS : SLOW_NS;

	return request->brief && clock_boot_ns() - request->begun_ns > limit_ns;
}

/* Returns whether to wait for @e. */
static bool attend(const struct reader *request, struct vm_entry *e)
{
	struct vm_readers *group = group_of(request->t, mountpoint_of(request->datastores, e));
	struct err trouble;
	uint64_t idle_ns;

	if (!group)
		return false;
	if (vm_datastores_error(request->datastores, e->vm.vmx, &trouble)) {
		mark_outdated(request->t, e, &trouble);
		return false;
	}
	if (!e->reading && group->jobs < (request->wanted.routine ? ROUTINE_JOBS : MAX_JOBS)) {
		start_reader(request, group);
		return true;
	}
	idle_ns = clock_boot_ns() - group->progress_ns;
	if (idle_ns > DEADLINE_S * NS_PER_S) {
		err_set(&trouble, ERR_GONE, "the VM's files gave no answer in %u seconds; see 'hv datastore list'",
			DEADLINE_S);
		mark_outdated(request->t, e, &trouble);
		return false;
	}
	if (idle_ns > patience_ns(request, e) || is_overdue(request, e)) {
		mark_outdated(request->t, e, NULL);
		return false;
	}
	return true;
}

static bool attend_all(const struct reader *request)
{
	bool waiting = false;

	for (size_t i = 0; i < request->t->n; i++)
		if (is_wanted(request->t->entry[i], &request->wanted))
			waiting |= attend(request, request->t->entry[i]);
	return waiting;
}

static bool has_work(const struct reader *request)
{
	for (size_t i = 0; i < request->t->n; i++)
		if (is_wanted(request->t->entry[i], &request->wanted))
			return true;
	return false;
}

static void survey(struct reader *request)
{
	pthread_mutex_unlock(&request->t->mutex);
	vm_datastores_put(&request->datastores);
	request->datastores = vm_datastores_survey(&request->env, NULL);
	pthread_mutex_lock(&request->t->mutex);
}

/* As when it runs under "hv run" or on a host that is not online, or its files had an error. */
static bool is_unsure(const struct vm_entry *e)
{
	const enum vm_state state = e->vm.files.state;

	if (e->unwatched || e->vm.files.has_error)
		return true;
	return !vm_record_status(&e->vm)->state && (state == VM_STATE_ON || state == VM_STATE_UNKNOWN);
}

void vm_table_refresh(struct vm_table *t, const struct vm_env *env, unsigned flags)
{
	vm_table_refresh_one(t, env, flags, 0);
}

void vm_table_refresh_one(struct vm_table *t, const struct vm_env *env, unsigned flags, uint64_t number)
{
	struct reader request = { .env = *env, .t = t, .begun_ns = clock_boot_ns(), .brief = flags & VM_REFRESH_BRIEF };
	uint64_t surveyed_ns = 0;

	pthread_mutex_lock(&t->mutex);
	for (size_t i = 0; flags & VM_REFRESH_UNSURE && i < t->n; i++)
		if (is_unsure(t->entry[i]))
			t->entry[i]->read = 0; /* a new generation would make every waiting reader ask again */
	request.wanted = (struct wanted){ t->generation, UINT64_MAX, number, flags & VM_REFRESH_ROUTINE };
	while (has_work(&request)) {
		if (clock_boot_ns() - surveyed_ns > SLOW_NS) {
			survey(&request);
			surveyed_ns = clock_boot_ns();
		}
		if (!attend_all(&request))
			break;
		if (has_work(&request))
			clock_cond_wait(&t->progress, &t->mutex, clock_boot_ns() + CHECK_NS);
	}
	pthread_mutex_unlock(&t->mutex);
	vm_datastores_put(&request.datastores);
}

void vm_table_catch_up(struct vm_table *t, const struct vm_env *env)
{
	struct reader request = { .env = *env, .t = t };

	pthread_mutex_lock(&t->mutex);
	request.wanted = (struct wanted){ t->generation, clock_boot_ns() - SETTLE_S * NS_PER_S, 0, true };
	if (has_work(&request)) {
		survey(&request);
		attend_all(&request);
	}
	pthread_mutex_unlock(&t->mutex);
	vm_datastores_put(&request.datastores);
}
