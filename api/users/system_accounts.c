/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The accounts of the host's system.  PAM and NSS load foreign modules, so each query runs in its own lunette-login. */
#include <semaphore.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "api/users/users.h"
#include "config.h"

#define PROGRAM "lunette-login"
#define MAX_REPLY_BYTES (1u << 20)
#define MAX_QUERIES 16u /* so that a hung directory cannot occupy all connections of the API */
#define QUEUE_S 5

static sem_t slots;

static const struct codec_field query_fields[] = {
	CODEC_FIELD(struct users_system_query, user, 0),
	CODEC_FIELD(struct users_system_query, password, CODEC_SECRET),
	CODEC_FIELD(struct users_system_query, address, 0),
	CODEC_FIELD(struct users_system_query, names, 0),
	CODEC_FIELD(struct users_system_query, groups, 0),
	CODEC_FIELD(struct users_system_query, verify, 0),
};
const struct codec users_system_query_codec = CODEC(struct users_system_query, query_fields);

static const struct codec_field account_fields[] = {
	CODEC_FIELD(struct users_system_account, user, 0),    CODEC_FIELD(struct users_system_account, role, 0),
	CODEC_FIELD(struct users_system_account, reason, 0),  CODEC_FIELD(struct users_system_account, groups, 0),
	CODEC_FIELD(struct users_system_account, aliases, 0), CODEC_FIELD(struct users_system_account, unanswered, 0),
};
const struct codec users_system_account_codec = CODEC(struct users_system_account, account_fields);

static void __attribute__((constructor)) create_slots(void)
{
	sem_init(&slots, 0, MAX_QUERIES);
}

static int run_query(const struct users_system_query *query, struct users_system_account *account, struct err *err)
{
	MEM_AUTO char *program = proc_find_helper(PROGRAM, LUNETTE_LIBEXECDIR), *output = NULL;
	const char *const argv[] = { program ?: PROGRAM, NULL };
	json_auto_t *request = codec_encode(&users_system_query_codec, query), *reply = NULL;
	char *input = json_dumps(request, JSON_COMPACT);
	const struct proc_limits limits = { .input = input, .timeout_s = API_LOGIN_S, .max_output = MAX_REPLY_BYTES };
	const int r = proc_capture(argv, &limits, &output, err);

	free(input);
	if (r)
		return r;
	reply = json_loads(output, 0, NULL);
	if (!reply)
		return err_set(err, ERR_CHILD, PROGRAM " has ended without an answer");
	codec_decode(&users_system_account_codec, reply, account);
	return 0;
}

int users_system_ask(const struct users_system_query *query, struct users_system_account *account, struct err *err)
{
	struct timespec deadline;
	int r;

	if (str_equal(query->user, "root"))
		return run_query(query, account, err);
	clock_gettime(CLOCK_MONOTONIC, &deadline);
	deadline.tv_sec += QUEUE_S;
	if (TEMP_FAILURE_RETRY(sem_clockwait(&slots, CLOCK_MONOTONIC, &deadline)))
		return err_set(err, ERR_BUSY, "%u other logins are waiting for an answer", MAX_QUERIES);
	r = run_query(query, account, err);
	sem_post(&slots);
	return r;
}
