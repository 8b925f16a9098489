/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Makes changes durable.  Creating, moving or deleting a VM must not depend on the cluster's datastore or on the
 * daemon, so a member first appends the change to a queue in its own settings.  The configuration has the number of
 * each host's last change, so each is applied once.
 */
#include "common/clock.h"
#include "vmops/registry/batch.h"
#include "vmops/registry/private.h"

#define BOOT_ID_FILE "/proc/sys/kernel/random/boot_id"
#define PUBLISH_WAIT_MS 15000u
#define NUMBER_RANGES 2000u /* libvirt takes numbers of 31 bits */

static int refuse_for_memory(struct err *err)
{
	return err_set(err, ERR_NOMEM, "the registry of VMs");
}

/* ---- writing to the site ---- */

struct edit {
	vm_registry_editor *editor; /* may be NULL */
	void *ctx;
	json_t *events;
};

static int edit_owner(struct vm_call *c, json_t *owner, void *ctx)
{
	const struct edit *e = ctx;
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	CODEC_AUTO struct vm_host_settings host = { 0 };
	json_auto_t *member = NULL;
	int r = vm_registry_check_version(owner, c->err);
	const json_t *hosts = json_object_get(owner, "hosts");

	if (!r)
		r = vm_host_settings_read(c->env, &host, c->err);
	if (!r)
		r = vm_settings_member(c->env, &member, c->err);
	if (r)
		return r;
	if ((member || hosts) && !json_object_get(hosts, js_string(member, "host")))
		return err_set(c->err, ERR_BUSY, "this host has just joined or left its cluster; try again");
	registry = vm_registry_decode(owner, js_string(member, "host"));
	if (!registry)
		return refuse_for_memory(c->err);
	if (member)
		vm_queue_replay(registry, host.json);
	if (e->editor)
		r = e->editor(c, registry, e->ctx);
	json_array_extend(e->events, registry->events);
	return registry->out_of_memory ? refuse_for_memory(c->err) : r;
}

static void announce(struct vm_call *c, const json_t *events)
{
	json_t *event;
	size_t i;

	json_array_foreach(events, i, event) {
		const char *subject = js_string(event, "subject"), *message = js_string(event, "message");

		if (c->result)
			vm_warn(c, "%s: %s", subject, message);
		if (c->env->cluster)
			c->env->cluster->event(js_string(event, "type"), subject, message);
	}
}

static int edit_site(struct vm_call *c, enum vm_quorum quorum, vm_registry_editor *editor, void *ctx)
{
	json_auto_t *events = json_array();
	const int r = vm_settings_site_edit(c, quorum, edit_owner, &(struct edit){ editor, ctx, events });

	if (!r)
		announce(c, events);
	return r;
}

int vm_registry_edit(struct vm_call *c, vm_registry_editor *edit, void *ctx)
{
	return edit_site(c, VM_QUORUM_REQUIRED, edit, ctx);
}

/* ---- writing to this host's settings ---- */

int vm_queue_append(json_t *host, const struct vm_change *change, struct err *err)
{
	json_auto_t *stored = vm_change_encode(change);
	char id[VM_UID_TEXT], boot[VM_UID_TEXT];
	const int r = vm_uid_create(id, err);

	if (r)
		return r;
	if (!vm_uid_is_valid(read_text(BOOT_ID_FILE, boot, sizeof(boot))))
		return err_set(err, ERR_SYSTEM,
			       "cannot change the registry: " BOOT_ID_FILE " is not readable; mount /proc");
	js_str(stored, "id", id);
	js_str(stored, "boot", boot);
	js_u64(stored, "number", clock_boot_ns());
	return json_array_append(vm_registry_part(host, "queue"), stored) ? refuse_for_memory(err) : 0;
}

struct own_edit {
	int (*editor)(struct vm_call *c, struct vm_registry *registry, json_t *host, void *ctx);
	void *ctx;
};

static int edit_own(struct vm_call *c, json_t *host, void *ctx)
{
	const struct own_edit *e = ctx;
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	json_auto_t *member = NULL;
	int r = vm_settings_member(c->env, &member, c->err);

	if (!r)
		r = member ? vm_registry_reconcile(host, member, c->err) : vm_registry_check_version(host, c->err);
	if (r)
		return r;
	registry = vm_registry_compose(host, member, true);
	if (!registry)
		return refuse_for_memory(c->err);
	r = e->editor(c, registry, host, e->ctx);
	if (!r && member)
		vm_registry_save_own(registry, host);
	return registry->out_of_memory ? refuse_for_memory(c->err) : r;
}

static int set_autostart(struct vm_call *c, struct vm_registry *registry, json_t *host, void *ctx)
{
	const struct vm_registration *wanted = ctx, *found;
	const int r = vm_registry_require(registry, wanted->uid, &found, c->err);
	struct vm_registration vm;

	(void)host;
	if (r)
		return r;
	vm = *found;
	vm.autostart = wanted->autostart;
	vm_registry_store(registry, &vm);
	return 0;
}

int vm_registry_set_autostart(struct vm_call *c, const char *uid, json_t *autostart)
{
	struct vm_registration wanted = { .uid = uid, .autostart = autostart };

	return vm_host_file_edit(c, edit_own, &(struct own_edit){ set_autostart, &wanted });
}

/* ---- checking a new change against this host's view ---- */

/* A VM outside the datastores may ask for the name of another host's.  It becomes NAME@HOST. */
static int check_name(const struct vm_registry *registry, const struct vm_registration *vm, struct err *err)
{
	const struct vm_registration *other = vm_registry_find(registry, vm->name);

	if (vm_registry_removed(registry, vm->name).uid && !str_equal(vm->name, vm->uid))
		return err_set(err, ERR_EXISTS, "\"%s\" is the ID of a removed VM; choose another name", vm->name);
	if (!other || str_equal(other->uid, vm->uid) || (other->elsewhere && vm->host))
		return 0;
	return err_set(err, ERR_EXISTS, "another VM is registered as \"%s\"; choose another name", vm->name);
}

static int check_addition(const struct vm_registry *registry, const struct vm_registration *vm, struct err *err)
{
	const char *holder = vm_registry_name_at(registry, vm->vmx), *twin = vm_registry_name_of(registry, vm->uid);

	if (!twin && vm_registry_by_name(registry, vm->uid))
		return err_set(err, ERR_EXISTS, "cannot register %s: its ID is the name of the VM %s; rename that VM",
			       vm->vmx, vm->uid);
	if (holder)
		return err_set(err, ERR_EXISTS, "%s is already registered as \"%s\"", vm->vmx, holder);
	if (twin)
		return err_set(
			err, ERR_EXISTS,
			"cannot register %s: \"%s\" has the ID %s; delete this copy, or unregister that VM first",
			vm->vmx, twin, vm->uid);
	return check_name(registry, vm, err);
}

static int check_change(const struct vm_registry *registry, const struct vm_change *change, struct err *err)
{
	const struct vm_registration *now = vm_registry_by_uid(registry, change->vm.uid);
	json_auto_t *path = json_string(change->vm.vmx);

	if (!path)
		return err_set(err, ERR_INVALID, "cannot register %s: the path is not valid UTF-8; rename it",
			       change->vm.vmx);
	if (change->kind == VM_CHANGE_ADD)
		return check_addition(registry, &change->vm, err);
	if (!now && change->kind == VM_CHANGE_REMOVE)
		return 0;
	/* Several commands can complete the same move at once. */
	if (!now || (strcmp(now->vmx, change->from) != 0 && strcmp(now->vmx, change->vm.vmx) != 0))
		return err_set(err, ERR_STALE, "another command has moved, replaced or unregistered %s; see 'hv list'",
			       change->from);
	return change->kind == VM_CHANGE_RENAME ? check_name(registry, &change->vm, err) : 0;
}

/* Each host has a range of its own, so that a VM has its final number before the cluster is told. */
static uint64_t first_number(const struct vm_registry *registry)
{
	const json_t *self = json_object_get(json_object_get(registry->owner, "hosts"), registry->host);

	return registry->host ? (js_number(self, "id") % NUMBER_RANGES + 1) * VM_FIRST_CLUSTER_NUMBER : 0;
}

struct submission {
	struct vm_change change;
	bool on_datastore;
	bool concerns_others; /* the VM was shared, or another host's */
	bool queued;	      /* the result: this host is in a cluster */
};

static int enter_change(struct vm_call *c, struct vm_registry *registry, json_t *host, void *ctx)
{
	struct submission *s = ctx;
	struct vm_change change = s->change;
	const struct vm_host from = vm_host_by_name(registry->owner, change.from_host);
	json_auto_t *labels = NULL;
	int r;

	change.from_host_uid = from.name ? from.uid : NULL;
	change.vm.host = s->on_datastore ? NULL : registry->host;
	r = check_change(registry, &change, c->err);
	if (r)
		return r;
	if (change.kind == VM_CHANGE_ADD) {
		labels = vm_labels_collect(registry->owner, &change.vm.place);
		change.labels = labels;
		change.vm.id = vm_registry_next_number(registry, host, first_number(registry));
	}
	vm_change_apply(registry, &change);
	s->queued = registry->host != NULL;
	return s->queued ? vm_queue_append(host, &change, c->err) : 0;
}

static int run_publication(void *ctx, struct err *err)
{
	struct vm_call *c = ctx;

	c->err = err;
	if (edit_site(c, VM_QUORUM_OPTIONAL, NULL, NULL))
		vm_warn(c, "the other hosts do not have this change yet: %s", err->msg);
	return 0;
}

static void free_publication(void *ctx)
{
	struct vm_call *c = ctx;

	json_decref(c->result);
	mem_free(c);
}

/* In a job of its own, so that a hung datastore delays @c only briefly. */
static void publish_aside(struct vm_call *c)
{
	struct vm_call *own = mem_zalloc(sizeof(*own));
	struct vm_job *job = NULL;

	mnt_view_end();
	if (own) {
		*own = (struct vm_call){ .env = c->env, .result = json_object() };
		(void)vm_job_start(c->env, run_publication, free_publication, own, &job, c->err);
	}
	if (job && vm_job_wait(job, PUBLISH_WAIT_MS)) {
		vm_merge_result(c, own->result);
	} else {
		vm_warn(c, "the other hosts do not have this change yet: the cluster's datastore does not answer");
		if (job)
			vm_job_give_up(job);
	}
	if (job)
		vm_job_put(job);
}

/* The configuration is written even if another thread has just entered the change, so that all hosts have it. */
static int submit(struct vm_call *c, struct submission s)
{
	const int r = vm_host_file_edit(c, edit_own, &(struct own_edit){ enter_change, &s });

	if (r || !s.queued || !c->env->cluster)
		return r;
	if (s.on_datastore || s.concerns_others)
		return run_publication(c, c->err);
	publish_aside(c);
	return 0;
}

/* ---- the changes ---- */

static bool is_on_writable_datastore(const struct vm_env *env, const char *vmx)
{
	return vm_is_clustered(env) && vm_path_is_usable(env, vmx, VM_DATASTORE_WRITE);
}

static struct submission change_of(enum vm_change_kind kind, const struct vm_registration *vm)
{
	return (struct submission){
		.change = { kind,
			    { .uid = vm->uid, .name = vm->name, .vmx = vm->vmx, .epoch = vm->epoch },
			    vm->vmx,
			    vm->host,
			    NULL,
			    NULL },
		.on_datastore = vm->shared,
		.concerns_others = vm->shared || vm->elsewhere,
	};
}

int vm_registry_add(struct vm_call *c, const struct vm_registration *vm)
{
	struct submission s = { .change = { .kind = VM_CHANGE_ADD, .vm = *vm } };

	s.on_datastore = is_on_writable_datastore(c->env, vm->vmx);
	return submit(c, s);
}

int vm_registry_relocate(struct vm_call *c, const struct vm_registration *vm, const char *vmx)
{
	struct submission s = change_of(VM_CHANGE_RELOCATE, vm);

	s.change.vm.vmx = vmx;
	s.on_datastore = is_on_writable_datastore(c->env, vmx);
	if (vm->shared && !s.on_datastore)
		vm_warn(c,
			"only this host has %s now; until it is on a datastore, HA and DRS rules do not apply, "
			"and it is backed up only while it is off",
			vm->name);
	return submit(c, s);
}

int vm_registry_remove(struct vm_call *c, const struct vm_registration *vm)
{
	return submit(c, change_of(VM_CHANGE_REMOVE, vm));
}

static int apply_checked(struct vm_call *c, struct vm_registry *registry, void *change)
{
	const int r = check_change(registry, change, c->err);

	if (!r)
		vm_change_apply(registry, change);
	return r;
}

int vm_registry_enter(struct vm_registry *registry, const struct vm_registration *vm, struct err *err)
{
	const struct vm_change change = { .kind = VM_CHANGE_ADD, .vm = *vm };
	const int r = check_change(registry, &change, err);

	if (!r)
		vm_change_apply(registry, &change);
	return r;
}

/* Nothing has changed yet, so the name of a shared VM is decided under the cluster's lock. */
int vm_registry_rename(struct vm_call *c, const struct vm_registration *vm, const char *name)
{
	struct submission s = change_of(VM_CHANGE_RENAME, vm);

	s.change.vm.name = name;
	if (!vm->shared || vm->unpublished)
		return submit(c, s);
	if (!c->env->cluster)
		return err_set(c->err, ERR_GONE, "renaming a VM of the cluster needs the host daemon; start it");
	return edit_site(c, VM_QUORUM_OPTIONAL, apply_checked, &s.change);
}

static bool can_be_shared(const struct vm_registration *vm, const struct vm_datastores *survey)
{
	return vm->host && !vm->elsewhere &&
	       vm_datastore_is_usable(vm_datastores_at(survey, vm->vmx), VM_DATASTORE_WRITE);
}

/* Several hosts can have registered the same files while their datastore was read-only. */
static int share_all(struct vm_call *c, struct vm_registry *registry, void *survey)
{
	(void)c;
	for (size_t i = registry->n; i-- > 0;) {
		struct vm_registration vm = registry->vm[i];

		if (!can_be_shared(&vm, survey))
			continue;
		vm.host = NULL;
		if (vm_registry_at(registry, vm.vmx) == &registry->vm[i])
			vm_registry_store(registry, &vm);
		else
			vm_registry_retire(registry, &registry->vm[i], true);
	}
	return 0;
}

int vm_registry_publish(struct vm_call *c)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	const int r = vm_registry_read(c->env, &registry, c->err);
	bool has_news = registry && registry->n_queued;
	VM_DATASTORES_AUTO struct vm_datastores *survey = NULL;

	VM_REGISTRY_FOREACH(registry, vm) {
		if (!survey && vm->host && !vm->elsewhere)
			survey = vm_datastores_survey(c->env, NULL);
		has_news |= can_be_shared(vm, survey);
	}
	return has_news ? edit_site(c, VM_QUORUM_OPTIONAL, share_all, survey) : r;
}

/* ---- what the other hosts must know before they can be told ---- */

json_t *vm_registry_superseded(const struct vm_env *env)
{
	VM_REGISTRY_AUTO struct vm_registry *own = vm_registry_get(env), *site = NULL;
	json_t *epochs = json_object();
	json_auto_t *member = NULL;

	if (own && own->n_queued && !vm_settings_member(env, &member, NULL))
		site = vm_registry_decode(json_object_get(member, "config"), own->host);
	VM_REGISTRY_FOREACH(site, vm) {
		const struct vm_registration *now = vm_registry_by_uid(own, vm->uid);

		if (vm->shared && now && strcmp(now->vmx, vm->vmx) != 0)
			js_u64(epochs, vm->vmx, vm->epoch);
	}
	return epochs;
}

int vm_registration_check_superseded(const struct vm_env *env, const struct vm_registration *vm, struct err *err)
{
	json_auto_t *reports = vm && vm->shared && env->cluster ? env->cluster->reports() : NULL;
	const char *host;
	json_t *report;

	json_object_foreach(reports, host, report) {
		const json_t *epoch = json_object_get(json_object_get(report, "superseded"), vm->vmx);

		if (epoch && (uint64_t)json_integer_value(epoch) >= vm->epoch)
			return err_set(err, ERR_REFUSED,
				       "host %s has replaced or moved %s; give that host the cluster's datastore again",
				       host, vm->name);
	}
	return 0;
}
