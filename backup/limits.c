/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* How many VMs are backed up at once, by all jobs together.  A copy takes a slot of its target, then one of its host.
 */
#include <pthread.h>

#include "backup/runs.h"

#define ENTRY "all"
#define DEFAULT_PER_HOST 2u
#define DEFAULT_PER_TARGET 4u
#define MAX_LIMIT 32u
#define STALLED_MS 5000u
#define FIRST_PAUSE_US 5000u
#define MAX_PAUSE_US 500000u

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t released = PTHREAD_COND_INITIALIZER;
static struct backup_host_slot *slots; /* in the order of their arrival */

struct stored_limits {
	json_t *json;
	uint64_t per_host, per_target;
};

static const struct codec_field limit_fields[] = {
	CODEC_FIELD(struct stored_limits, per_host, 0),
	CODEC_FIELD(struct stored_limits, per_target, 0),
};
static const struct codec stored_limits_codec = CODEC(struct stored_limits, limit_fields);

static const struct vm_section limit_section = {
	.name = "backup limits",
	.noun = "backup limit",
	.listing = "backup limits show",
	.codec = &stored_limits_codec,
};
VM_REGISTER_SECTION(limit_section)

struct backup_limits backup_limits_read(const struct vm_env *env)
{
	CODEC_AUTO struct stored_limits stored = { 0 };

	vm_settings_get(env, &limit_section, ENTRY, &stored);
	return (struct backup_limits){ .per_host = (unsigned)stored.per_host ?: DEFAULT_PER_HOST,
				       .per_target = (unsigned)stored.per_target ?: DEFAULT_PER_TARGET };
}

/* A copy whose storage hangs puts no load on the host, and must not delay others. */
static bool is_next(const struct backup_host_slot *slot, unsigned limit)
{
	unsigned ahead = 0;

	for (const struct backup_host_slot *other = slots; other != slot; other = other->next)
		ahead += other->work->blocked_ms < STALLED_MS;
	return ahead < limit;
}

static bool await_turn(const struct backup_host_slot *slot, unsigned limit)
{
	struct timespec deadline;
	bool next;

	clock_gettime(CLOCK_MONOTONIC, &deadline);
	deadline.tv_sec++;
	pthread_mutex_lock(&mutex);
	if (!is_next(slot, limit))
		(void)pthread_cond_clockwait(&released, &mutex, CLOCK_MONOTONIC, &deadline);
	next = is_next(slot, limit);
	pthread_mutex_unlock(&mutex);
	return next;
}

/* The end of the list if @slot is not in it. */
static struct backup_host_slot **link_to(const struct backup_host_slot *slot)
{
	struct backup_host_slot **link = &slots;

	while (*link && *link != slot)
		link = &(*link)->next;
	return link;
}

int backup_host_slot_take(const struct vm_env *env, struct backup_host_slot *slot, const struct backup_work *work,
			  struct err *err)
{
	*slot = (struct backup_host_slot){ .work = work };
	pthread_mutex_lock(&mutex);
	*link_to(slot) = slot;
	pthread_mutex_unlock(&mutex);
	while (!await_turn(slot, backup_limits_read(env).per_host))
		if (!progress_report(work->progress, "wait for other backups on the host", 0, 0, ""))
			return err_set(err, ERR_INTERRUPTED, "cancelled");
	return 0;
}

void backup_host_slot_release(struct backup_host_slot *slot)
{
	pthread_mutex_lock(&mutex);
	*link_to(slot) = slot->next;
	pthread_cond_broadcast(&released);
	pthread_mutex_unlock(&mutex);
}

/* Other hosts hold these locks too, and nothing announces their release. */
static int take_any(struct vm_call *c, const char *target, uint64_t first, uint64_t last, struct hv_lock **lock)
{
	char path[PATH_MAX];

	for (uint64_t pause = FIRST_PAUSE_US;; pause = min_u64(2 * pause, MAX_PAUSE_US)) {
		for (uint64_t i = first; i <= last; i++) {
			const int r = hv_lock_take(path_format(path, "%s/.lunette-slot%u", target, (unsigned)i), lock,
						   c->err);

			if (r != -EBUSY)
				return r;
		}
		if (!progress_report(c->progress, "wait for other backups to the target", 0, 0, ""))
			return err_set(c->err, ERR_INTERRUPTED, "cancelled");
		usleep((useconds_t)pause);
	}
}

/* Number 0 is the head of the queue.  Without it, a large job would take each slot again at once. */
int backup_target_slot_take(struct vm_call *c, const char *target, uint64_t n, struct hv_lock **slot)
{
	LOCK_AUTO struct hv_lock *head = NULL;
	const int r = take_any(c, target, 0, 0, &head);

	return r ? r : take_any(c, target, 1, n, slot);
}

static int op_show(struct vm_call *c)
{
	const struct backup_limits limits = backup_limits_read(c->env);

	js_u64(c->result, "per_host", limits.per_host);
	js_u64(c->result, "per_target", limits.per_target);
	return 0;
}

static int edit_limits(struct vm_call *c, void *record, void *unused)
{
	(void)unused;
	codec_update(&stored_limits_codec, record, c->args);
	return 0;
}

static int op_set(struct vm_call *c)
{
	const struct vm_settings_change change = {
		.section = &limit_section, .name = ENTRY, .mode = VM_SETTINGS_ADD_OR_CHANGE, .edit = edit_limits
	};
	const char *name;
	json_t *value;

	if (!json_object_size(c->args))
		return err_set(c->err, ERR_INVALID, "no limit was given; give --per-host or --per-target");
	json_object_foreach((json_t *)c->args, name, value)
		if (json_integer_value(value) < 1 || json_integer_value(value) > MAX_LIMIT)
			return err_set(c->err, ERR_RANGE, "a limit of backups must be from 1 to %u", MAX_LIMIT);
	return vm_settings_change(c, &change);
}

static const struct vm_op operations[] = {
	{ .name = "backup.limits.show",
	  .summary = "show how many VMs are backed up at once",
	  .flags = VM_OP_API,
	  .output = "Per host=per_host Per target=per_target",
	  .run = op_show },
	{ .name = "backup.limits.set",
	  .summary = "set how many VMs are backed up at once, by all jobs together",
	  .args = VM_ARGS({ "per_host", VM_ARG_NUMBER, 0, "N", "on each host (default: 2)" },
			  { "per_target", VM_ARG_NUMBER, 0, "N", "to each target (default: 4)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_set },
};
VM_REGISTER(operations)
