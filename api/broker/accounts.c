/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Checks passwords, against Lunette's own accounts and then PAM or a file of accounts, and throttles failed logins. */
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "api/broker/broker.h"
#include "common/clock.h"
#include "common/log.h"

#define THROTTLE_S 60u
#define QUEUE_S 30
#define FAILURES_PER_USER 5u
#define FAILURES_PER_ADDRESS 20u
#define UNANSWERED_PER_ADDRESS 200u /* an outage of the directory must not lock the other accounts out */
#define MAX_CREDENTIAL 256u

/* Never held while a password is checked: a PAM module can wait for the network. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t check_ended = PTHREAD_COND_INITIALIZER;
static json_t *accounts; /* by name: "role", "hash"; NULL: use PAM */
static json_t *failures; /* oldest first: "address", "user", "at", "unanswered" */
static json_t *checks;	 /* the same for those in progress, so that parallel guesses are counted */

static char *trim(char *text)
{
	text += strspn(text, " \t");
	for (size_t n = strlen(text); n && strchr(" \t\r\n", text[n - 1]);)
		text[--n] = '\0';
	return text;
}

/* Returns what is wrong with the line, or NULL. */
static const char *add_account(json_t *read, char *line)
{
	char *rest = line;
	const char *name = trim(strsep(&rest, ":")), *role = rest ? trim(strsep(&rest, ":")) : "";
	char *hash = rest ? trim(rest) : NULL;

	if (*name == '#' || (!*name && !*role && !hash))
		return NULL;
	if (json_object_get(read, name))
		return "the name is also on an earlier line; remove one";
	if (hash)
		hash[strcspn(hash, " \t")] = '\0';
	if (!*name || !hash || *hash != '$' || (strcmp(role, "admin") != 0 && strcmp(role, "read-only") != 0) ||
	    json_object_set_new(read, name, json_pack("{s:s, s:s}", "role", role, "hash", hash)))
		return "expected NAME:admin:HASH or NAME:read-only:HASH; create a hash with 'openssl passwd -6'";
	return NULL;
}

int accounts_init(const char *users_file, struct err *err)
{
	FILE *f = users_file ? fopen(users_file, "re") : NULL;
	json_auto_t *read = json_object();
	const char *problem = NULL;
	unsigned n = 0;
	char line[1024];

	failures = failures ?: json_array();
	checks = checks ?: json_array();
	if (!f)
		return users_file ? err_sys(err, errno, "cannot read %s", users_file) : 0;
	while (!problem && fgets(line, sizeof(line), f))
		problem = add_account(read, line + (!n++ && strncmp(line, "\xef\xbb\xbf", 3) == 0 ? 3 : 0));
	fclose(f);
	if (problem)
		return err_set(err, ERR_INVALID, "%s:%u: %s", users_file, n, problem);
	if (!json_object_size(read))
		return err_set(err, ERR_INVALID, "%s has no account; add a line NAME:admin:HASH", users_file);
	pthread_mutex_lock(&mutex);
	json_decref(accounts);
	accounts = json_incref(read);
	pthread_mutex_unlock(&mutex);
	return 0;
}

json_t *accounts_file_role(const char *user)
{
	json_t *role;

	pthread_mutex_lock(&mutex);
	role = json_string(js_string(json_object_get(accounts, user), "role"));
	pthread_mutex_unlock(&mutex);
	return role;
}

/* With @in_progress: could the limit be reached by the checks that have not ended? */
static bool is_throttled(const char *address, const char *user, bool in_progress)
{
	const json_t *const lists[] = { failures, in_progress ? checks : NULL };
	unsigned of_address = 0, of_user = 0, unanswered = 0;
	json_t *attempt;
	size_t i;

	while ((attempt = json_array_get(failures, 0)) &&
	       clock_boot_ns() - js_number(attempt, "at") > THROTTLE_S * NS_PER_S)
		json_array_remove(failures, 0);
	for (size_t k = 0; k < ARRAY_LEN(lists); k++) {
		json_array_foreach(lists[k], i, attempt) {
			if (!js_is(attempt, "address", address))
				continue;
			if (js_flag(attempt, "unanswered"))
				unanswered++;
			else
				of_address++;
			of_user += js_is(attempt, "user", user);
		}
	}
	return of_address >= FAILURES_PER_ADDRESS || of_user >= FAILURES_PER_USER ||
	       unanswered >= UNANSWERED_PER_ADDRESS;
}

/* Returns false if logins are throttled. */
static bool begin_check(json_t *attempt)
{
	const char *address = js_string(attempt, "address") ?: "", *user = js_string(attempt, "user") ?: "";
	const struct timespec deadline = { .tv_sec = time(NULL) + QUEUE_S };
	bool allowed;

	pthread_mutex_lock(&mutex);
	while (!(allowed = !is_throttled(address, user, true)) && !is_throttled(address, user, false) &&
	       !pthread_cond_timedwait(&check_ended, &mutex, &deadline))
		;
	allowed = allowed && !json_array_append(checks, attempt);
	pthread_mutex_unlock(&mutex);
	return allowed;
}

enum check_end { CHECK_UNCOUNTED, CHECK_FAILED, CHECK_UNANSWERED };

static void end_check(json_t *attempt, enum check_end end)
{
	pthread_mutex_lock(&mutex);
	for (size_t i = json_array_size(checks); i-- > 0;)
		if (json_array_get(checks, i) == attempt)
			json_array_remove(checks, i);
	if (end == CHECK_UNANSWERED)
		js_bool(attempt, "unanswered", true);
	if (end != CHECK_UNCOUNTED) {
		js_u64(attempt, "at", clock_boot_ns());
		json_array_append(failures, attempt);
	}
	pthread_cond_broadcast(&check_ended);
	pthread_mutex_unlock(&mutex);
}

/* The console asks for a code if the message mentions one. */
static int check_factor(struct channel *c, const char *code)
{
	json_auto_t *names = users_factors_of(hostd_env(c->h), c->identity);
	CODEC_AUTO struct users_factor factor = { 0 };

	if (!json_array_size(names))
		return 0;
	for (size_t i = 0; code && i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));

		if (vm_settings_get(hostd_env(c->h), &users_factor_section, name, &factor) &&
		    totp_accept(c->h, name, factor.secret, code)) {
			js_u64(c->identity, "totp", factor.stamp);
			return 0;
		}
	}
	json_decref(c->identity);
	c->identity = NULL;
	if (!code)
		return err_set(&c->err, ERR_ACCESS,
			       "this account needs a one-time code; programs need an API token or another account");
	return err_set(&c->err, ERR_ACCESS, "the one-time code is incorrect or was already used; enter the next one");
}

static json_t *identity_of(struct channel *c, const struct users_system_account *account)
{
	json_t *identity = json_incref(account->json);

	if (!account->role)
		return identity;
	js_str(identity, "own_role", account->role);
	if (users_apply_grants(hostd_env(c->h), identity))
		return identity;
	json_object_del(identity, "role");
	js_str(identity, "reason",
	       "the password is right, but the user has no role: no group is lunette-admin, lunette-readonly or in "
	       "'hv grant list'");
	return identity;
}

static json_t *check_with_pam(struct channel *c, const char *user, const char *password)
{
	json_auto_t *names = users_system_names(hostd_env(c->h)), *groups = users_granted_groups(hostd_env(c->h));
	const struct users_system_query query = {
		.user = user, .password = password, .address = c->address, .names = names, .groups = groups
	};
	CODEC_AUTO struct users_system_account account = { 0 };
	struct err err;

	if (!users_system_ask(&query, &account, &err))
		return identity_of(c, &account);
	log_warn("api", "cannot check a login: %s; check the host's PAM and NSS modules", err.msg);
	return json_pack("{s:b}", "unanswered", true);
}

/* Returns an identity, whose "user" is the canonical name.  For a refused login, it is NULL or has no "role". */
static json_t *check_password(struct channel *c, const char *user, const char *password)
{
	json_t *identity = users_log_in(hostd_env(c->h), user, password);
	json_auto_t *known = NULL;

	if (identity)
		return identity;
	pthread_mutex_lock(&mutex);
	known = json_incref(accounts);
	pthread_mutex_unlock(&mutex);
	if (!known)
		return check_with_pam(c, user, password);
	if (!users_check_password(known, user, password))
		return NULL;
	return json_pack("{s:s, s:s}", "user", user, "role", js_string(json_object_get(known, user), "role"));
}

/* All spellings of a name share the limit of their account @user.  Ends the check and returns false at that limit. */
static bool continue_check_as(json_t *attempt, const char *user)
{
	if (!user || js_is(attempt, "user", user))
		return true;
	end_check(attempt, CHECK_UNCOUNTED);
	js_str(attempt, "user", user);
	if (begin_check(attempt))
		return true;
	end_check(attempt, CHECK_FAILED);
	return false;
}

static int refuse_throttled(struct channel *c)
{
	err_set(&c->err, ERR_BUSY, "too many failed logins; try again in %u seconds", THROTTLE_S);
	c->err.errnum = EAGAIN;
	return -EAGAIN;
}

/* It counts against the account, because an earlier module may have rejected the password. */
static int refuse_unanswered(struct channel *c, json_t *attempt)
{
	audit(c, "login", attempt, "no answer from the login service");
	end_check(attempt, CHECK_UNANSWERED);
	return err_set(&c->err, ERR_PATH_LOST,
		       "cannot check the password: the directory or the host's login service does not answer; "
		       "try again later, or use a local account");
}

/* The client is not told why.  Lunette's own accounts are tried first, so PAM's reason does not apply to them. */
static int refuse_login(struct channel *c, json_t *attempt, const json_t *identity)
{
	const bool is_own =
		vm_settings_get(hostd_env(c->h), vm_section_named("users"), js_string(attempt, "user"), NULL);
	json_auto_t *name = json_string(js_string(attempt, "user"));
	char *quoted = json_dumps(name, JSON_ENCODE_ANY);

	js_str(attempt, "reason", js_string(is_own ? NULL : identity, "reason") ?: "the name or the password is wrong");
	log_warn("api", "refused the login of %s from %s: %s", quoted ?: "a user", c->address,
		 js_string(attempt, "reason"));
	free(quoted);
	return err_set(&c->err, ERR_ACCESS, "incorrect user name or password, or the account has no role");
}

int accounts_login(struct channel *c, const char *user, const char *password, const char *code)
{
	json_auto_t *attempt = json_pack("{s:s, s:s}", "address", c->address, "user", user), *identity = NULL;
	bool asks_for_code;
	int r;

	if (!*user || strlen(user) > MAX_CREDENTIAL || strlen(password) > MAX_CREDENTIAL)
		return err_set(&c->err, ERR_ACCESS, "give a user name and a password of at most %u bytes each",
			       MAX_CREDENTIAL);
	if (!begin_check(attempt))
		return refuse_throttled(c);
	identity = check_password(c, user, password);
	if (!continue_check_as(attempt, js_string(identity, "user")))
		return refuse_throttled(c);
	if (js_flag(identity, "unanswered"))
		return refuse_unanswered(c, attempt);
	users_distinguish(hostd_env(c->h), identity);
	c->identity = js_string(identity, "role") ? json_incref(identity) : NULL;
	asks_for_code = c->identity && !code;
	if (c->identity)
		r = check_factor(c, code);
	else
		r = refuse_login(c, attempt, identity);
	if (r)
		audit(c, "login", attempt, asks_for_code ? "needs a one-time code" : "denied");
	end_check(attempt, r && !asks_for_code ? CHECK_FAILED : CHECK_UNCOUNTED);
	return r;
}
