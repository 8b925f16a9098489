/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Three hosts change the registry at random, with and without the cluster's datastore.  They miss configurations, crash
 * after a write, lose the last writes to their settings, leave and join.  Whenever all have caught up, each must show
 * what a model has recorded.
 */
#include <stdlib.h>
#include <sys/stat.h>

#include "tests/unit/vmops/fixture.h"
#include "vmops/registry/private.h"

#define HOSTS 3
#define VMS 6
#define STEPS 100
#define NO_HOST (-1)

enum link { LINK_UP, LINK_DOWN, LINK_LOSES_REPLIES, LINKS };

static struct host {
	char name[8];
	json_t *member;
	enum link link;
} hosts[HOSTS], *here;

static struct model {
	char uid[VM_UID_TEXT], name[PATH_MAX], vmx[PATH_MAX];
	bool exists;
	int host;
	uint64_t number;
	struct host *author; /* of the changes that others may not know yet */
} model[VMS];

static json_t *config;
static unsigned seed, serial, conflicts;
static struct vm_call call = { .env = &env, .err = &err };

static int pick(int n)
{
	return rand_r(&seed) % n;
}

/* ---- the cluster ---- */

static void go_to(int host)
{
	here = &hosts[host];
	env.state_dir = here->name;
}

static json_t *get_member(void)
{
	return json_incref(here->member);
}

static void adopt(void)
{
	json_decref(here->member);
	here->member = json_pack("{s:s, s:o}", "host", here->name, "config", json_deep_copy(config));
	assert_ok(vm_registry_follow(&call));
}

static int edit_config(struct vm_call *c, enum vm_quorum quorum, vm_settings_editor *edit, void *ctx)
{
	json_auto_t *copy = json_deep_copy(config);
	const int r = here->link == LINK_DOWN ? err_set(c->err, ERR_GONE, "no datastore") : edit(c, copy, ctx);

	(void)quorum;
	if (r)
		return r;
	vm_registry_tidy(copy);
	json_decref(config);
	config = json_deep_copy(copy);
	if (here->link == LINK_LOSES_REPLIES)
		return err_set(c->err, ERR_GONE, "no reply");
	adopt();
	return 0;
}

static void ignore_event(const char *type, const char *subject, const char *message)
{
	(void)type, (void)subject, (void)message;
}

static json_t *health(const struct vm_env *unused, json_t *sockets)
{
	(void)unused, (void)sockets;
	return parse("[{'greeting': {'mountpoint': '/ds'}, 'reply': {'lease': 'ok'}}]");
}

static void write_settings(const char *text)
{
	json_auto_t *settings = parse(text);

	json_object_update_new(settings, parse("{'version': 1, 'datastores': {'ds': {'mountpoint': '/ds'}}}"));
	assert_ok(vm_state_file_write(&env, "host.json", settings, &err));
}

static void join(void)
{
	js_u64(js_obj(json_object_get(config, "hosts"), here->name), "id", ++serial);
	adopt();
	assert_ok(vm_settings_enter_cluster(&call, config));
}

static void leave(enum vm_departure departure)
{
	json_auto_t *member = here->member;

	json_object_del(json_object_get(config, "hosts"), here->name);
	vm_registry_tidy(config);
	here->member = NULL;
	assert_ok(vm_settings_leave_cluster(&env, &(struct vm_leaving){ departure, member, config }, &err));
}

static void catch_up(void)
{
	for (int i = 0; i < 2 * HOSTS; i++) {
		go_to(i % HOSTS);
		here->link = LINK_UP;
		if (!here->member)
			continue;
		adopt();
		assert_ok(vm_registry_publish(&call));
	}
	for (int i = 0; i < VMS; i++)
		model[i].author = NULL;
}

static void begin(void)
{
	static const struct vm_cluster hooks = { .member = get_member,
						 .edit_config = edit_config,
						 .event = ignore_event };
	char path[PATH_MAX];

	env.cluster = &hooks;
	env.pushed_health = health;
	config = parse("{'id': 'c', 'last_vm_id': 1000000, 'hosts': {}, 'vms': {}, 'rules': {'r': {'vms': []}}}");
	vm_registry_tidy(config);
	for (int i = 0; i < HOSTS; i++) {
		snprintf(hosts[i].name, sizeof(hosts[i].name), "h%c", '0' + i);
		go_to(i);
		ck_assert(!mkdir(here->name, 0700) && !mkdir(path_format(path, "%s/cluster", here->name), 0700));
		assert_ok(vm_state_file_write(&env, VM_CLUSTER_FILE, config, &err));
		write_settings("{}");
		join();
	}
}

/* ---- the model ---- */

static void choose_location(struct model *m)
{
	m->host = pick(2) ? (int)(here - hosts) : NO_HOST;
	path_format(m->vmx, "/%s/%u.vmx", m->host == NO_HOST ? "ds" : "local", ++serial);
}

static void add(struct model *m, const char *node)
{
	VM_REGISTRY_AUTO struct vm_registry *after = NULL;
	const struct vm_registration vm = {
		.uid = m->uid, .name = m->name, .vmx = m->vmx, .place = { .folder = node, .pool = node }
	};

	choose_location(m);
	path_format(m->name, "vm%u", ++serial);
	assert_ok(vm_registry_add(&call, &vm));
	after = vm_registry_get(&env);
	m->number = m->number ?: vm_registry_by_uid(after, m->uid)->id;
	m->exists = true;
}

static void change(struct model *m)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(&env);
	const struct vm_registration *vm = vm_registry_by_uid(registry, m->uid);

	if (m->author && m->author != here)
		return;
	m->author = here;
	ck_assert(!vm == !m->exists);
	if (!vm) {
		add(m, NULL);
	} else if (vm->elsewhere || pick(2)) {
		conflicts += vm->elsewhere;
		choose_location(m);
		assert_ok(vm_registry_relocate(&call, vm, m->vmx));
	} else if (pick(2)) {
		assert_ok(vm_registry_remove(&call, vm));
		m->exists = false;
	} else if (!vm->shared || here->link == LINK_UP) {
		assert_ok(vm_registry_rename(&call, vm, path_format(m->name, "vm%u", ++serial)));
	}
}

static json_t *rule(void)
{
	return json_object_get(json_object_get(config, "rules"), "r");
}

static json_t *rule_members(void)
{
	return vm_members_view(json_object_get(rule(), VM_MEMBERS)).vms;
}

/* The list for hosts of release 0.4.0. */
static json_t *rule_names(void)
{
	return json_object_get(rule(), "vms");
}

static void check_vm(const struct vm_registry *registry, const struct model *m)
{
	const struct vm_registration *vm = vm_registry_by_uid(registry, m->uid);

	ck_assert(!vm == !m->exists);
	ck_assert(vm_members_have(rule_members(), m->uid));
	ck_assert((string_index(rule_names(), m->name) >= 0) == m->exists);
	if (!vm)
		return;
	ck_assert_str_eq(vm->name, m->name);
	ck_assert_str_eq(vm->vmx, m->vmx);
	ck_assert_pstr_eq(vm->host, m->host == NO_HOST ? NULL : hosts[m->host].name);
	ck_assert_pstr_eq(vm->place.folder, m->uid);
	ck_assert_pstr_eq(vm->place.pool, m->uid);
	ck_assert_uint_eq(vm->id, m->number);
}

static void check_all(void)
{
	catch_up();
	for (int host = 0; host < HOSTS; host++) {
		VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
		unsigned copies = 0;

		go_to(host);
		registry = vm_registry_get(&env);
		for (int i = 0; i < VMS; i++)
			check_vm(registry, &model[i]);
		VM_REGISTRY_FOREACH(registry, vm) {
			copies += vm->copy_of != NULL;
			VM_REGISTRY_FOREACH(registry, other)
				ck_assert(other == vm || (other->id != vm->id && !str_equal(other->name, vm->name)));
		}
		ck_assert_uint_eq(copies, conflicts);
		ck_assert_uint_eq(registry->n, copies + json_array_size(rule_names()));
	}
}

/* Meanwhile the cluster goes on changing the VMs that it still has. */
static void leave_and_return(int host)
{
	check_all();
	go_to(host);
	leave(pick(2) ? VM_DEPARTURE_FORCED : VM_DEPARTURE_PLAIN);
	catch_up();
	go_to((host + 1) % HOSTS);
	for (int i = 0; i < VMS; i++)
		if (model[i].host != host)
			change(&model[i]);
	go_to(host);
	join();
	check_all();
}

/* As after a reboot with a full system disk.  The cluster has all that the host has lost. */
static void lose_writes(int host)
{
	json_auto_t *older = NULL;

	check_all();
	go_to(host);
	here->link = LINK_DOWN;
	for (int i = pick(VMS); i < VMS; i++)
		change(&model[i]);
	assert_ok(vm_state_file_read(&env, "host.json", 1, &older, &err));
	catch_up();
	go_to(host);
	for (int i = 0; i < VMS; i++)
		change(&model[i]);
	catch_up();
	go_to(host);
	assert_ok(vm_state_file_write(&env, "host.json", older, &err));
	check_all();
}

START_TEST(what_is_said_of_a_vm_follows_it)
{
	seed = (unsigned)_i;
	begin();
	for (struct model *m = model; m < model + VMS; m++) {
		go_to(pick(HOSTS));
		assert_ok(vm_uid_create(m->uid, &err));
		add(m, m->uid);
		json_array_append_new(rule_members(), vm_member_encode((struct vm_member){ .id = m->uid }));
	}
	vm_registry_tidy(config);
	check_all();
	for (int step = 0; step < STEPS; step++) {
		go_to(pick(HOSTS));
		here->link = (enum link)pick(LINKS);
		change(&model[pick(VMS)]);
		if (!pick(4))
			adopt();
		if (!pick(12))
			check_all();
		if (!pick(25))
			leave_and_return(pick(HOSTS));
		if (!pick(25))
			lose_writes(pick(HOSTS));
	}
	check_all();
}
END_TEST

/* ---- single cases ---- */

#define UID(n) "00000000-0000-4000-8000-00000000000" #n

/* Each VM as "NAME=PATH ", with a ! for a conflict and a + for autostart. */
static void expect(int host, const char *expected)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;
	char text[PATH_MAX] = "";

	catch_up();
	go_to(host);
	registry = vm_registry_get(&env);
	VM_REGISTRY_FOREACH(registry, vm)
		sprintf(text + strlen(text), "%s=%s%s%s ", vm->name, vm->vmx, vm->copy_of ? "!" : "",
			vm->autostart ? "+" : "");
	ck_assert_str_eq(text, expected);
}

static void add_on(int host, const char *uid, const char *name, const char *vmx)
{
	go_to(host);
	assert_ok(vm_registry_add(&call, &(struct vm_registration){ .uid = uid, .name = name, .vmx = vmx }));
}

static void move_on(int host, const char *name, const char *vmx)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;

	go_to(host);
	registry = vm_registry_get(&env);
	assert_ok(vm_registry_relocate(&call, vm_registry_find(registry, name), vmx));
}

START_TEST(two_hosts_restore_one_vm)
{
	begin();
	add_on(0, UID(1), "db", "/ds/a");
	add_on(1, UID(1), "db", "/ds/b");
	expect(2, "db=/ds/a db@h1=/ds/b! ");
}
END_TEST

START_TEST(a_host_moves_its_replaced_vm)
{
	begin();
	add_on(0, UID(1), "db", "/local/a");
	catch_up();
	move_on(1, "db", "/ds/restored");
	move_on(0, "db", "/local/b");
	expect(2, "db=/ds/restored db@h0=/local/b! ");
}
END_TEST

START_TEST(a_host_learns_of_its_removal_late)
{
	begin();
	add_on(0, UID(1), "db", "/local/a");
	assert_ok(vm_registry_set_autostart(&call, UID(1), json_true()));
	expect(0, "db=/local/a+ ");
	move_on(1, "db", "/ds/restored");
	go_to(0);
	leave(VM_DEPARTURE_PLAIN);
	expect(0, "db=/local/a! ");
	join();
	expect(0, "db=/ds/restored db@h0=/local/a! ");
}
END_TEST

START_TEST(each_host_means_its_own_local_vm)
{
	begin();
	add_on(0, UID(1), "router", "/local/r");
	catch_up();
	add_on(1, UID(2), "router", "/local/r");
	move_on(1, "router", "/local/s");
	catch_up();
	add_on(2, UID(3), "router", "/local/r");
	catch_up();
	move_on(0, "router", "/local/t");
	expect(2, "router@h0=/local/t router@h1=/local/s router@h2=/local/r ");
	leave(VM_DEPARTURE_PLAIN);
	expect(2, "router=/local/r ");
}
END_TEST

START_TEST(a_restored_configuration_gets_the_local_vms_back)
{
	json_auto_t *saved = NULL;

	begin();
	saved = json_deep_copy(config);
	add_on(0, UID(1), "db", "/local/a");
	json_decref(config);
	config = json_incref(saved);
	expect(1, "db=/local/a ");
}
END_TEST

START_TEST(a_late_removal_spares_the_restored_vm)
{
	VM_REGISTRY_AUTO struct vm_registry *registry = NULL;

	begin();
	add_on(0, UID(1), "db", "/ds/a");
	expect(0, "db=/ds/a ");
	registry = vm_registry_get(&env);
	here->link = LINK_DOWN;
	assert_ok(vm_registry_remove(&call, registry->vm));
	move_on(1, "db", "/ds/a");
	go_to(1);
	assert_ok(vm_registry_publish(&call));
	expect(0, "db=/ds/a ");
}
END_TEST

static int retire_many(struct vm_call *c, struct vm_registry *registry, void *unused)
{
	char uid[VM_UID_TEXT];

	(void)c, (void)unused;
	vm_registry_retire(registry, vm_registry_by_uid(registry, UID(1)), true);
	vm_registry_retire(registry, vm_registry_by_uid(registry, UID(2)), false);
	for (int i = 0; i < 500; i++) {
		ck_assert(vm_registry_removed(registry, UID(2)).uid);
		assert_ok(vm_uid_create(uid, &err));
		vm_registry_store(registry, &(struct vm_registration){ .uid = uid, .name = "x", .vmx = "/x" });
		vm_registry_retire(registry, vm_registry_by_uid(registry, uid), false);
	}
	ck_assert(vm_registry_removed(registry, UID(1)).departed && !vm_registry_removed(registry, UID(2)).uid);
	return 0;
}

START_TEST(only_the_last_removals_are_kept)
{
	begin();
	add_on(0, UID(1), "a", "/local/a");
	add_on(0, UID(2), "b", "/local/b");
	assert_ok(vm_registry_edit(&call, retire_many, NULL));
}
END_TEST

#define ENTRY(name, vmx, n) "'" name "': {'vmx': '" vmx "', 'uid': '" UID(n) "', 'autostart': {}}"
#define KEPT ENTRY("kept", "/ds/k", 1)
#define BEFORE KEPT "," ENTRY("moved", "/ds/m", 2) "," ENTRY("deleted", "/ds/d", 3)
#define AFTER KEPT "," ENTRY("moved", "/ds/n", 2) "," ENTRY("own", "/local/o", 4)

START_TEST(an_upgrade_enters_what_the_host_had_not_published)
{
	begin();
	add_on(1, UID(1), "kept", "/ds/k");
	add_on(1, UID(2), "moved", "/ds/m");
	add_on(1, UID(3), "deleted", "/ds/d");
	catch_up();
	go_to(0);
	write_settings("{'cluster_vms': {" BEFORE "}, 'vms': {" AFTER "}}");
	expect(0, "kept=/ds/k+ moved=/ds/n+ own=/local/o+ ");
	expect(1, "kept=/ds/k moved=/ds/n own=/local/o ");
}
END_TEST

int main(void)
{
	Suite *s = suite_create("registry");
	TCase *t = host_case(s, "registry");

	tcase_add_loop_test(t, what_is_said_of_a_vm_follows_it, 0, getenv("LUNETTE_SLOW") ? 200 : 4);
	tcase_add_test(t, only_the_last_removals_are_kept);
	tcase_add_test(t, two_hosts_restore_one_vm);
	tcase_add_test(t, a_host_moves_its_replaced_vm);
	tcase_add_test(t, a_host_learns_of_its_removal_late);
	tcase_add_test(t, each_host_means_its_own_local_vm);
	tcase_add_test(t, a_restored_configuration_gets_the_local_vms_back);
	tcase_add_test(t, an_upgrade_enters_what_the_host_had_not_published);
	tcase_add_test(t, a_late_removal_spares_the_restored_vm);
	return suite_run(s);
}
