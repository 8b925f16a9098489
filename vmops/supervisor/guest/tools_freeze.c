/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Quiesces a guest through VMware Tools.
 *
 * The Tools thaw the guest by themselves when the host refuses one of their events.  So a freeze that nobody waits for
 * ends without a command.  It must not be aborted while it is being set up: the Tools would not undo it then.
 */
#include <stdio.h>

#include "common/deadline.h"
#include "common/log.h"
#include "vmops/supervisor/guest/private.h"

#define FREEZE_TIMEOUT_S 600u /* with the guest's scripts */
#define THAW_TIMEOUT_S 60u
#define VSS_DELAY_S 5u

enum phase { IDLE, FREEZING, FROZEN, THAWING, ABANDONED };

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static enum phase phase;
static char failure[VMTOOLS_MAX_TEXT + 1]; /* the first that the Tools have reported */
static bool has_manifest; /* the Tools send one at the end, and only if they have frozen a filesystem */
static bool thaw_script_failed;

static void set_phase(enum phase next)
{
	phase = next;
	pthread_cond_broadcast(&changed);
}

void sv_tools_freeze_reset(void)
{
	pthread_mutex_lock(&mutex);
	set_phase(IDLE);
	pthread_mutex_unlock(&mutex);
}

bool sv_tools_freeze_event(enum vmtools_request event, const char *text)
{
	bool accepted;

	pthread_mutex_lock(&mutex);
	accepted = event == VMTOOLS_FREEZE_READY ? phase == FREEZING : phase != IDLE;
	has_manifest |= event == VMTOOLS_FREEZE_MANIFEST;
	if (event == VMTOOLS_FREEZE_SCRIPT_ERROR && phase == THAWING)
		thaw_script_failed = true;
	else if ((event == VMTOOLS_FREEZE_ERROR || event == VMTOOLS_FREEZE_SCRIPT_ERROR) && !*failure)
		snprintf(failure, sizeof(failure), "%s", text && *text ? text : "no reason given");
	/* The Tools report this once, so another program has sent one of the two. */
	if (event == VMTOOLS_FREEZE_READY && phase == FROZEN)
		set_phase(IDLE);
	if (event == VMTOOLS_FREEZE_READY && accepted)
		set_phase(FROZEN);
	if (event == VMTOOLS_FREEZE_END)
		set_phase(IDLE);
	pthread_mutex_unlock(&mutex);
	return accepted;
}

static bool is_cancelled(const struct progress *progress)
{
	bool cancelled;

	pthread_mutex_unlock(&mutex);
	cancelled = !progress_report(progress, "freeze", 0, 0, "");
	pthread_mutex_lock(&mutex);
	return cancelled;
}

/* The caller holds the mutex.  @progress may be NULL. */
static void await_end_of(const struct supervisor *s, enum phase current, unsigned timeout_s,
			 const struct progress *progress)
{
	const uint64_t deadline_ns = clock_boot_ns() + timeout_s * NS_PER_S;
	const unsigned connection = sv_service_connection();

	while (!is_cancelled(progress) && phase == current && clock_boot_ns() < deadline_ns && connection &&
	       connection == sv_service_connection() && sv_service_silence_ns(s) < THAW_TIMEOUT_S * NS_PER_S)
		clock_cond_wait(&changed, &mutex, clock_boot_ns() + NS_PER_S);
}

/* Releases the mutex meanwhile, because the Tools send events before they answer. */
static int call(const char *command, struct err *err)
{
	int r;

	pthread_mutex_unlock(&mutex);
	r = sv_service_call(json_string(command), NULL, err);
	pthread_mutex_lock(&mutex);
	return r;
}

int sv_tools_freeze(struct supervisor *s, const struct progress *progress, struct err *err)
{
	int r;

	pthread_mutex_lock(&mutex);
	*failure = '\0';
	has_manifest = false;
	thaw_script_failed = false;
	set_phase(FREEZING);
	r = call("vmbackup.start 1", err);
	if (!r)
		await_end_of(s, FREEZING, FREEZE_TIMEOUT_S, progress);
	if (!r && *failure)
		r = err_set(err, ERR_CHILD, "VMware Tools cannot quiesce the guest: %s", failure);
	if (!r && phase != FROZEN)
		r = err_set(err, ERR_CHILD, "VMware Tools have not quiesced the guest; check its freeze scripts");
	if (r)
		set_phase(phase == FREEZING ? ABANDONED : IDLE);
	pthread_mutex_unlock(&mutex);
	return r;
}

static int end_freeze(const struct supervisor *s, bool *held, struct err *err)
{
	int r;

	set_phase(THAWING);
	r = call("vmbackup.snapshotDone", err);
	if (r && err->cause == ERR_CHILD) {
		set_phase(ABANDONED);
		return 0;
	}
	if (r) {
		set_phase(IDLE);
		return r;
	}
	await_end_of(s, THAWING, VSS_DELAY_S, NULL);
	/* Only Windows waits for this. */
	for (unsigned waited = 0; phase == THAWING && waited < THAW_TIMEOUT_S; waited += VSS_DELAY_S) {
		if (call("vmbackup.snapshotCompleted", err) && err->cause != ERR_CHILD)
			break;
		await_end_of(s, THAWING, VSS_DELAY_S, NULL);
	}
	if (*failure)
		log_warn("hv", "VMware Tools report an error after the snapshot: %s", failure);
	else if (!has_manifest)
		log_warn("hv",
			 "VMware Tools have not confirmed a freeze; check enableSyncDriver in the guest's tools.conf");
	*held = has_manifest && !*failure;
	return 0;
}

int sv_tools_thaw(struct supervisor *s, bool *held, struct err *err)
{
	bool alert;
	int r = 0;

	*held = false;
	pthread_mutex_lock(&mutex);
	if (phase == FROZEN)
		r = end_freeze(s, held, err);
	else if (phase == IDLE && call("vmbackup.snapshotDone", err) && err->cause != ERR_CHILD)
		r = -err->errnum;
	alert = thaw_script_failed;
	thaw_script_failed = false;
	pthread_mutex_unlock(&mutex);
	if (alert)
		sv_alert(s, VM_THAW_SCRIPT_ALERT);
	return r;
}
