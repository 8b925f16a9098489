/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The PerformanceManager, over the history of load.  Each counter is a total of its entity, with the instance "". */
#include "api/vim/vim.h"

#define REAL_TIME_S 20

enum scale { AS_IS, HUNDREDTHS, KIB_OF, MHZ_OF, PART_OF_MEMORY, UPTIME };

/* A counter's key is its place here plus 1, so new ones go at the end.  @entities: v for VMs, h for hosts, d for
 * datastores. */
static const struct counter {
	const char *group, *name, *rollup, *unit, *label, *entities, *series[2];
	enum scale scale;
} counters[] = {
	{ "cpu", "usage", "average", "percent", "CPU use, of all CPUs", "vh", { "cpu_percent" }, HUNDREDTHS },
	{ "cpu", "usagemhz", "average", "megaHertz", "CPU use", "vh", { "cpu_percent" }, MHZ_OF },
	{ "mem",
	  "usage",
	  "average",
	  "percent",
	  "Memory in use, of all memory",
	  "vh",
	  { "used_bytes" },
	  PART_OF_MEMORY },
	{ "mem", "consumed", "average", "kiloBytes", "Host memory in use", "vh", { "used_bytes" }, KIB_OF },
	{ "disk",
	  "usage",
	  "average",
	  "kiloBytesPerSecond",
	  "Disk throughput",
	  "vhd",
	  { "read_bytes", "written_bytes" },
	  KIB_OF },
	{ "disk", "read", "average", "kiloBytesPerSecond", "Disk read rate", "vhd", { "read_bytes" }, KIB_OF },
	{ "disk", "write", "average", "kiloBytesPerSecond", "Disk write rate", "vhd", { "written_bytes" }, KIB_OF },
	{ "disk", "commandsAveraged", "average", "number", "Disk requests per second", "vhd", { "iops" }, AS_IS },
	{ "disk", "totalLatency", "average", "millisecond", "Disk latency", "vhd", { "latency_ms" }, AS_IS },
	{ "disk", "used", "latest", "kiloBytes", "Space in use", "d", { "used_bytes" }, KIB_OF },
	{ "net",
	  "usage",
	  "average",
	  "kiloBytesPerSecond",
	  "Network throughput",
	  "vh",
	  { "received_bytes", "sent_bytes" },
	  KIB_OF },
	{ "net",
	  "received",
	  "average",
	  "kiloBytesPerSecond",
	  "Network receive rate",
	  "vh",
	  { "received_bytes" },
	  KIB_OF },
	{ "net",
	  "transmitted",
	  "average",
	  "kiloBytesPerSecond",
	  "Network transmit rate",
	  "vh",
	  { "sent_bytes" },
	  KIB_OF },
	{ "net",
	  "bytesRx",
	  "average",
	  "kiloBytesPerSecond",
	  "Network receive rate",
	  "vh",
	  { "received_bytes" },
	  KIB_OF },
	{ "net", "bytesTx", "average", "kiloBytesPerSecond", "Network transmit rate", "vh", { "sent_bytes" }, KIB_OF },
	{ "sys", "uptime", "latest", "second", "Time since the last start", "vh", { "time" }, UPTIME },
};

/* Not measured.  Exporters look these up by name, and fail if one is unknown; no entity has a value for them. */
static const char *const unmeasured[] = {
	"cpu.ready.summation",
	"cpu.costop.summation",
	"cpu.idle.summation",
	"cpu.used.summation",
	"cpu.swapwait.summation",
	"cpu.maxlimited.summation",
	"cpu.demand.average",
	"cpu.readiness.average",
	"mem.active.average",
	"mem.latency.average",
	"mem.swapin.average",
	"mem.swapinRate.average",
	"mem.swapout.average",
	"mem.swapoutRate.average",
	"mem.swapped.average",
	"mem.vmmemctl.average",
	"disk.maxTotalLatency.latest",
	"net.droppedRx.summation",
	"net.droppedTx.summation",
	"net.errorsRx.summation",
	"net.errorsTx.summation",
	"net.multicastRx.summation",
	"net.multicastTx.summation",
	"net.broadcastRx.summation",
	"net.broadcastTx.summation",
	"datastore.read.average",
	"datastore.write.average",
	"datastore.totalReadLatency.average",
	"datastore.totalWriteLatency.average",
};
#define FIRST_UNMEASURED 1000u

static const struct interval {
	const char *range, *name;
	unsigned step_s, length_s;
} intervals[] = { { "hour", NULL, REAL_TIME_S, 3600 },
		  { "day", "Past day", 300, 86400 },
		  { "week", "Past week", 1800, 604800 },
		  { "month", "Past month", 7200, 2592000 },
		  { "year", "Past year", 86400, 31536000 } };

static json_t *counter_info(size_t key, const struct counter *c)
{
	static const char *const units[][2] = { { "percent", "%" },	 { "megaHertz", "MHz" },
						{ "kiloBytes", "KB" },	 { "kiloBytesPerSecond", "KBps" },
						{ "millisecond", "ms" }, { "number", "num" },
						{ "second", "s" } };
	size_t i = 0;

	while (strcmp(units[i][0], c->unit) != 0)
		i++;
	return DATA("PerfCounterInfo", INT("key", key), VAL("nameInfo", vim_description(c->name, c->label)),
		    VAL("groupInfo", vim_description(c->group, c->group)),
		    VAL("unitInfo", vim_description(c->unit, units[i][1])),
		    ENUM("rollupType", "PerfSummaryType", c->rollup),
		    ENUM("statsType", "PerfStatsType",
			 c->series[0] && !vim_has_word("used_bytes time", c->series[0]) ? "rate" : "absolute"),
		    INT("level perDeviceLevel", 1));
}

static GETTER(get_counters)
{
	json_t *list = vim_array("PerfCounterInfo");
	char group[32], name[32], rollup[32];

	for (size_t i = 0; i < ARRAY_LEN(counters); i++)
		vim_add(list, counter_info(i + 1, &counters[i]));
	for (size_t i = 0;
	     i < ARRAY_LEN(unmeasured) && sscanf(unmeasured[i], "%31[^.].%31[^.].%31s", group, name, rollup) == 3; i++)
		vim_add(list, counter_info(FIRST_UNMEASURED + i, &(struct counter){ group, name, rollup, "number",
										    .label = "Not measured" }));
	return list;
}

static GETTER(get_intervals)
{
	json_t *list = vim_array("PerfInterval");

	for (size_t i = 1; i < ARRAY_LEN(intervals); i++)
		vim_add(list, DATA("PerfInterval", INT("key", i), INT("samplingPeriod", intervals[i].step_s),
				   STR("name", intervals[i].name), INT("length", intervals[i].length_s),
				   INT("level", 1), BOOL("enabled", true)));
	return list;
}

const struct property performance_properties[] = { { "perfCounter", .get = get_counters },
						   { "historicalInterval", .get = get_intervals },
						   { .names = "description" },
						   { 0 } };

int vim_do_query_counters(struct vim_call *v)
{
	json_t *all = vim_keep(v, get_counters(v, NULL)), *c;
	char key[PATH_MAX];

	v->result = vim_array("PerfCounterInfo");
	EACH(c, items(all))
		if (vim_arg(v->args, "level") ||
		    vim_arg_has(v->args, "counterId", path_format(key, "%u", (unsigned)js_number(c, "key"))))
			vim_add(v->result, json_incref(c));
	return 0;
}

static char letter_of(const struct object *o)
{
	return vim_type_is(o->type->name, "VirtualMachine") ? 'v'
	       : vim_type_is(o->type->name, "HostSystem")   ? 'h'
	       : vim_type_is(o->type->name, "Datastore")    ? 'd'
							    : '-';
}

int vim_do_provider_summary(struct vim_call *v)
{
	struct object o;
	const int r = vim_object_need(v, vim_arg(v->args, "entity"), "ManagedEntity", &o);

	if (!r)
		v->result = DATA("PerfProviderSummary", REF("entity", o.type->name, o.id),
				 BOOL("currentSupported summarySupported", letter_of(&o) != '-'),
				 INT("refreshRate", letter_of(&o) != '-' ? REAL_TIME_S : -1));
	return r;
}

static json_t *metric_id(size_t i)
{
	return DATA("PerfMetricId", INT("counterId", i + 1), STR("instance", ""));
}

int vim_do_available_metrics(struct vim_call *v)
{
	struct object o;
	const int r = vim_object_need(v, vim_arg(v->args, "entity"), "ManagedEntity", &o);

	v->result = vim_array("PerfMetricId");
	if (r || (letter_of(&o) == 'v' && strcmp(vim_power_state(o.data), "poweredOn") != 0 &&
		  vim_arg_number(v->args, "intervalId", REAL_TIME_S) <= REAL_TIME_S))
		return r;
	for (size_t i = 0; i < ARRAY_LEN(counters); i++)
		if (strchr(counters[i].entities, letter_of(&o)))
			vim_add(v->result, metric_id(i));
	return 0;
}

static int64_t uptime_at(struct vim_call *v, const struct object *o, uint64_t time)
{
	const uint64_t started = letter_of(o) == 'h' ? js_number(vim_host_system(v, o->data), "boot_time")
						     : js_number(o->data, "started");

	return started && started <= time ? (int64_t)(time - started) : -1;
}

/* -1 stands for an unknown value. */
static int64_t value_of(struct vim_call *v, const struct object *o, const struct counter *c, const json_t *sample)
{
	const double x = json_number_value(json_object_get(sample, c->series[0])) +
			 json_number_value(json_object_get(sample, c->series[1]));
	const bool ask_host = c->scale == MHZ_OF && !js_number(o->data, "cpu_mhz");
	const uint64_t mhz = js_number(ask_host ? vim_query(v, "host.status", NULL) : o->data, "cpu_mhz");
	const double factors[] = { [AS_IS] = 1,
				   [HUNDREDTHS] = 100,
				   [KIB_OF] = 1.0 / 1024,
				   [MHZ_OF] = (double)(js_number(o->data, "cpus") * mhz) / 100,
				   [PART_OF_MEMORY] = 1e4 / (double)(js_number(o->data, "memory_bytes") ?: 1) };
	const int64_t value = (int64_t)(x * factors[c->scale] + 0.5);

	return !json_object_get(sample, c->series[0])	     ? -1
	       : c->scale == PART_OF_MEMORY && value > 10000 ? 10000
							     : value;
}

/* Without a period, a query of the real-time interval returns the newest maxSample samples. */
static json_t *read_samples(struct vim_call *v, const json_t *spec, const struct object *o,
			    const struct interval *interval)
{
	const char letter = letter_of(o), *name = js_string(o->data, "name");
	const int64_t limit = interval == intervals ? vim_arg_number(spec, "maxSample", 0) : 0;
	json_t *args = DATA(NULL, STR("range", interval->range), STR("datastore", letter == 'd' ? name : NULL),
			    STR("host", letter == 'h' && !js_flag(o->data, "local") ? name : NULL));
	json_t *list = vim_keep(v, json_array()),
	       *history = vim_query(v, "history", letter == 'v' ? vim_vm_args(o->data, args) : args), *sample;

	EACH(sample, json_object_get(history, "samples"))
		if ((int64_t)js_number(sample, "time") > vim_arg_time(spec, "startTime", 0) &&
		    (int64_t)js_number(sample, "time") <= vim_arg_time(spec, "endTime", INT64_MAX))
			json_array_append(list, sample);
	while (limit > 0 && (int64_t)json_array_size(list) > limit)
		json_array_remove(list, 0);
	return list;
}

static bool is_wanted(const json_t *spec, size_t i)
{
	json_t *id;

	EACH(id, vim_arg_list(spec, "metricId"))
		if (vim_arg_number(id, "counterId", 0) == (int64_t)i + 1 &&
		    strchr("*", *(vim_arg_text(id, "instance") ?: "")))
			return true;
	return !vim_arg(spec, "metricId");
}

/* Joins the texts of @list, which it steals. */
static json_t *as_csv(json_t *list)
{
	json_t *text = json_string(""), *item;

	EACH(item, items(list)) {
		json_auto_t *before = text;

		text = vim_arg(item, "timestamp")
			       ? json_sprintf("%s%s%u,%s", text_of(before), item_index ? "," : "",
					      (unsigned)js_number(item, "interval"), vim_arg_text(item, "timestamp"))
			       : json_sprintf("%s%s%s", text_of(before), item_index ? "," : "", text_of(item));
	}
	json_decref(list);
	return text;
}

static json_t *entity_metric(struct vim_call *v, const json_t *spec, const struct object *o, const json_t *samples,
			     unsigned step_s)
{
	const bool csv = vim_arg_is(spec, "format", "csv");
	json_t *info = vim_array("PerfSampleInfo"), *series = vim_array("PerfMetricSeries"), *sample;

	EACH(sample, samples)
		vim_add(info,
			DATA("PerfSampleInfo", TIME("timestamp", js_number(sample, "time")), INT("interval", step_s)));
	for (size_t i = 0; i < ARRAY_LEN(counters); i++) {
		json_t *values =
			strchr(counters[i].entities, letter_of(o)) && is_wanted(spec, i) ? vim_array("long") : NULL;

		EACH(sample, values ? samples : NULL)
			vim_add(values, vim_number("xsd:long", counters[i].scale == UPTIME
								       ? uptime_at(v, o, js_number(sample, "time"))
								       : value_of(v, o, &counters[i], sample)));
		if (values)
			vim_add(series,
				DATA(csv ? "PerfMetricSeriesCSV" : "PerfMetricIntSeries", VAL("id", metric_id(i)),
				     VAL(PLAIN "value", csv ? as_csv(values) : values)));
	}
	return DATA(csv ? "PerfEntityMetricCSV" : "PerfEntityMetric", REF("entity", o->type->name, o->id),
		    VAL(csv ? "sampleInfoCSV" : "sampleInfo", csv ? as_csv(info) : info), VAL(PLAIN "value", series));
}

int vim_do_query_performance(struct vim_call *v)
{
	struct object o;
	json_t *spec, *samples;

	v->result = vim_array("PerfEntityMetricBase");
	EACH(spec, vim_arg_list(v->args, "querySpec")) {
		const struct interval *interval = intervals;
		const int r = vim_object_need(v, vim_arg(spec, "entity"), "ManagedEntity", &o);

		if (r)
			return r;
		while (interval->step_s != (vim_arg_number(spec, "intervalId", 0) ?: REAL_TIME_S))
			if (++interval == intervals + ARRAY_LEN(intervals))
				return vim_invalid(v, "querySpec.intervalId");
		if (letter_of(&o) != '-' && json_array_size(samples = read_samples(v, spec, &o, interval)))
			vim_add(v->result, entity_metric(v, spec, &o, samples, interval->step_s));
	}
	return 0;
}
