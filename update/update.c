/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The baseline, the scan of all hosts, and starting and following a remediation. */
#include "update/private.h"

#define SCAN_THREADS 8u

bool is_running(const json_t *document)
{
	return cluster_update_current_host(document) && !js_string(cluster_update_current_host(document), "error");
}

static int check_idle(const json_t *document, struct err *err)
{
	return is_running(document) ? err_set(err, ERR_BUSY,
					      "a remediation is running; see 'hv update status' and 'hv update cancel'")
				    : 0;
}

void store_scan(json_t *document, const char *section, const char *key, json_t *scan)
{
	json_object_set(json_object_get(document, section) ?: js_obj(document, section), key, scan);
}

/* ---- baseline ---- */

static json_t *baseline_of(json_t *document)
{
	json_t *baseline = json_object_get(document, "baseline") ?: js_obj(document, "baseline");

	js_u64(baseline, "timeout", js_number(baseline, "timeout") ?: STEP_TIMEOUT_S);
	js_u64(baseline, "health_timeout", js_number(baseline, "health_timeout") ?: HEALTH_TIMEOUT_S);
	return baseline;
}

static int edit_baseline(json_t *document, void *args, struct err *err)
{
	if (js_flag(args, "reset"))
		json_object_del(document, "baseline");
	json_object_update(baseline_of(document), args);
	json_object_del(baseline_of(document), "reset");
	json_object_del(document, "hosts");
	return check_idle(document, err);
}

static int op_baseline(struct vm_call *c)
{
	const char *bundle = js_string(c->args, "bundle");
	json_auto_t *document = NULL;
	int r = check_packages(json_object_get(c->args, "packages"), c->err);

	if (bundle && (*bundle != '/' || access(bundle, R_OK)))
		return err_set(c->err, ERR_NOT_FOUND, "cannot read the bundle %s; give its full path on a datastore",
			       bundle);
	if (!r && json_object_size(c->args))
		r = cluster_document_edit(DOCUMENT, edit_baseline, (json_t *)c->args, c->err);
	if (!r)
		r = cluster_document_read(DOCUMENT, &document, c->err);
	if (!r)
		json_object_update(c->result, baseline_of(document));
	return r;
}

/* ---- scan ---- */

struct scan {
	struct vm_call *c;
	json_t *document; /* as it was before the scan */
	json_t *hosts;
};

static int op_host_scan(struct vm_call *c)
{
	return scan_this_host(json_object_get(c->args, "baseline"), c->result, c->err);
}

static void scan_host(json_t *host, void *unused)
{
	json_t *args = json_pack("{s:O}", "baseline", json_object_get(host, "baseline")), *result = NULL;
	struct err err;

	(void)unused;
	if (peer_call(js_string(host, "name"), "update.host.scan", args, NULL, &result, &err))
		result = json_pack("{s:s, s:o}", "compliance", "unknown", "error", js_utf8(err.msg));
	json_object_update_new(host, result);
	json_object_del(host, "baseline");
}

static int save_scan(json_t *document, void *ctx, struct err *err)
{
	const struct scan *s = ctx;
	json_t *host;
	size_t i;

	if (!json_equal(baseline_of(document), baseline_of(s->document)))
		return err_set(err, ERR_STALE, "the baseline was changed during the scan; try again");
	if (!json_array_size(json_object_get(s->c->args, "hosts")))
		json_object_del(document, "hosts");
	json_array_foreach(s->hosts, i, host)
		store_scan(document, "hosts", js_string(host, "name"), host);
	return 0;
}

/* Scans the argument "hosts", or all. */
static int scan_hosts(struct scan *s)
{
	const json_t *wanted = json_object_get(s->c->args, "hosts");
	json_auto_t *status = NULL, *names = json_array();
	const int r = hostd_call(hostd_of(s->c), "update", "cluster.status", NULL, NULL, &status, s->c->err);
	json_t *host;
	size_t i;

	if (r)
		return r;
	json_array_foreach(json_object_get(status, "hosts"), i, host) {
		json_array_append(names, json_object_get(host, "name"));
		json_array_append(names, json_object_get(host, "uid"));
		if (!json_array_size(wanted) || string_index(wanted, js_string(host, "name")) >= 0 ||
		    string_index(wanted, js_string(host, "uid")) >= 0)
			json_array_append_new(s->hosts, json_pack("{s:s, s:O}", "name", js_string(host, "name"),
								  "baseline", baseline_of(s->document)));
	}
	json_array_foreach(wanted, i, host)
		if (string_index(names, json_string_value(host)) < 0)
			return err_set(s->c->err, ERR_NOT_FOUND, "there is no host \"%s\"; see 'hv cluster status'",
				       json_string_value(host) ?: "");
	(void)progress_report(s->c->progress, "scan", 0, json_array_size(s->hosts), "hosts");
	vm_for_each_parallel(s->hosts, SCAN_THREADS, scan_host, NULL);
	if (!progress_report(s->c->progress, "scan", json_array_size(s->hosts), json_array_size(s->hosts), "hosts"))
		return err_set(s->c->err, ERR_INTERRUPTED, "cancelled");
	return cluster_document_edit(DOCUMENT, save_scan, s, s->c->err);
}

static int op_scan(struct vm_call *c)
{
	json_auto_t *document = NULL;
	int r = cluster_document_read(DOCUMENT, &document, c->err);

	if (r)
		return r;
	return scan_hosts(&(struct scan){ c, document, js_arr(c->result, "hosts") });
}

/* ---- status ---- */

static int op_status(struct vm_call *c)
{
	static const char *const sections[] = { "hosts", "guests" };
	json_auto_t *document = NULL;
	const int r = cluster_document_read(DOCUMENT, &document, c->err);
	const char *key;
	json_t *entry;

	if (r)
		return r;
	js_str(c->result, "state",
	       is_running(document)		       ? "running"
	       : cluster_update_current_host(document) ? "failed"
						       : "idle");
	json_object_set(c->result, "baseline", baseline_of(document));
	json_array_extend(js_arr(c->result, "run"), json_object_get(document, "run"));
	for (size_t i = 0; i < ARRAY_LEN(sections); i++) {
		json_t *list = js_arr(c->result, sections[i]);

		json_object_foreach(json_object_get(document, sections[i]), key, entry)
			json_array_append(list, entry);
	}
	return 0;
}

/* ---- remediate ---- */

/* The host that failed comes first and this host last, so that the caller can follow most of the run. */
static json_t *plan_run(const json_t *hosts, json_t *failed)
{
	json_t *run = json_array(), *last = NULL, *host;
	size_t i;

	json_array_foreach(hosts, i, host) {
		const char *name = js_string(host, "name");

		if (js_is(failed, "name", name) && !js_is(failed, "phase", "waiting")) {
			if (js_number(host, "missing") || !js_is(failed, "phase", "health check"))
				js_str(failed, "phase", "enter maintenance");
			json_object_del(failed, "error");
			json_array_insert(run, 0, failed);
		} else if (js_number(host, "missing")) {
			json_t *entry = json_pack("{s:s, s:s}", "name", name, "phase", "waiting");

			if (is_local_host(name))
				last = entry;
			else
				json_array_append_new(run, entry);
		}
	}
	json_array_append_new(run, last);
	return run;
}

/* Hosts stop watching only under the document's lock, so none of them misses the new run. */
static int begin_run(json_t *document, void *ctx, struct err *err)
{
	const struct scan *s = ctx;
	int r = check_idle(document, err);
	json_t *host;
	size_t i;

	if (!r)
		r = op_host_watch(s->c);
	json_array_foreach(s->hosts, i, host)
		if (js_string(host, "error"))
			return err_set(err, ERR_REFUSED, "cannot scan %s, so no host was changed: %s",
				       js_string(host, "name"), js_string(host, "error"));
	baseline_of(document);
	json_object_set_new(document, "run", plan_run(s->hosts, cluster_update_current_host(document)));
	json_array_foreach(json_object_get(document, "run"), i, host) {
		js_u64(host, "attempt", clock_wall_us());
		if (!r)
			r = peer_call(js_string(host, "name"), "update.host.watch", NULL, NULL, NULL, err);
	}
	return r;
}

static int follow_run(struct vm_call *c)
{
	for (;; usleep(POLL_US)) {
		const int r = op_status(c);
		const json_t *host = cluster_update_current_host(c->result), *run = json_object_get(c->result, "run");
		const char *name = js_string(host, "name"), *phase = js_string(host, "phase");
		char what[PATH_MAX];
		size_t done = 0;

		if (r || !host || js_flag(c->args, "no_wait"))
			return r;
		if (js_string(host, "error"))
			return err_set(c->err, ERR_CHILD,
				       "remediation stopped at %s (%s): %.600s; "
				       "correct that and run 'hv update remediate' again",
				       name, phase, js_string(host, "error"));
		while (json_array_get(run, done) != host)
			done++;
		if (is_local_host(name) && js_is(host, "phase", "reboot")) {
			vm_warn(c, "this host reboots now and then completes its update; see 'hv update status'");
			return 0;
		}
		if (!progress_report(c->progress, path_format(what, "%s: %s", name, phase), done, json_array_size(run),
				     "hosts")) {
			vm_warn(c, "the remediation continues; see 'hv update status' and 'hv update cancel'");
			return 0;
		}
	}
}

static int op_remediate(struct vm_call *c)
{
	json_auto_t *document = NULL, *hosts = json_array();
	int r = cluster_document_read(DOCUMENT, &document, c->err);
	struct scan s = { c, document, hosts };

	if (!r)
		r = check_idle(document, c->err);
	if (!r)
		r = scan_hosts(&s);
	if (!r)
		r = cluster_document_edit(DOCUMENT, begin_run, &s, c->err);
	if (r)
		return r;
	return follow_run(c);
}

/* A run that is not going on may never have begun. */
static int follow_again(struct vm_call *c)
{
	const int r = op_status(c);

	if (r)
		return r;
	if (js_is(c->result, "state", "running"))
		return follow_run(c);
	return -EINTR;
}

static int cancel_waiting(json_t *document, void *unused, struct err *err)
{
	json_t *host;
	size_t i;

	(void)unused;
	if (!is_running(document))
		return err_set(err, ERR_NOT_FOUND, "no remediation is running");
	json_array_foreach(json_object_get(document, "run"), i, host)
		if (js_is(host, "phase", "waiting"))
			js_str(host, "phase", "cancelled");
	return 0;
}

static int op_cancel(struct vm_call *c)
{
	int r = cluster_document_edit(DOCUMENT, cancel_waiting, NULL, c->err);

	if (r)
		return r;
	return op_status(c);
}

#define HOSTS { "hosts", VM_ARG_NAMES, VM_ARG_OPERAND, "HOST...", NULL }
#define LONG_CHANGE (VM_OP_CHANGES | VM_OP_UNHURRIED)

static const struct vm_op operations[] = {
	{ .name = "update.baseline",
	  .summary = "show or change what hosts must have installed",
	  .args = VM_ARGS(
		  { "packages", VM_ARG_NAMES, VM_ARG_OPERAND, "PACKAGE...", NULL },
		  { "bundle", VM_ARG_PATH, 0, "FILE",
		    "update bundle for appliances, at a path that all of them can read" },
		  { "health_check", VM_ARG_TEXT, VM_ARG_LOCAL, "COMMAND",
		    "shell command that must succeed on each host after its reboot" },
		  { "health_timeout", VM_ARG_NUMBER, 0, "SECONDS", "time for a host to become healthy (default: 300)" },
		  { "timeout", VM_ARG_NUMBER, 0, "SECONDS", "time for each step (default: 3600)" },
		  { "reset", VM_ARG_FLAG, VM_ARG_LOCAL, NULL,
		    "start from the default baseline: all available upgrades" }),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_baseline },
	{ .name = "update.scan",
	  .summary = "compare hosts with the baseline",
	  .args = VM_ARGS(HOSTS),
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_scan },
	{ .name = "update.remediate",
	  .summary = "update and reboot hosts one at a time, or resume after a failure",
	  .args = VM_ARGS(HOSTS, { "no_wait", VM_ARG_FLAG, 0, NULL, "return once the remediation has started" }),
	  .flags = LONG_CHANGE | VM_OP_API,
	  .run = op_remediate,
	  .recover = follow_again },
	{ .name = "update.cancel",
	  .summary = "stop remediation after the current host",
	  .flags = VM_OP_CHANGES | VM_OP_API,
	  .run = op_cancel },
	{ .name = "update.status",
	  .summary = "show the progress of remediation and the last scans",
	  .flags = VM_OP_API,
	  .run = op_status },
	/* Hosts call these on each other. */
	{ .name = "update.host.scan",
	  .args = VM_ARGS(VM_ARG("baseline", VM_ARG_OBJECT, VM_ARG_REQUIRED)),
	  .flags = LONG_CHANGE,
	  .run = op_host_scan },
	{ .name = "update.host.watch", .flags = VM_OP_CHANGES, .run = op_host_watch },
};
VM_REGISTER(operations)

int update_start(struct hostd *h, struct err *err)
{
	return thread_start(remediation_thread, h, err);
}
