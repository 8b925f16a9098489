/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Starts the jobs and schedules that are due.  The coordinator does that; a lock of each keeps a second run out. */
#include <pthread.h>

#include "backup/scheduled/scheduled.h"

#define INTERVAL_S 5u
#define REREAD_ROUNDS 4u /* while no job is due; another host may have left a run unfinished */
#define SETTLE_S 10u	 /* after a start, for the other hosts' reports */
#define MOUNT_WAIT_S 120u

/* The entries of one section. */
struct timetable {
	const struct vm_section *section;
	const char *document_name;
	bool (*is_due)(const json_t *entry, const json_t *document);
	int (*serve)(struct hostd *h, const json_t *entry, struct err *err);
	json_t *document; /* as it was last read */
	json_t *busy;	  /* the IDs, or else the names, of the entries that have a thread */
};

struct turn {
	struct timetable *table;
	json_t *entry;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct hostd *hostd;

/* Returns whether that changed anything. */
static bool set_busy(struct timetable *table, const json_t *entry, bool on)
{
	const char *key = js_string(entry, "uid") ?: js_string(entry, "name");
	bool changed;

	pthread_mutex_lock(&mutex);
	table->busy = table->busy ?: json_object();
	changed = js_flag(table->busy, key) != on;
	js_bool(table->busy, key, on);
	pthread_mutex_unlock(&mutex);
	return changed;
}

/* While the target does not respond, a run that is recorded as running may still be waiting for it. */
static bool is_in_progress(const struct backup_job *job, struct err *err)
{
	json_auto_t *document = NULL;
	struct backup_state state;
	const int r = backup_run_probe(hostd_env(hostd), job, err);

	if (r != -ETIMEDOUT)
		return r == -EBUSY;
	(void)cluster_document_read(CLUSTER_BACKUP_DOCUMENT, &document, NULL);
	state = backup_job_state(document, job);
	return str_equal(state.state, "running") && backup_run_need(job, &state) != BACKUP_NEW_RUN;
}

static int serve_job(struct hostd *h, const json_t *entry, struct err *err)
{
	const struct backup_job job = backup_job_view(entry);
	json_auto_t *args = json_pack("{s:s, s:b}", "name", job.name, "scheduled", true);

	if (is_in_progress(&job, err))
		return 0;
	return hostd_call(h, "schedule", "backup.run", args, NULL, NULL, err);
}

static bool job_is_due(const json_t *entry, const json_t *document)
{
	const struct backup_job job = backup_job_view(entry);
	const struct backup_state state = backup_job_state(document, &job);

	return backup_run_need(&job, &state) != BACKUP_NOTHING;
}

static int take_turn(void *ctx, struct err *err)
{
	const struct turn *turn = ctx;

	return turn->table->serve(hostd, turn->entry, err);
}

static void end_turn(void *ctx)
{
	struct turn *turn = ctx;

	set_busy(turn->table, turn->entry, false);
	json_decref(turn->entry);
	mem_free(turn);
}

static void start_turn(struct timetable *table, json_t *entry)
{
	struct turn *turn = mem_alloc(sizeof(*turn));

	if (!turn || !set_busy(table, entry, true)) {
		mem_free(turn);
		return;
	}
	*turn = (struct turn){ table, json_incref(entry) };
	(void)vm_job_start(hostd_env(hostd), take_turn, end_turn, turn, NULL, NULL);
}

static bool any_is_due(const struct timetable *table, json_t *entries)
{
	const char *name;
	json_t *entry;

	json_object_foreach(entries, name, entry)
		if (table->is_due(entry, table->document))
			return true;
	return false;
}

static void start_due(struct timetable *table, unsigned round)
{
	const struct vm_env *env = hostd_env(hostd);
	VM_SETTINGS_AUTO struct vm_settings all = vm_settings_read(env, table->section);
	const char *name;
	json_t *entry;

	if (table->document && round % REREAD_ROUNDS && !any_is_due(table, all.entries))
		return;
	json_decrefp(&table->document);
	if (!json_object_size(all.entries) || !env->cluster->leads() || vm_host_is_shutting_down(env) ||
	    backup_is_rehearsal(env) || cluster_document_read(table->document_name, &table->document, NULL))
		return;
	json_object_foreach(all.entries, name, entry)
		if (table->is_due(entry, table->document))
			start_turn(table, entry);
}

/* After a crash, a mount waits for the host's former lease. */
static void await_datastores(const struct vm_env *env)
{
	for (unsigned waited_s = 0; waited_s < MOUNT_WAIT_S; waited_s++) {
		VM_DATASTORES_AUTO struct vm_datastores *survey = vm_datastores_survey(env, NULL);

		if (vm_datastores_are_accessible(survey))
			return;
		sleep(1);
	}
}

static void *schedule(void *unused)
{
	static struct timetable tables[] = {
		{ &backup_job_section, CLUSTER_BACKUP_DOCUMENT, job_is_due, serve_job, NULL, NULL },
		{ &schedule_section, CLUSTER_SCHEDULE_DOCUMENT, schedule_is_due, schedule_serve, NULL, NULL },
	};

	sleep(SETTLE_S);
	await_datastores(hostd_env(hostd));
	for (unsigned round = 0;; round++, sleep(INTERVAL_S))
		for (size_t i = 0; i < ARRAY_LEN(tables); i++)
			start_due(&tables[i], round);
	return unused;
}

int backup_start(struct hostd *h, struct err *err)
{
	hostd = h;
	return thread_start(schedule, NULL, err);
}
