/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Metrics of the host, its VMs and its datastores, in the Prometheus text format. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "hostd/private.h"

#define EXPORT_INTERVAL_S 10

enum source { HOST, VM, VM_USAGE, DATASTORE };

static const struct metric {
	const char *name, *help;
	enum source source;
	const char *member;
	const char *equals; /* the value is 1 if the member is this string */
} metrics[] = {
	{ "host_cpus", "Online CPUs.", HOST, "cpus", NULL },
	{ "host_memory_bytes", "Installed memory.", HOST, "memory_bytes", NULL },
	{ "host_memory_available_bytes", "Available memory.", HOST, "memory_available_bytes", NULL },
	{ "host_vms_running", "VMs that have a supervisor.", HOST, "vms", NULL },
	{ "host_tasks_running", "Tasks in progress.", HOST, "tasks", NULL },
	{ "vm_paused", "1 if the VM is paused.", VM, "state", "paused" },
	{ "vm_cpus", "Virtual CPUs.", VM, "cpus", NULL },
	{ "vm_memory_bytes", "Configured memory.", VM, "memory_bytes", NULL },
	{ "vm_cpu_seconds_total", "CPU time of QEMU.", VM_USAGE, "cpu_ns", NULL },
	{ "vm_memory_resident_bytes", "Resident memory of QEMU.", VM_USAGE, "memory_bytes", NULL },
	{ "vm_disk_requests_total", "Requests to disks on datastores.", VM_USAGE, "disk_requests", NULL },
	{ "datastore_online", "1 if the datastore is mounted and its lease is valid.", DATASTORE, "state", "online" },
	{ "datastore_capacity_bytes", "Capacity.", DATASTORE, "capacity_bytes", NULL },
	{ "datastore_free_bytes", "Free space.", DATASTORE, "free_bytes", NULL },
};

static void print_label(FILE *out, const char *before, const char *value)
{
	fprintf(out, "%s=\"", before);
	for (; value && *value; value++)
		fprintf(out, strchr("\\\"\n", *value) ? "\\%c" : "%c", *value == '\n' ? 'n' : *value);
	fputc('"', out);
}

static void print_metric(FILE *out, const struct metric *m, const json_t *objects)
{
	json_t *o;
	size_t i;

	fprintf(out, "# HELP lunette_%s %s\n# TYPE lunette_%s %s\n", m->name, m->help, m->name,
		str_ends_nocase(m->name, "_total") ? "counter" : "gauge");
	json_array_foreach(objects, i, o) {
		const json_t *values = m->source == VM_USAGE ? json_object_get(o, "usage") : o;
		const uint64_t value = m->equals ? js_is(values, m->member, m->equals) : js_number(values, m->member);

		if (!json_object_get(values, m->member))
			continue;
		fprintf(out, "lunette_%s", m->name);
		print_label(out, "{name", js_string(o, "name"));
		if (m->source != HOST)
			print_label(out, ",path", js_string(o, "vmx") ?: js_string(o, "mountpoint"));
		fprintf(out, "} %.15g\n", (double)value / (str_ends_nocase(m->member, "_ns") ? 1e9 : 1));
	}
}

static int op_metrics(struct vm_call *c)
{
	json_auto_t *top = NULL, *datastores = NULL, *hosts = json_array();
	struct hostd *h = hostd_of(c);
	json_t *host, *vms;
	char *text = NULL;
	size_t len;
	FILE *out;
	int r = vm_run(c->env, "top", NULL, NULL, &top, c->err);

	if (!r)
		r = hostd_call(h, "metrics", "datastore.list", NULL, NULL, &datastores, c->err);
	if (r)
		return r;
	out = open_memstream(&text, &len);
	if (!out)
		return err_set(c->err, ERR_NOMEM, "metrics");
	host = json_object_get(top, "host");
	vms = json_object_get(top, "machines");
	json_array_append(hosts, host);
	js_u64(host, "vms", json_array_size(vms));
	js_u64(host, "tasks", task_log_running());
	for (const struct metric *m = metrics; m < metrics + ARRAY_LEN(metrics); m++)
		print_metric(out, m,
			     m->source == HOST	      ? hosts
			     : m->source == DATASTORE ? json_object_get(datastores, "datastores")
						      : vms);
	fclose(out);
	json_object_set_new(c->result, "text", js_utf8(text ?: ""));
	free(text);
	return 0;
}

void *export_metrics(void *arg)
{
	struct hostd *h = arg;
	char path[PATH_MAX];

	for (path_format(path, "%s/hostd.prom", h->env.control_dirs[0]); !h->stopping; sleep(EXPORT_INTERVAL_S)) {
		json_auto_t *result = NULL;
		const char *text = hostd_call(h, "metrics", "metrics", NULL, NULL, &result, NULL)
					   ? NULL
					   : js_string(result, "text");

		if (text)
			(void)hv_replace_file(path, text, strlen(text), 0644, path, NULL);
	}
	return NULL;
}

static const struct vm_op operations[] = {
	{ .name = "metrics",
	  .summary = "print metrics in the Prometheus text format",
	  .flags = VM_OP_API,
	  .run = op_metrics },
};
VM_REGISTER(operations)
