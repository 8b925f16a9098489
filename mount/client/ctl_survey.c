/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Asks many control sockets at once, so that a process that does not answer delays none of the others. */
#include <dirent.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/clock.h"
#include "common/mem.h"
#include "common/process.h"
#include "common/str.h"
#include "mount/mount.h"

#define STOP_CHECK_MS 50
#define SUSPECT_MS 300u

struct question {
	struct ctl_conn conn;
	json_t *answer;
};

/* The sockets at which the last routine survey found silence. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *suspects;

static bool is_suspect(const json_t *answer)
{
	bool known;

	pthread_mutex_lock(&mutex);
	known = json_equal(json_object_get(suspects, js_string(answer, "path")), json_object_get(answer, "pid"));
	pthread_mutex_unlock(&mutex);
	return known;
}

static void note_suspect(const json_t *answer, bool silent)
{
	pthread_mutex_lock(&mutex);
	if (silent)
		json_object_set_new(suspects = suspects ?: json_object(), js_string(answer, "path"),
				    json_copy(json_object_get(answer, "pid")));
	else
		json_object_del(suspects, js_string(answer, "path"));
	pthread_mutex_unlock(&mutex);
}

static bool is_hopeless(const struct ctl_survey *s, const json_t *answer, uint64_t waited_ms)
{
	if (waited_ms >= s->timeout_ms && s->routine)
		note_suspect(answer, true);
	return waited_ms >= s->timeout_ms || (s->routine && waited_ms >= SUSPECT_MS && is_suspect(answer)) ||
	       (!s->patient && waited_ms >= STOP_CHECK_MS && proc_is_stopped((pid_t)js_number(answer, "pid")));
}

/* Returns the answer to fill, or NULL if no process listens.  A full backlog leaves the connection closed. */
static json_t *ask(struct ctl_conn *conn, const char *path, const char *command)
{
	json_auto_t *request = json_pack("{s:s}", "execute", command);
	pid_t pid = 0;
	const int r = ctl_conn_connect(conn, path, &pid);

	if (r == -ENOENT)
		return NULL;
	if (!r && request && ctl_send(conn, request, -1)) {
		ctl_conn_fini(conn);
		return NULL;
	}
	return json_pack("{s:o, s:i, s:b}", "path", json_string_nocheck(path), "pid", (int)pid, "silent", true);
}

/* Returns 0 once the answer is complete, -EAGAIN before, or another error if the process has ended. */
static int receive(struct question *q, bool wants_reply)
{
	for (;;) {
		json_auto_t *message = NULL;
		FD_AUTO int fd = -1;
		const int r = ctl_recv(&q->conn, NULL, &message, &fd);

		if (r)
			return r;
		if (json_object_set(q->answer, "greeting", json_object_get(message, "lunette")) || !wants_reply) {
			json_object_set(q->answer, "reply", json_object_get(message, "return"));
			json_object_del(q->answer, "silent");
			return 0;
		}
	}
}

static void drop(json_t *answers, const json_t *answer)
{
	for (size_t i = json_array_size(answers); i-- > 0;)
		if (json_array_get(answers, i) == answer)
			json_array_remove(answers, i);
}

/* Returns false when there is nothing more to wait for. */
static bool collect(const struct ctl_survey *s, struct question *q, struct pollfd *fds, size_t n, json_t *answers,
		    uint64_t begun_ns)
{
	uint64_t waited_ms = (clock_boot_ns() - begun_ns) / 1000000;
	bool waiting = false;

	if (poll(fds, n, STOP_CHECK_MS) == 0)
		waited_ms += STOP_CHECK_MS;
	for (size_t i = 0; i < n; i++) {
		const int r = fds[i].revents ? receive(&q[i], s->command) : -EAGAIN;

		if (r != -EAGAIN)
			note_suspect(q[i].answer, false);
		if (r && r != -EAGAIN)
			drop(answers, q[i].answer);
		if (!r && s->is_enough && s->is_enough(s->ctx, q[i].answer))
			return false;
		if (r != -EAGAIN || (fds[i].fd >= 0 && is_hopeless(s, q[i].answer, waited_ms)))
			fds[i].fd = -1;
		waiting |= fds[i].fd >= 0;
	}
	return waiting;
}

json_t *ctl_survey(const struct ctl_survey *s, const json_t *paths)
{
	const uint64_t begun_ns = clock_boot_ns();
	MEM_AUTO struct question *q = mem_calloc(json_array_size(paths) + 1, sizeof(*q));
	MEM_AUTO struct pollfd *fds = mem_calloc(json_array_size(paths) + 1, sizeof(*fds));
	json_t *answers = json_array();
	size_t n = 0;

	for (size_t i = 0; q && fds && i < json_array_size(paths); i++) {
		q[n].answer = ask(&q[n].conn, json_string_value(json_array_get(paths, i)), s->command);
		fds[n] = (struct pollfd){ .fd = q[n].conn.sock, .events = POLLIN };
		n += !json_array_append_new(answers, q[n].answer);
	}
	while (n && collect(s, q, fds, n, answers, begun_ns))
		;
	while (n)
		ctl_conn_fini(&q[--n].conn);
	return answers;
}

json_t *ctl_volume_sockets(const char *const *control_dirs)
{
	json_t *paths = json_array();

	for (; *control_dirs; control_dirs++) {
		DIR *dir = opendir(*control_dirs);
		const struct dirent *entry;

		while (dir && (entry = readdir(dir)) != NULL) {
			MEM_AUTO char *path = str_fmt("%s/%s", *control_dirs, entry->d_name);

			if (path && str_ends_nocase(path, ".sock"))
				json_array_append_new(paths, json_string_nocheck(path));
		}
		if (dir)
			closedir(dir);
	}
	return paths;
}

json_t *ctl_survey_volumes(const struct ctl_survey *s, const char *const *control_dirs)
{
	json_auto_t *paths = ctl_volume_sockets(control_dirs);

	return ctl_survey(s, paths);
}

struct search {
	ctl_greeting_test *is_it;
	void *ctx;
	struct ctl_client **found;
};

static bool connect_if_wanted(void *ctx, const json_t *answer)
{
	const struct search *s = ctx;

	return s->is_it(s->ctx, json_object_get(answer, "greeting")) &&
	       !ctl_connect_path(js_string(answer, "path"), s->found, NULL);
}

int ctl_search_among(const json_t *sockets, bool patient, ctl_greeting_test *is_it, void *ctx, struct ctl_client **c)
{
	struct search search = { is_it, ctx, c };
	const struct ctl_survey survey = {
		.timeout_ms = CTL_GREETING_MS, .patient = patient, .is_enough = connect_if_wanted, .ctx = &search
	};

	*c = NULL;
	json_decref(ctl_survey(&survey, sockets));
	return *c ? 0 : -ENOENT;
}

int ctl_search_all(const char *const *control_dirs, bool patient, ctl_greeting_test *is_it, void *ctx,
		   struct ctl_client **c)
{
	json_auto_t *sockets = ctl_volume_sockets(control_dirs);

	return ctl_search_among(sockets, patient, is_it, ctx, c);
}
