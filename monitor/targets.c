/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The targets of notifications. */
#include <fnmatch.h>
#include <strings.h>

#include "monitor/notify.h"

#define MAX_TARGETS 32u
#define MAX_ADDRESS 2000u
#define MAX_INTERVAL_S 86400u
#define CLOCK_SKEW_S 60u
#define SENDMAIL "/usr/sbin/sendmail"
#define LOCAL_PART "[a-zA-Z0-9]*([a-zA-Z0-9._+=-])"
#define DOMAIN_NAME "+([a-zA-Z0-9.-])"

static const char *const format_names[] = {
	[MONITOR_JSON] = "json",   [MONITOR_SLACK] = "slack",
	[MONITOR_TEAMS] = "teams", [MONITOR_ALERTMANAGER] = "alertmanager",
	[MONITOR_PING] = "ping",   [MONITOR_MAIL] = "mail",
};

static bool is_webhook(const char *address)
{
	return strncasecmp(address, "http://", 7) == 0 || strncasecmp(address, "https://", 8) == 0;
}

enum monitor_format monitor_format_of(const struct monitor_target *target)
{
	if (!is_webhook(target->address ?: ""))
		return MONITOR_MAIL;
	for (enum monitor_format format = 0; format < MONITOR_MAIL; format++)
		if (str_equal(target->format, format_names[format]))
			return format;
	return MONITOR_JSON;
}

bool monitor_predates(uint64_t time, const struct monitor_target *target)
{
	const uint64_t created = target->created;

	return time < created && created <= (uint64_t)clock_wall_s() + CLOCK_SKEW_S;
}

char *monitor_find_sendmail(void)
{
	char *program = proc_which("sendmail");

	return program || access(SENDMAIL, X_OK) ? program : mem_strdup(SENDMAIL);
}

/* The path and the credentials of a webhook are secrets. */
static json_t *shown_address(const char *address)
{
	const char *host = is_webhook(address) ? strstr(address, "//") + 2 : NULL, *at;
	size_t n;

	if (!host)
		return json_string(address);
	n = strcspn(host, "/?#");
	at = memrchr(host, '@', n);
	return json_sprintf("%.*s%.*s%s", (int)(host - address), address, (int)(at ? host + n - at - 1 : (long)n),
			    at ? at + 1 : host, host[n] ? "/..." : "");
}

static bool matches(const char *text, const char *pattern)
{
	return text && strlen(text) <= MAX_ADDRESS && !strpbrk(text, " \t\r\n") &&
	       !fnmatch(pattern, text, FNM_EXTMATCH | FNM_CASEFOLD);
}

static const char *smtp_problem(const struct monitor_target *target)
{
	const bool plain = target->tls == CODEC_OFF;

	if (!matches(target->smtp,
		     "smtp?(s)://@(" DOMAIN_NAME "|[[]+([0-9a-f:])[]])?(:+([0-9]))?(/?(" DOMAIN_NAME "))"))
		return "the SMTP server must be smtp://HOST:PORT for STARTTLS, or smtps://HOST:PORT for TLS";
	if (!matches(target->address, LOCAL_PART "@" DOMAIN_NAME) || !matches(target->from, LOCAL_PART "@" DOMAIN_NAME))
		return "with an SMTP server, the target and the sender must be mail addresses with a domain";
	if (!target->user != !target->password)
		return "a login needs both a user and a password";
	if (plain && (target->user || target->ca || matches(target->smtp, "smtps:*")))
		return "a login, a CA certificate and smtps:// need TLS";
	return NULL;
}

static const char *problem_of(const struct monitor_target *target)
{
	const enum monitor_format format = monitor_format_of(target);
	const bool periodic = format == MONITOR_PING || format == MONITOR_ALERTMANAGER;
	const uint64_t interval = target->interval;

	if (!matches(target->address, format == MONITOR_MAIL ? LOCAL_PART "?(@" DOMAIN_NAME ")" : "*://[!/]*"))
		return "the target must be one mail address, such as ops@example.com, "
		       "or an http or https URL without spaces";
	if (format == MONITOR_MAIL && target->format)
		return "a format applies only to a URL";
	if (json_object_get(target->json, "interval") && (!periodic || !interval || interval > MAX_INTERVAL_S))
		return "an interval is from 1 to 86400 seconds, and applies only to pings and Alertmanager";
	if (periodic && target->reports)
		return "pings and Alertmanager take no reports; add another target for them";
	if (format == MONITOR_PING && str_equal(target->severity, "critical"))
		return "a target of pings gets no alarms, so it has no severity";
	if (target->ca && !strstr(target->ca, "-----BEGIN CERTIFICATE-----"))
		return "the CA certificate must be in PEM format";
	if (target->smtp)
		return smtp_problem(target);
	if (target->from || target->user || target->password || target->tls != CODEC_UNSET)
		return "a sender, a login and the TLS setting apply only to an SMTP server";
	if (target->ca && !matches(target->address, "https:*"))
		return "a CA certificate applies only to an SMTP server or an https URL";
	return NULL;
}

static void read_arguments(const json_t *args, struct monitor_target *target)
{
	codec_update(&monitor_target_codec, target, args);
	if (strncasecmp(target->address, "mailto:", 7) == 0)
		target->address += 7;
	target->severity = target->severity ?: "warning";
	target->created = clock_wall_s();
	if (target->smtp && !target->from)
		target->from = matches(target->user, "*@*") ? target->user : target->address;
}

/* Teams accepts any request, and then drops it, so a test would not show a wrong format. */
static void warn_if_undeliverable(struct vm_call *c, const struct monitor_target *target)
{
	static const char *const usual_urls[] = {
		[MONITOR_SLACK] = "https://hooks.slack.com/services/*",
		[MONITOR_TEAMS] = "https://*.@(logic.azure|powerplatform|webhook.office).com[:/]*",
		[MONITOR_ALERTMANAGER] = "*/api/v2/alerts",
	};
	const enum monitor_format format = monitor_format_of(target);
	MEM_AUTO char *sendmail = monitor_find_sendmail();

	if (format == MONITOR_MAIL && !target->smtp && !sendmail)
		vm_warn(c, "no mail will arrive: " MONITOR_NO_SENDMAIL);
	for (size_t i = 0; i < ARRAY_LEN(usual_urls); i++)
		if (i != format && usual_urls[i] && matches(target->address, usual_urls[i]))
			vm_warn(c, "this URL probably needs the format %s; if so, add the target again",
				format_names[i]);
}

static const struct codec_field target_fields[] = {
	CODEC_FIELD(struct monitor_target, name, 0),	 CODEC_FIELD(struct monitor_target, address, CODEC_SECRET),
	CODEC_FIELD(struct monitor_target, severity, 0), CODEC_FIELD(struct monitor_target, format, 0),
	CODEC_FIELD(struct monitor_target, smtp, 0),	 CODEC_FIELD(struct monitor_target, from, 0),
	CODEC_FIELD(struct monitor_target, user, 0),	 CODEC_FIELD(struct monitor_target, password, CODEC_SECRET),
	CODEC_FIELD(struct monitor_target, ca, 0),	 CODEC_FIELD(struct monitor_target, tls, 0),
	CODEC_FIELD(struct monitor_target, interval, 0), CODEC_FIELD(struct monitor_target, created, 0),
	CODEC_FIELD(struct monitor_target, reports, 0),
};
const struct codec monitor_target_codec = CODEC(struct monitor_target, target_fields);

const struct vm_section monitor_target_section = {
	.name = "alarm targets",
	.noun = "alarm target",
	.listing = "alarm target list",
	.codec = &monitor_target_codec,
	.outward = true,
	.max_entries = MAX_TARGETS,
};
VM_REGISTER_SECTION(monitor_target_section)

static int op_add(struct vm_call *c)
{
	CODEC_AUTO struct monitor_target target = { 0 };
	const struct vm_settings_change change = { .section = &monitor_target_section,
						   .name = js_string(c->args, "name"),
						   .record = &target };
	const int r = vm_settings_check_name(c, change.section, change.name);
	const char *problem;

	if (r)
		return r;
	read_arguments(c->args, &target);
	problem = problem_of(&target);
	if (problem)
		return err_set(c->err, ERR_INVALID, "%s", problem);
	warn_if_undeliverable(c, &target);
	return vm_settings_change(c, &change);
}

static int op_remove(struct vm_call *c)
{
	return vm_settings_remove(c, &monitor_target_section, js_string(c->args, "name"));
}

static int op_list(struct vm_call *c)
{
	VM_SETTINGS_AUTO struct vm_settings targets = vm_settings_read(c->env, &monitor_target_section);
	CODEC_AUTO struct monitor_target target = { 0 };
	json_t *list = js_arr(c->result, "targets");

	while (vm_settings_next(&targets, &target)) {
		const char *address = target.address ?: "";
		json_t *item = js_add(list);

		js_str(item, "name", target.name);
		js_str(item, "kind", is_webhook(address) ? "webhook" : "mail");
		js_str(item, "format", format_names[monitor_format_of(&target)]);
		json_object_set_new(item, "address", shown_address(address));
		json_object_set_new(item, "smtp", json_string(target.smtp));
		json_object_set_new(item, "severity", json_string(target.severity));
		js_bool(item, "reports", target.reports);
		js_u64(item, "waiting", monitor_count_waiting(&target));
	}
	return 0;
}

static int op_test_here(struct vm_call *c)
{
	CODEC_AUTO struct monitor_target target = { 0 };
	json_auto_t *notices = json_array();
	json_t *notice;
	int r = vm_settings_find(c, &monitor_target_section, js_string(c->args, "name"), &target);

	if (r)
		return r;
	notice = monitor_notice("test", "test", target.name, "this is a test of the notifications");
	js_str(notice, "severity", "warning");
	json_array_append_new(notices, notice);
	r = monitor.send(&target, notices, c->err);
	return r < 0 ? r : 0;
}

static int op_test(struct vm_call *c)
{
	json_t *host = json_incref(json_object_get(c->args, "host")) ?: cluster_first_host();

	json_object_set_new(c->result, "host", host);
	return peer_call(json_string_value(host), "peer.alarm-test",
			 json_pack("{s:s}", "name", js_string(c->args, "name")), NULL, NULL, c->err);
}

#define NAME { "name", VM_ARG_TEXT, VM_ARG_MAIN, "NAME", NULL }

static const struct vm_op operations[] = {
	{ .name = "alarm.target.add",
	  .summary = "send alarms to a mail address or a webhook",
	  .args = VM_ARGS(NAME, { "address", VM_ARG_TEXT, VM_ARG_MAIN | VM_ARG_SECRET, "ADDRESS|URL", NULL },
			  { "severity", VM_ARG_CHOICE, 0, "warning|critical",
			    "the lowest severity to send (default: warning)" },
			  { "reports", VM_ARG_FLAG, 0, NULL, "also send a report of each backup run" },
			  { "format", VM_ARG_CHOICE, 0, "json|slack|teams|alertmanager|ping",
			    "what a URL receives (default: json)" },
			  { "interval", VM_ARG_NUMBER, 0, "SECONDS",
			    "between pings, or repetitions to Alertmanager (default: 60)" },
			  { "smtp", VM_ARG_TEXT, VM_ARG_SECRET, "URL",
			    "smtp://HOST:PORT or smtps://HOST:PORT (default: use sendmail)" },
			  { "from", VM_ARG_TEXT, 0, "ADDRESS",
			    "the sender (default: the user if that is an address, or the recipient)" },
			  { "user", VM_ARG_TEXT, 0, "USER", "the login on the SMTP server" },
			  VM_ARG("password", VM_ARG_TEXT, VM_ARG_SECRET),
			  { "tls", VM_ARG_BOOLEAN, 0, "on|off", "whether smtp:// requires STARTTLS (default: on)" },
			  { "ca", VM_ARG_CONTENT, 0, "FILE", "the server's CA certificate (default: the system's)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_add },
	{ .name = "alarm.target.remove",
	  .summary = "stop sending alarms to a target",
	  .args = VM_ARGS(NAME),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_remove },
	{ .name = "alarm.target.list",
	  .summary = "list the targets of alarms",
	  .flags = VM_OP_API,
	  .output = "targets: NAME=name KIND=kind SEVERITY=severity WAITING=waiting ADDRESS=address",
	  .run = op_list },
	{ .name = "alarm.target.test",
	  .summary = "send a test notification",
	  .args = VM_ARGS(NAME, { "host", VM_ARG_TEXT, 0, "HOST",
				  "send it from this host (default: the one that sends alarms now)" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .output = "Sent from=host",
	  .run = op_test },
	{ .name = "peer.alarm-test",
	  .args = VM_ARGS(NAME),
	  .flags = VM_OP_CHANGES | VM_OP_UNRECORDED,
	  .run = op_test_here },
};
VM_REGISTER(operations)
