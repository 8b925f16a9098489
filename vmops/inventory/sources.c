/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Keeps the host daemon's table current.  The thread that takes the messages never waits for a datastore. */
#include <sys/eventfd.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "common/log.h"
#include "vmops/inventory/private.h"

#define IDLE_MS 1000
#define BATCH_US 10000 /* the supervisors send their usage at the same time */
#define UPKEEP_S 2u
#define PROBE_ROUNDS 4u /* probes run together, so that the datastore can release its locks in between */
#define PROBES 4u
#define CLUSTER_PROBES 1u /* the other hosts report their changes */
#define RENEWAL_ROUNDS 60u
#define SCAN_ROUNDS 5u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static int new_sockets = -1; /* an eventfd */

static void post_if_changed(struct vm_table *t, enum vm_topic topic, json_t **known, json_t *now)
{
	if (*known != now && !json_equal(*known, now))
		vm_news_post(t, topic);
	json_decref(*known);
	*known = json_incref(now);
}

/* Clients get the paths of VMs with the names of their datastores, so they must read all VMs again. */
static void outdate_readers(struct vm_table *t)
{
	pthread_mutex_lock(&t->mutex);
	t->oldest = t->generation + 1;
	pthread_mutex_unlock(&t->mutex);
	vm_table_advance(t);
}

/* There is a new registry after any change of the settings. */
static void collect_settings(const struct vm_env *env)
{
	static json_t *known_host, *known_datastores, *known_networks, *known_trees[VM_TREES];
	VM_REGISTRY_AUTO struct vm_registry *registry = vm_registry_get(env);
	CODEC_AUTO struct vm_host_settings host = { 0 };

	if (!registry || registry == env->vms->registry)
		return;
	vm_table_register(env->vms, registry);
	host = vm_host_settings(env);
	post_if_changed(env->vms, VM_TOPIC_MEMBERS, &known_host, host.json);
	for (size_t i = 0; i < VM_TREES; i++)
		post_if_changed(env->vms, VM_TOPIC_MEMBERS, &known_trees[i],
				vm_tree_nodes(vm_trees[i], registry->owner));
	if (known_datastores && !json_equal(known_datastores, host.datastores))
		outdate_readers(env->vms);
	post_if_changed(env->vms, VM_TOPIC_SETTINGS, &known_datastores, host.datastores);
	post_if_changed(env->vms, VM_TOPIC_SETTINGS, &known_networks, host.networks);
}

static void collect_notes(const struct vm_env *env)
{
	json_auto_t *notes = vm_take_change_notes(env);
	struct vm_table *t = env->vms;
	json_t *note;
	size_t i;

	collect_settings(env);
	json_array_foreach(notes, i, note) {
		const char *vmx = json_string_value(note);
		struct vm_entry *e;

		vm_supervisors_find(env, vmx, false);
		pthread_mutex_lock(&t->mutex);
		e = vm_entry_find(t, vmx);
		if (e)
			vm_entry_announce(t, e);
		pthread_mutex_unlock(&t->mutex);
	}
}

/* Returns whether a supervisor has yet to give its first answer. */
static bool collect(const struct vm_env *env, bool thorough)
{
	bool expected;

	vm_datastores_collect(env); /* its mutex is often taken, so it is not awaited with this one */
	pthread_mutex_lock(&mutex);
	collect_settings(env);
	if (vm_watch_collect(env->vms) || thorough || env->vms->inotify < 0)
		collect_notes(env);
	expected = vm_supervisors_collect(env, thorough);
	pthread_mutex_unlock(&mutex);
	return expected;
}

void vm_inventory_sync(const struct vm_env *env, bool thorough)
{
	const uint64_t deadline_ns = clock_boot_ns() + 3 * NS_PER_S;
	uint64_t generation = 0;

	while (collect(env, thorough) && clock_boot_ns() < deadline_ns) {
		vm_inventory_wake();
		generation = vm_table_wait(env->vms, generation, clock_boot_ns() + NS_PER_S / 20);
	}
	if (thorough)
		vm_datastores_put(&(struct vm_datastores *){ vm_datastores_survey(env, NULL) });
}

void vm_inventory_wake(void)
{
	(void)eventfd_write(new_sockets, 1);
}

static void *inventory_events(void *arg)
{
	static struct pollfd fds[VM_MAX_SOCKETS];
	const struct vm_env *env = arg;

	fds[0] = (struct pollfd){ .fd = new_sockets, .events = POLLIN };
	fds[1] = (struct pollfd){ .fd = env->vms->inotify, .events = POLLIN };
	for (;;) {
		int timeout_ms = IDLE_MS;
		eventfd_t count;
		size_t n = 2;

		n += vm_datastores_sockets(fds + n, ARRAY_LEN(fds) - n);
		pthread_mutex_lock(&mutex);
		n += vm_supervisors_sockets(fds + n, ARRAY_LEN(fds) - n, &timeout_ms);
		pthread_mutex_unlock(&mutex);
		if (poll(fds, n, timeout_ms) > 0)
			usleep(BATCH_US);
		(void)eventfd_read(new_sockets, &count);
		collect(env, false);
	}
	return NULL;
}

static void forget_removed(const struct vm_env *env)
{
	static struct vm_registry *before;
	VM_REGISTRY_AUTO struct vm_registry *now = vm_registry_get(env);

	if (!now || now == before)
		return;
	vm_uses_forget_removed(env, before, now);
	vm_registry_put(&before);
	before = vm_registry_hold(now);
}

/* Finds what no message has announced. */
static void *inventory_upkeep(void *arg)
{
	const struct vm_env *env = arg;

	for (unsigned round = 1;; round++) {
		const unsigned probes = vm_is_clustered(env) ? CLUSTER_PROBES : PROBES;

		pthread_mutex_lock(&mutex);
		collect_notes(env);
		vm_supervisors_collect_ends(env);
		if (round % SCAN_ROUNDS == 0)
			vm_supervisors_find(env, NULL, false);
		pthread_mutex_unlock(&mutex);
		forget_removed(env);
		vm_table_catch_up(env->vms, env);
		for (unsigned i = 0; i < probes && round % PROBE_ROUNDS == 0; i++)
			vm_watch_probe(env->vms, env);
		if (round % RENEWAL_ROUNDS == 0)
			vm_watch_renew_oldest(env->vms);
		sleep(UPKEEP_S);
	}
	return NULL;
}

static void watch_notes(const struct vm_env *env)
{
	const int inotify = inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
	char notes[PATH_MAX];

	env->vms->inotify = inotify;
	if (inotify < 0 || inotify_add_watch(inotify, vm_change_notes_dir(env, notes), IN_CREATE) < 0 ||
	    inotify_add_watch(inotify, env->state_dir, IN_MOVED_TO) < 0)
		log_warn("hostd", "cannot watch files, so lists are slow: %m; raise the limits in fs.inotify");
}

int vm_inventory_open(struct vm_env *env, struct err *err)
{
	int r = vm_table_create(VM_TABLE_SNAPSHOTS | VM_TABLE_USES, &env->vms, err);

	if (r)
		return r;
	fd_raise_limit(); /* each running VM needs one */
	new_sockets = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	if (new_sockets < 0)
		return err_sys(err, errno, "cannot start the inventory");
	env->pushed_health = vm_datastores_pushed;
	watch_notes(env);
	vm_supervisors_find(env, NULL, true);
	collect_notes(env);
	return 0;
}

int vm_inventory_start(struct vm_env *env, struct err *err)
{
	const int r = thread_start(inventory_events, env, err);

	return r ? r : thread_start(inventory_upkeep, env, err);
}
