/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reads the counters of each disk, NIC and datastore, which the history has only as totals. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysinfo.h>

#include "hostd/private.h"

#define ANSWER_MS 800u

uint64_t counters_swap_in_use(void)
{
	struct sysinfo info = { 0 };

	(void)sysinfo(&info);
	return (uint64_t)(info.totalswap - info.freeswap) * info.mem_unit;
}

/* The time that the threads of QEMU have waited for a CPU. */
static void read_ready_time(pid_t pid, json_t *out)
{
	char path[PATH_MAX], text[128];
	json_auto_t *threads = list_directory(path_format(path, "/proc/%d/task", (int)pid));
	json_t *thread;
	size_t i;

	json_array_foreach(threads, i, thread) {
		unsigned long long ns;

		path_format(path, "/proc/%d/task/%s/schedstat", (int)pid, json_string_value(thread));
		if (sscanf(read_text(path, text, sizeof(text)), "%*u %llu", &ns) == 1)
			js_u64(out, "ready_ns", js_number(out, "ready_ns") + ns);
	}
}

/* The kernel walks the page tables for this. */
static void read_swapped(pid_t pid, json_t *out)
{
	char path[PATH_MAX], text[2048];
	const char *line;

	if (!counters_swap_in_use()) {
		js_u64(out, COUNTERS_GAUGE, 0);
		js_u64(out, "swap_wait_ns", 0); /* otherwise unknown */
		return;
	}
	read_text(path_format(path, "/proc/%d/smaps_rollup", (int)pid), text, sizeof(text));
	line = strstr(text, "\nSwap:");
	if (line)
		js_u64(out, COUNTERS_GAUGE, strtoull(line + strlen("\nSwap:"), NULL, 10) * 1024);
}

/* By interface, as a guest sees it: what its tap device receives is what it has sent. */
static json_t *read_taps(void)
{
	FILE *f = fopen("/proc/net/dev", "re");
	json_int_t rx_bytes, rx_packets, tx_bytes, tx_packets;
	json_t *taps = json_object();
	char line[512], name[32];

	if (!f)
		return taps;
	while (fgets(line, sizeof(line), f))
		if (sscanf(line, " %31[^:]: %lld %lld %*u %*u %*u %*u %*u %*u %lld %lld", name, &rx_bytes, &rx_packets,
			   &tx_bytes, &tx_packets) == 5)
			json_object_set_new(taps, name,
					    json_pack("{s:I, s:I, s:I, s:I}", "sent_bytes", rx_bytes, "sent_packets",
						      rx_packets, "received_bytes", tx_bytes, "received_packets",
						      tx_packets));
	fclose(f);
	return taps;
}

/* The supervisor lists the taps in the order of the NICs that are on a bridge.  QEMU does not count NAT traffic. */
static void add_nics(const struct vm_record *vm, const json_t *networks, const json_t *taps, json_t *devices)
{
	const json_t *names = json_object_get(vm->local.details, "taps");
	json_auto_t *nics = json_object();
	size_t i, bridged = 0;
	json_t *nic;

	json_array_foreach(json_object_get(vm->files.details, "nics"), i, nic) {
		const char *tap = json_string_value(json_array_get(names, bridged));

		if (!js_string(json_object_get(networks, js_string(nic, "network")), "bridge"))
			continue;
		json_object_set(nics, js_string(nic, "node"), json_object_get(taps, tap));
		bridged++;
	}
	if (bridged == json_array_size(names))
		json_object_update(devices, nics);
}

/* Adds the counters of the disks in use to @disks, by path, and those of the datastore to @host, by UUID. */
static void add_datastore(const json_t *answer, json_t *disks, json_t *host)
{
	const json_t *greeting = json_object_get(answer, "greeting"), *reply = json_object_get(answer, "reply");
	const char *mountpoint = js_string(greeting, "mountpoint");
	json_t *export, *sum, *value;
	char path[PATH_MAX];
	const char *name;
	size_t i;

	if (!mountpoint)
		return;
	sum = js_obj(host, js_string(greeting, "uuid"));
	json_array_foreach(json_object_get(reply, "exports"), i, export) {
		json_t *traffic = json_object_get(export, "traffic");

		path_format(path, "%s%s", js_flag(export, "elsewhere") ? "" : mountpoint,
			    js_string(export, "disk") ?: "");
		json_object_set(disks, path, traffic);
		json_object_foreach(traffic, name, value)
			js_u64(sum, name, js_number(sum, name) + js_number(traffic, name));
	}
}

json_t *counters_read(const struct vm_env *env)
{
	const struct ctl_survey survey = { .command = "exports", .timeout_ms = ANSWER_MS };
	json_auto_t *answers = ctl_survey_volumes(&survey, env->control_dirs);
	json_auto_t *networks = vm_host_networks(env);
	json_auto_t *disks = json_object(), *taps = read_taps();
	VM_RECORDS_AUTO struct vm_records list = vm_table_list_local(env->vms);
	json_t *all = json_object(), *host = js_obj(all, ""), *item;
	size_t i;

	json_array_foreach(answers, i, item)
		add_datastore(item, disks, host);
	for (i = 0; i < list.n; i++) {
		const struct vm_record *vm = &list.vm[i];
		json_t *devices, *whole;
		size_t k;

		if (!vm->local.pid)
			continue;
		devices = js_obj(all, vm->vmx);
		whole = js_obj(devices, "");
		read_ready_time(vm->local.pid, whole);
		read_swapped(vm->local.pid, whole);
		add_nics(vm, networks, taps, devices);
		json_array_foreach(json_object_get(vm->files.details, "drives"), k, item)
			json_object_set(devices, js_string(item, "node"),
					json_object_get(disks, js_string(item, "path")));
	}
	return all;
}
