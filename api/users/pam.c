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
			(*out)[i].resp = strdup(password);
	return *out ? PAM_SUCCESS : PAM_BUF_ERR;
}

/* Failed logins are throttled by the host daemon instead. */
static void skip_delay(int status, unsigned us, void *ctx)
{
	(void)status, (void)us, (void)ctx;
}

static bool is_member(const struct passwd *user, const char *name)
{
	char buffer[1 << 16];
	struct group entry, *group = NULL;
	gid_t groups[1024];
	int n = ARRAY_LEN(groups);

	if (getgrnam_r(name, &entry, buffer, sizeof(buffer), &group) || !group ||
	    getgrouplist(user->pw_name, user->pw_gid, groups, &n) < 0)
		return false;
	while (n--)
		if (groups[n] == group->gr_gid)
			return true;
	return false;
}

static bool authenticate(const struct users_system_query *query)
{
	const struct pam_conv conversation = { converse, (void *)query->password };
	const int flags = PAM_SILENT | PAM_DISALLOW_NULL_AUTHTOK;
	pam_handle_t *pam;
	int r = pam_start("lunette", query->user, &conversation, &pam);

	if (r)
		return false;
	r = pam_set_item(pam, PAM_RHOST, query->address);
	if (!r)
		r = pam_set_item(pam, PAM_FAIL_DELAY, skip_delay);
	if (!r)
		r = pam_authenticate(pam, flags);
	if (!r)
		r = pam_acct_mgmt(pam, flags);
	pam_end(pam, r);
	return r == PAM_SUCCESS;
}

static const char *role_of(const struct passwd *user)
{
	if (user->pw_uid == 0 || is_member(user, "lunette-admin"))
		return "admin";
	return is_member(user, "lunette-readonly") ? "read-only" : NULL;
}

static json_t *answer(const struct users_system_query *query)
{
	struct users_system_account account = { .user = query->user };
	struct passwd entry, *user = NULL;
	char buffer[4096];

	if (query->password && authenticate(query))
		(void)getpwnam_r(query->user, &entry, buffer, sizeof(buffer), &user);
	if (user)
		account.role = role_of(user);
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
