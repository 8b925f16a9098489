/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* One-time codes as in RFC 6238, with the parameters that all authenticator apps support: SHA-1, 6 digits, 30 seconds.
 */
#include <liboath/oath.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "api/broker/broker.h"
#include "common/clock.h"

#define SECRET_BYTES 20u
#define DIGITS 6u
#define STEP_S 30u
#define WINDOW 1u /* steps before and after the present one */

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static json_t *used; /* by the factor's name: the last step */

static void __attribute__((constructor)) start_library(void)
{
	(void)oath_init();
}

int totp_create_secret(char secret[TOTP_SECRET_TEXT], struct err *err)
{
	char bytes[SECRET_BYTES], *text = NULL;

	if (getentropy(bytes, sizeof(bytes)) || oath_base32_encode(bytes, sizeof(bytes), &text, NULL))
		return err_set(err, ERR_SYSTEM, "cannot create a secret for one-time codes");
	snprintf(secret, TOTP_SECRET_TEXT, "%s", text);
	free(text);
	return 0;
}

/* Returns 0 if the code is wrong.  Apps show a space in its middle. */
static uint64_t find_step(const char *secret, const char *code)
{
	char digits[DIGITS + 2] = "", *key = NULL;
	uint64_t step = 0;
	size_t len = 0;

	for (size_t n = 0; *code && n <= DIGITS; code++)
		if (*code != ' ')
			digits[n++] = *code;
	if (strlen(digits) != DIGITS || !secret || oath_base32_decode(secret, strlen(secret), &key, &len))
		return 0;
	if (len != SECRET_BYTES ||
	    oath_totp_validate3(key, len, (time_t)clock_wall_s(), STEP_S, 0, WINDOW, NULL, &step, digits) < 0)
		step = 0;
	free(key);
	return step;
}

/* A step far ahead is from before the clock was set back. */
static bool claim_step(const char *name, uint64_t step)
{
	bool fresh;

	pthread_mutex_lock(&mutex);
	used = used ?: json_object();
	fresh = step > js_number(used, name) || step + 2 * WINDOW < js_number(used, name);
	if (fresh)
		js_u64(used, name, step);
	pthread_mutex_unlock(&mutex);
	return fresh;
}

static int op_claim(struct vm_call *c)
{
	js_bool(c->result, "used", !claim_step(js_string(c->args, "name"), js_number(c->args, "step")));
	return 0;
}

static const struct vm_op operations[] = {
	{ .name = "peer.claim-code",
	  .args = VM_ARGS(VM_ARG("name", VM_ARG_TEXT, VM_ARG_REQUIRED), VM_ARG("step", VM_ARG_NUMBER, VM_ARG_REQUIRED)),
	  .run = op_claim },
};
VM_REGISTER(operations)

/* This uses no datastore, so that an administrator can log in during an outage. */
bool totp_accept(struct hostd *h, const char *name, const char *secret, const char *code)
{
	const uint64_t step = find_step(secret, code);
	json_auto_t *calls = NULL;
	bool claimed = false;
	json_t *call;
	size_t i;

	if (!step)
		return false;
	calls = hostd_env(h)->cluster->ask_all("peer.claim-code",
					       json_pack("{s:s, s:I}", "name", name, "step", (json_int_t)step));
	json_array_foreach(calls, i, call) {
		if (js_flag(json_object_get(call, "result"), "used"))
			return false;
		claimed |= json_object_get(call, "result") != NULL;
	}
	return claimed;
}
