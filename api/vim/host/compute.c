/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* All hosts together: the compute resource or cluster. */
#include "api/vim/host/cluster.h"

struct totals {
	uint64_t hosts, cpus, cores, mhz, bytes;
};

static struct totals add_up(struct vim_call *v, bool usable_only)
{
	json_t *hosts = vim_all_hosts(v), *h;
	struct totals t = { 0 };
	const char *id;

	json_object_foreach(hosts, id, h) {
		if (usable_only && (!js_is(h, "state", "online") || js_flag(h, "maintenance")))
			continue;
		t.hosts++;
		t.cpus += js_number(h, "cpus");
		t.mhz += js_number(h, "cpus") * js_number(h, "cpu_mhz");
		t.bytes += js_number(h, "memory_bytes");
		t.cores += js_number(vim_host_system(v, h), "cores") ?: js_number(h, "cpus");
	}
	return t;
}

static GETTER(get_compute_name)
{
	return vim_escape(js_string(vim_is_clustered(v) ? vim_cluster(v) : vim_find_host(v, ID_HOST), "name"));
}

static GETTER(get_compute_summary)
{
	const struct totals all = add_up(v, false), usable = add_up(v, true);

	return DATA(vim_is_clustered(v) ? "ClusterComputeResourceSummary" : "ComputeResourceSummary",
		    INT("totalCpu", all.mhz), LONG("totalMemory", all.bytes), SHORT("numCpuCores", all.cores),
		    SHORT("numCpuThreads", all.cpus), INT("effectiveCpu", usable.mhz),
		    LONG("effectiveMemory", usable.bytes / MIB), INT("numHosts", all.hosts),
		    INT("numEffectiveHosts", usable.hosts),
		    ENUM("overallStatus", "ManagedEntityStatus", all.hosts == usable.hosts ? "green" : "yellow"));
}

const struct property compute_properties[] = {
	{ "name", .get = get_compute_name },
	{ "parent", .ref = { "Folder", ID_HOST_FOLDER } },
	{ "resourcePool", .ref = { "ResourcePool", ID_POOL } },
	{ "host", .get = vim_get_hosts },
	{ "datastore", .get = vim_get_datastores },
	{ "network", .get = vim_get_networks },
	{ "summary", .get = get_compute_summary },
	{ "configuration", .get = vim_get_cluster_config },
	{ "configurationEx", .get = vim_get_compute_config },
	{ "environmentBrowser", .ref = { "EnvironmentBrowser", ID_BROWSER } },
	{ 0 },
};
