/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Calls PAM and NSS.  Runs only in lunette-login. */
#include <grp.h>
#include <pwd.h>
#include <security/pam_appl.h>
#include <stdlib.h>
#include <string.h>

#include "api/users/users.h"

static int converse(int n, const struct pam_message **messages, struct pam_response **out, void *password)
{
	*out = calloc((size_t)n, sizeof(**out));
	for (int i = 0; *out && i < n; i++)
		if (messages[i]->msg_style == PAM_PROMPT_ECHO_OFF)
			(*out)[i].resp = strdup(password ?: "");
	return *out ? PAM_SUCCESS : PAM_BUF_ERR;
}

/* Failed logins are throttled by the host daemon instead. */
static void skip_delay(int status, unsigned us, void *ctx)
{
	(void)status, (void)us, (void)ctx;
}

/* A directory's groups can have any size, and a user can be in thousands. */
static gid_t user_groups[NGROUPS_MAX];
static int n_user_groups;

static void read_groups(const struct passwd *user)
{
	n_user_groups = ARRAY_LEN(user_groups);
	if (getgrouplist(user->pw_name, user->pw_gid, user_groups, &n_user_groups) < 0)
		n_user_groups = 0;
}

static bool is_in_group(const char *name)
{
	const struct group *group = getgrnam(name);

	for (int i = 0; group && i < n_user_groups; i++)
		if (user_groups[i] == group->gr_gid)
			return true;
	return false;
}

/* A name without a domain also means the group of the user's own, which is name@domain or DOMAIN\name. */
static bool is_member(const struct passwd *user, const char *name)
{
	const char *at = strrchr(user->pw_name, '@'), *backslash = strchr(user->pw_name, '\\');
	char qualified[PATH_MAX];

	if (is_in_group(name))
		return true;
	if (strpbrk(name, "@\\"))
		return false;
	if (backslash)
		return is_in_group(
			path_format(qualified, "%.*s%s", (int)(backslash + 1 - user->pw_name), user->pw_name, name));
	return at && is_in_group(path_format(qualified, "%s%s", name, at));
}

/* Returns PAM's status.  A module can replace the user's @name.  Sets *@accepted if the password is right. */
static int authenticate(const struct users_system_query *query, char name[PATH_MAX], bool *accepted)
{
	const struct pam_conv conversation = { converse, (void *)query->password };
	const int flags = PAM_SILENT | PAM_DISALLOW_NULL_AUTHTOK;
	const void *user = NULL;
	pam_handle_t *pam;
	int r = pam_start("lunette", query->user, &conversation, &pam);

	if (r)
		return r;
	r = pam_set_item(pam, PAM_RHOST, query->address);
	if (!r)
		r = pam_set_item(pam, PAM_FAIL_DELAY, skip_delay);
	if (!r && query->password)
		r = pam_authenticate(pam, flags);
	*accepted = r == PAM_SUCCESS;
	if (!r)
		r = pam_acct_mgmt(pam, flags);
	if (!pam_get_item(pam, PAM_USER, &user) && user)
		path_format(name, "%s", (const char *)user);
	pam_end(pam, r);
	return r;
}

static const char *role_of(const struct passwd *user)
{
	if (user->pw_uid == 0 || is_member(user, "lunette-admin"))
		return "admin";
	return is_member(user, "lunette-readonly") ? "read-only" : "none";
}

/* @user NULL: those that exist. */
static json_t *find_groups(const struct users_system_query *query, const struct passwd *user)
{
	json_auto_t *found = json_array();
	json_t *item;
	size_t i;

	json_array_foreach(query->groups, i, item) {
		const char *name = json_string_value(item) ?: "";

		if (user ? is_member(user, name) : getgrnam(name) != NULL)
			json_array_append(found, item);
	}
	return json_array_size(found) ? json_incref(found) : NULL;
}

static const char *reason_of(int status, bool is_known, bool accepted)
{
	if (status == PAM_AUTHINFO_UNAVAIL)
		return "the directory does not answer";
	if (!is_known)
		return "the host knows no such user, or cannot reach its directory";
	if (status == PAM_NEW_AUTHTOK_REQD || status == PAM_AUTHTOK_EXPIRED)
		return "the password has expired";
	if (status == PAM_ACCT_EXPIRED)
		return "the account has expired";
	if (accepted)
		return "the password is right, but PAM denies the account; "
		       "with Active Directory, SSSD needs \"ad_gpo_map_network = +lunette\"";
	if (status == PAM_AUTH_ERR)
		return "the password is wrong, or the account is locked";
	return pam_strerror(NULL, status);
}

/* Of DOMAIN\name and name@domain. */
static char *without_domain(const char *name, char bare[PATH_MAX])
{
	const char *separator = strrchr(name, '\\'), *start = separator ? separator + 1 : name;

	return path_format(bare, "%.*s", (int)strcspn(start, "@"), start);
}

/* A directory that is offline may not resolve @name.  That must not turn a second factor off. */
static bool is_spelling_of(const char *name, const char *user)
{
	/* Root's login must not wait for a directory. */
	const struct passwd *found = strcmp(user, "root") == 0 ? NULL : getpwnam(name);
	char a[PATH_MAX], b[PATH_MAX];

	if (found)
		return strcmp(found->pw_name, user) == 0;
	return strcasecmp(without_domain(name, a), without_domain(user, b)) == 0;
}

static json_t *find_aliases(const struct users_system_query *query, const char *user)
{
	json_auto_t *aliases = json_array();
	json_t *item;
	size_t i;

	json_array_foreach(query->names, i, item) {
		const char *name = json_string_value(item);

		if (strcmp(name, user) != 0 && (strcmp(name, query->user) == 0 || is_spelling_of(name, user)))
			json_array_append(aliases, item);
	}
	return json_array_size(aliases) ? json_incref(aliases) : NULL;
}

static json_t *answer(const struct users_system_query *query)
{
	struct users_system_account account = { 0 };
	struct passwd entry, *user = NULL;
	char name[PATH_MAX], buffer[4096];
	json_auto_t *aliases = NULL, *groups = NULL;
	bool accepted = false;
	int status;

	path_format(name, "%s", query->user);
	status = query->password || query->verify ? authenticate(query, name, &accepted) : PAM_AUTH_ERR;
	account.unanswered = status == PAM_AUTHINFO_UNAVAIL;
	(void)getpwnam_r(name, &entry, buffer, sizeof(buffer), &user);
	account.user = user ? user->pw_name : query->user;
	if (user && status == PAM_SUCCESS) {
		/* Root's login must not wait for a directory. */
		if (user->pw_uid != 0)
			read_groups(user);
		account.role = role_of(user);
	} else if (query->password) {
		account.reason = reason_of(status, user != NULL, accepted);
	}
	if (!*query->user || (account.role && user->pw_uid != 0))
		groups = find_groups(query, user);
	account.groups = groups;
	if (account.role || (user && !query->password))
		aliases = find_aliases(query, account.user);
	account.aliases = aliases;
	return codec_encode(&users_system_account_codec, &account);
}

int api_answer_login(int in, int out, struct err *err)
{
	json_auto_t *request = json_loadfd(in, 0, NULL), *reply = NULL;
	struct users_system_query query;

	codec_view(&users_system_query_codec, request, &query);
	if (!query.user)
		return err_set(err, ERR_INVALID, "the query names no user");
	reply = answer(&query);
	return json_dumpfd(reply, out, JSON_COMPACT) ? err_sys(err, errno, "cannot write the answer") : 0;
}
