/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Finds the channel on which the guest's vmtoolsd polls, and sends it commands.  A desktop session polls on another
 * channel, and so can any user.  The first that has the service's name keeps its place until it closes or falls silent.
 */
#include <string.h>

#include "common/deadline.h"
#include "vmops/supervisor/guest/private.h"

#define SILENCE_NS (NS_PER_S * 3 * VMTOOLS_HEARTBEAT_S)
#define CALL_TIMEOUT_S 20u
#define SERVICE_NAME "ATR toolbox"

/* Taken after the supervisor's mutex. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static struct {
	int link;
	_Atomic bool running;
	_Atomic uint32_t channel;
	_Atomic uint64_t heard_ns;
	uint32_t stranger; /* the last channel that had another name */
	bool calling;
	uint32_t sequence;
	json_t *result;
} service;

void sv_service_attach(int link)
{
	service.link = link;
}

unsigned sv_service_connection(void)
{
	return service.channel;
}

static void set_channel(uint32_t channel, bool running)
{
	service.heard_ns = clock_boot_ns();
	service.channel = channel;
	service.running = running;
	pthread_cond_broadcast(&changed);
}

void sv_service_reset(bool expected)
{
	pthread_mutex_lock(&mutex);
	set_channel(0, expected);
	pthread_mutex_unlock(&mutex);
}

bool sv_service_is_running(void)
{
	return service.running;
}

uint64_t sv_service_silence_ns(const struct supervisor *s)
{
	const uint64_t since_ns = max_u64(service.heard_ns, s->resumed_ns);
	const uint64_t elapsed_ns = clock_boot_ns() - since_ns;

	return elapsed_ns > SILENCE_NS ? elapsed_ns - VMTOOLS_HEARTBEAT_S * NS_PER_S : 0;
}

static void take_from_service(const struct vmtools_frame *frame, json_t *result)
{
	service.heard_ns = clock_boot_ns();
	if (frame->type == VMTOOLS_CLOSED) {
		set_channel(0, false);
	} else if (result && service.calling && !service.result && frame->sequence == service.sequence) {
		service.result = json_deep_copy(result);
		pthread_cond_broadcast(&changed);
	}
}

static void take_from_candidate(const struct vmtools_frame *frame, const json_t *result)
{
	const struct vmtools_frame ask_name = { .type = VMTOOLS_COMMAND, .channel = frame->channel };

	if (frame->type == VMTOOLS_HEARTBEAT && frame->channel != service.stranger)
		(void)vmtools_send(service.link, ask_name, "reset", strlen("reset"), MSG_DONTWAIT);
	else if (js_is(result, "text", SERVICE_NAME))
		set_channel(frame->channel, true);
	else if (result && !frame->sequence)
		service.stranger = frame->channel;
}

void sv_service_take(const struct supervisor *s, const struct vmtools_frame *frame, json_t *result)
{
	pthread_mutex_lock(&mutex);
	if (frame->channel == service.channel)
		take_from_service(frame, result);
	else if (!service.channel || sv_service_silence_ns(s))
		take_from_candidate(frame, result);
	pthread_mutex_unlock(&mutex);
}

/* After a migration or a resume, the service takes a moment to connect again. */
static bool await_turn(uint64_t deadline_ns)
{
	while (service.running && clock_boot_ns() < deadline_ns) {
		if (service.channel && !service.calling)
			return true;
		clock_cond_wait(&changed, &mutex, deadline_ns);
	}
	return false;
}

static json_t *exchange(const json_t *command, uint64_t deadline_ns)
{
	const struct vmtools_frame frame = { VMTOOLS_COMMAND, service.channel, ++service.sequence };
	json_t *result;
	bool sent;

	service.calling = true;
	pthread_mutex_unlock(&mutex);
	sent = !vmtools_send(service.link, frame, json_string_value(command), json_string_length(command), 0);
	pthread_mutex_lock(&mutex);
	while (sent && !service.result && service.channel == frame.channel && clock_boot_ns() < deadline_ns)
		clock_cond_wait(&changed, &mutex, deadline_ns);
	result = service.result;
	/* An empty command withdraws one that the guest has not fetched. */
	if (!result && service.channel == frame.channel)
		(void)vmtools_send(service.link, frame, "", 0, MSG_DONTWAIT);
	service.result = NULL;
	service.calling = false;
	pthread_cond_broadcast(&changed);
	return result;
}

int sv_service_call(json_t *command, json_t **result, struct err *err)
{
	const uint64_t deadline_ns = clock_boot_ns() + CALL_TIMEOUT_S * NS_PER_S;
	json_auto_t *owned = command, *reply = NULL;
	const char *name = json_string_value(owned);

	if (!name)
		return err_set(err, ERR_NOMEM, "a command for VMware Tools");
	pthread_mutex_lock(&mutex);
	if (await_turn(deadline_ns))
		reply = exchange(owned, deadline_ns);
	pthread_mutex_unlock(&mutex);
	if (!reply && !service.running)
		return err_set(err, ERR_GONE, "VMware Tools have stopped; start their service in the guest");
	if (!reply)
		return err_set(err, ERR_UNKNOWN_OUTCOME,
			       "VMware Tools did not answer %s; check that the guest is responsive", name);
	if (!js_flag(reply, "ok"))
		return err_set(err, ERR_CHILD, "VMware Tools refused %s: %s", name,
			       js_string(reply, "text") ?: "no reason given");
	if (result)
		*result = json_incref(reply);
	return 0;
}
