/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Asks the API's broker what a caller may do.  Without a broker, a caller may do nothing. */
#include "hostd/private.h"

static const struct batch_broker *broker;

void batch_set_broker(const struct batch_broker *given)
{
	broker = given;
}

static int refuse(struct err *err)
{
	return err_set(err, ERR_NOT_PERMITTED, "this program cannot check the rights of an account");
}

int batch_renew(struct hostd *h, json_t *caller, struct err *err)
{
	if (!caller)
		return 0;
	return broker ? broker->renew(h, caller, err) : refuse(err);
}

int batch_identify(struct hostd *h, const json_t *caller, json_t **identity, struct err *err)
{
	*identity = NULL;
	if (!caller)
		return 0;
	return broker ? broker->identify(h, caller, identity, err) : refuse(err);
}

bool batch_shows(const json_t *identity, const struct vm_registry *registry, const struct vm_registration *vm)
{
	return !identity || broker->shows(identity, registry, vm);
}

int batch_admit(struct hostd *h, const json_t *caller, const struct vm_actor *actor, const char *operation,
		json_t *args, struct err *err)
{
	json_auto_t *identity = NULL;
	const int r = batch_identify(h, caller, &identity, err);

	return r || !identity ? r : broker->admit(h, identity, actor, operation, args, err);
}
