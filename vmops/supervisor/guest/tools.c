/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The back end for VMware Tools.  One thread reads the link to QEMU, and answers the guest's requests. */
#include <stdatomic.h>
#include <string.h>

#include "common/deadline.h"
#include "common/log.h"
#include "vmops/supervisor/guest/private.h"

#define KEY_CLOCK_AT_START "time.synchronize.tools.startup" /* also the name of the option in the Tools */
#define SEND_TIMEOUT_S 20
#define PUBLISH_INTERVAL_MS 1000

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t connected = PTHREAD_COND_INITIALIZER;
static json_t *info; /* under the mutex */
static int link_fd = -1;
static bool runs_power_on_script, runs_power_off_script, sets_clock_at_start;
static _Atomic bool has_booted;	  /* the power-on script is due */
static _Atomic bool is_shut_down; /* a request of the host is under way */
static struct err obstacle;	  /* why link_fd is not open */

/* ---- the operations ---- */

static json_t *describe(void)
{
	json_t *copy;

	pthread_mutex_lock(&mutex);
	copy = json_deep_copy(info);
	pthread_mutex_unlock(&mutex);
	return copy;
}

static int shut_down(bool reboot, struct err *err)
{
	is_shut_down = true;
	return sv_service_call(json_string(reboot ? "OS_Reboot" : "OS_Halt"), NULL, err);
}

/* The 0 forbids a step backward, which the Tools would take for any lead, however small. */
static int set_clock(struct err *err)
{
	return sv_service_call(json_string("Time_Synchronize 0"), NULL, err);
}

const struct sv_guest_backend sv_tools_backend = {
	.name = "tools",
	.is_running = sv_service_is_running,
	.silence_ns = sv_service_silence_ns,
	.describe = describe,
	.shut_down = shut_down,
	.set_clock = set_clock,
	.freeze = sv_tools_freeze,
	.thaw = sv_tools_thaw,
};

/* Tools that lack a plugin refuse its commands. */
static void greet(struct supervisor *s)
{
	(void)sv_service_call(json_string("Capabilities_Register"), NULL, NULL);
	(void)sv_service_call(json_sprintf("Set_Option toolScripts.beforePowerOff %d", runs_power_off_script), NULL,
			      NULL);
	(void)sv_service_call(json_sprintf("Set_Option " KEY_CLOCK_AT_START " %d", sets_clock_at_start), NULL, NULL);
	if (atomic_exchange(&has_booted, false) && runs_power_on_script && !sv_customize_is_pending())
		(void)sv_service_call(json_string("OS_PowerOn"), NULL, NULL);
	sv_customize_run(s);
}

static void *tools_greeter(void *s)
{
	for (unsigned greeted = 0;;) {
		pthread_mutex_lock(&mutex);
		while (greeted == sv_service_connection())
			pthread_cond_wait(&connected, &mutex);
		greeted = sv_service_connection();
		pthread_mutex_unlock(&mutex);
		if (greeted)
			greet(s);
	}
	return NULL;
}

/* ---- the guest's requests ---- */

static void update_info(const json_t *members)
{
	static const char *const known[] = {
		"host_name", "os", "filesystems", "addresses", "gateways", "tools_version"
	};

	pthread_mutex_lock(&mutex);
	for (size_t i = 0; i < ARRAY_LEN(known); i++)
		json_object_set(info, known[i], json_object_get(members, known[i]));
	pthread_mutex_unlock(&mutex);
}

static json_t *read_variable(const char *key)
{
	json_t *value = sv_guestinfo_get(key);
	json_auto_t *reported = NULL;

	if (value || strcasecmp(key, "guestinfo.ip") != 0)
		return value;
	reported = describe();
	return json_incref(json_object_get(json_array_get(json_object_get(reported, "addresses"), 0), "ip"));
}

/* Returns NULL, or the reason for a refusal. */
static const char *obey(struct supervisor *s, const json_t *request, json_t **value)
{
	const enum vmtools_request kind = (enum vmtools_request)js_number(request, "kind");
	const char *key = js_string(request, "key") ?: "";

	switch (kind) {
	case VMTOOLS_NOTICE:
		return NULL;
	case VMTOOLS_GET:
		*value = read_variable(key);
		return *value ? NULL : "No value found"; /* cloud-init looks for these words */
	case VMTOOLS_SET:
		return sv_guestinfo_set(key, js_string(request, "value") ?: "");
	case VMTOOLS_INFO:
		update_info(json_object_get(request, "info"));
		return NULL;
	case VMTOOLS_FREEZE_BUSY:
	case VMTOOLS_FREEZE_READY:
	case VMTOOLS_FREEZE_ERROR:
	case VMTOOLS_FREEZE_END:
	case VMTOOLS_FREEZE_SCRIPT_ERROR:
	case VMTOOLS_FREEZE_MANIFEST:
		return sv_tools_freeze_event(kind, js_string(request, "text")) ? NULL : "No snapshot is being taken";
	case VMTOOLS_SCRIPT_FAILED:
		if (atomic_exchange(&is_shut_down, false))
			sv_alert(s, "the guest keeps running, because its power-off script has failed; "
				    "repeat the command to go on regardless");
		return NULL;
	case VMTOOLS_DEPLOY_END:
		sv_customize_ended((unsigned)js_number(request, "code"));
		return NULL;
	case VMTOOLS_INVALID:
		return "Invalid arguments";
	case VMTOOLS_UNKNOWN:
		break;
	}
	return "Unknown command";
}

static void answer(struct supervisor *s, struct vmtools_frame frame, const json_t *request)
{
	json_auto_t *value = NULL;
	const char *refusal = obey(s, request, &value);
	MEM_AUTO char *reply = refusal ? str_fmt("0 %s", refusal) : str_fmt("1 %s", json_string_value(value) ?: "");
	const size_t len = reply ? strlen(reply) : 0;

	for (size_t at = 0; at < len; at += VMTOOLS_MAX_PAYLOAD) {
		const size_t n = min_u64(len - at, VMTOOLS_MAX_PAYLOAD);

		frame.type = at + n < len ? VMTOOLS_REPLY_PART : VMTOOLS_REPLY;
		if (vmtools_send(link_fd, frame, reply + at, n, 0))
			return;
	}
}

/* Returns whether the status may have changed. */
static bool take_packet(struct supervisor *s, const struct vmtools_packet *packet, size_t len)
{
	static bool has_greeter;
	const bool has_payload = packet->frame.type == VMTOOLS_REQUEST || packet->frame.type == VMTOOLS_RESULT;
	json_auto_t *parsed = has_payload ? sv_tools_parse(s, packet, len) : NULL;
	const unsigned connection = sv_service_connection();

	if (packet->frame.type == VMTOOLS_REQUEST) {
		answer(s, packet->frame, parsed);
		return js_number(parsed, "kind") == VMTOOLS_SET || js_number(parsed, "kind") == VMTOOLS_INFO;
	}
	sv_service_take(s, &packet->frame, parsed);
	if (connection == sv_service_connection())
		return false;
	if (!has_greeter)
		has_greeter = !thread_start(tools_greeter, s, NULL);
	pthread_mutex_lock(&mutex);
	pthread_cond_broadcast(&connected);
	pthread_mutex_unlock(&mutex);
	return true;
}

static void publish(struct supervisor *s)
{
	const struct sv_guest_backend *backend = sv_guest_backend();
	json_auto_t *reported = backend ? describe() : NULL;

	if (sv_guestinfo_generation())
		sv_publish(s, "guestinfo_generation", json_integer(sv_guestinfo_generation()));
	if (backend != &sv_agent_backend)
		sv_guest_publish(s, reported);
}

/* A guest can change the status only once in each interval. */
static void *tools_reader(void *s)
{
	static struct vmtools_packet packet;
	uint64_t published_ns = 0;
	bool has_news = false;

	for (;;) {
		ssize_t n;

		if (has_news && clock_boot_ns() - published_ns >= PUBLISH_INTERVAL_MS * 1000000ull) {
			publish(s);
			published_ns = clock_boot_ns();
			has_news = false;
		}
		if (!fd_wait(link_fd, has_news ? PUBLISH_INTERVAL_MS : -1))
			continue;
		n = recv(link_fd, &packet, sizeof(packet), 0);
		if (n < (ssize_t)sizeof(packet.frame))
			break;
		has_news |= take_packet(s, &packet, (size_t)n - sizeof(packet.frame));
	}
	sv_tools_reset();
	return NULL;
}

/* ---- the life of the VM ---- */

int sv_tools_open(struct supervisor *s, const struct dict *config, struct err *err)
{
	const struct timeval limit = { .tv_sec = SEND_TIMEOUT_S };

	info = json_object();
	has_booted = !s->managed.incoming;
	runs_power_on_script = dict_bool(dict_get(config, "toolScripts.afterPowerOn")) != 0;
	runs_power_off_script = dict_bool(dict_get(config, "toolScripts.beforePowerOff")) != 0;
	sets_clock_at_start = dict_bool(dict_get(config, KEY_CLOCK_AT_START)) != 0;
	sv_guestinfo_load(config, s->m);
	sv_customize_load(config);
	if (!s->m->tools || hv_vmport_check_kvm(s->run.accel, &obstacle) ||
	    hv_vmport_open(&s->managed.vmport, &link_fd, &obstacle))
		return 0;
	if (setsockopt(link_fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit)))
		return err_sys(err, errno, "cannot open the channel of VMware Tools");
	return 0;
}

int sv_tools_start(struct supervisor *s, struct err *err)
{
	if (link_fd >= 0 && hv_vmport_check_link(link_fd, &obstacle))
		fd_close(&link_fd);
	if (link_fd >= 0) {
		if (s->m->from_esxi && s->run.accel != HV_ACCEL_KVM && !s->managed.incoming)
			log_warn("hv",
				 "unchanged VMware Tools cannot reach the host from an emulated VM; see 'hv check'");
		sv_service_attach(link_fd);
		return thread_start(tools_reader, s, err);
	}
	if (!s->m->tools)
		return 0;
	if (js_is(s->incoming, "guest_service", sv_tools_backend.name))
		return err_set(err, ERR_REFUSED, "the guest would lose its VMware Tools: %s", obstacle.msg);
	sv_publish(s, "tools_problem", js_utf8(obstacle.msg));
	/* A site without guests from ESXi has no reason to set KVM's parameter. */
	if (s->m->from_esxi || s->m->hardware.vmware)
		log_warn("hv", "the VM runs without VMware Tools: %s", obstacle.msg);
	return 0;
}

void sv_tools_tend(const struct supervisor *s)
{
	static uint32_t sent;
	const struct vmtools_frame frame = { VMTOOLS_OPTIONS, .sequence = s->syncs_clock ? VMTOOLS_SYNCS_TIME : 0 };

	if (link_fd >= 0 && frame.sequence != sent && !vmtools_send(link_fd, frame, NULL, 0, MSG_DONTWAIT))
		sent = frame.sequence;
}

void sv_tools_reset(void)
{
	sv_service_reset(false);
	sv_tools_freeze_reset();
	has_booted = true;
	is_shut_down = false;
	pthread_mutex_lock(&mutex);
	json_object_clear(info);
	pthread_mutex_unlock(&mutex);
}

json_t *sv_tools_save(void)
{
	json_auto_t *written = sv_guestinfo_written();

	if (!sv_service_is_running() && !sv_customize_is_pending() && !json_object_size(written))
		return NULL;
	return json_pack("{s:b, s:b, s:b, s:o, s:O}", "running", sv_service_is_running(), "booted", (bool)has_booted,
			 "customizing", sv_customize_is_pending(), "info", describe(), "guestinfo", written);
}

void sv_tools_restore(struct supervisor *s, const json_t *saved)
{
	const char *key;
	json_t *value;

	json_object_foreach(json_object_get(saved, "guestinfo"), key, value)
		(void)sv_guestinfo_set(key, json_string_value(value) ?: "");
	update_info(json_object_get(saved, "info"));
	has_booted = js_flag(saved, "booted");
	if (!js_flag(saved, "customizing"))
		sv_customize_postpone();
	sv_service_reset(link_fd >= 0 && js_flag(saved, "running"));
	publish(s);
}
