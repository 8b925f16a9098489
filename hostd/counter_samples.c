/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The operation "counters.list": the last samples of counters.c.  They are taken only while a client asks for them. */
#include <string.h>
#include <unistd.h>

#include "common/clock.h"
#include "hostd/private.h"

#define STEP_S 20u /* as in the history */
#define LEAD_S 1u  /* a sample is ready before the history has that step */
#define KEPT_SAMPLES 15u
#define IDLE_S 7200u

struct reading {
	uint64_t time, at_ns;
	json_t *objects;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct reading readings[KEPT_SAMPLES + 1]; /* oldest first */
static uint64_t asked_ns;
static bool sampling;

/* Returns whether to go on. */
static bool keep(const struct reading *reading)
{
	bool wanted;

	pthread_mutex_lock(&mutex);
	json_decref(readings[0].objects);
	memmove(readings, readings + 1, KEPT_SAMPLES * sizeof(*readings));
	readings[KEPT_SAMPLES] = *reading;
	wanted = clock_boot_ns() - asked_ns < IDLE_S * NS_PER_S;
	for (size_t i = 0; !wanted && i < ARRAY_LEN(readings); i++)
		json_decrefp(&readings[i].objects);
	sampling = wanted;
	pthread_mutex_unlock(&mutex);
	return wanted;
}

static void *sample_counters(void *hostd)
{
	for (;; sleep(STEP_S - (clock_wall_s() + LEAD_S) % STEP_S)) {
		struct reading reading = { .time = (clock_wall_s() + LEAD_S) / STEP_S * STEP_S };

		reading.objects = counters_read(hostd_env(hostd));
		reading.at_ns = clock_boot_ns();
		if (!keep(&reading))
			return NULL;
	}
}

/* A counter that is new or has gone back gives no rate. */
static void put_rates(json_t *out, const json_t *before, json_t *now, double seconds)
{
	const char *name;
	json_t *value;

	json_object_foreach(now, name, value) {
		const json_int_t growth = json_integer_value(value) - json_integer_value(json_object_get(before, name));

		if (strcmp(name, COUNTERS_GAUGE) == 0)
			json_object_set_new(out, name, json_copy(value));
		else if (json_object_get(before, name) && growth >= 0)
			json_object_set_new(out, name, json_real((double)growth / seconds));
	}
}

static void add_sample(json_t *samples, const char *object, const struct reading *before, const struct reading *now)
{
	json_t *old = json_object_get(before->objects, object), *new = json_object_get(now->objects, object);
	const double seconds = (double)(now->at_ns - before->at_ns) / NS_PER_S;
	json_t *sample, *devices, *counters;
	const char *device;

	if (!old || !new)
		return;
	sample = js_add(samples);
	js_u64(sample, "time", now->time);
	devices = js_obj(sample, "devices");
	json_object_foreach(new, device, counters)
		put_rates(js_obj(devices, device), json_object_get(old, device), counters, seconds);
}

static int op_list(struct vm_call *c)
{
	json_t *samples = js_arr(c->result, "samples");
	int r = 0;

	pthread_mutex_lock(&mutex);
	asked_ns = clock_boot_ns();
	if (!sampling)
		r = thread_start(sample_counters, hostd_of(c), c->err);
	sampling = !r;
	for (size_t i = 0; i < KEPT_SAMPLES; i++)
		add_sample(samples, c->vmx ?: "", &readings[i], &readings[i + 1]);
	pthread_mutex_unlock(&mutex);
	return r;
}

static const struct vm_op operations[] = {
	{ .name = "counters.list", .args = VM_ARGS(VM_TARGET), .flags = VM_OP_API | VM_OP_OFFLINE, .run = op_list },
	{ .name = "host.counters.list",
	  .args = VM_ARGS(VM_HOST_OPTION),
	  .flags = VM_OP_API,
	  .host = VM_HOST_NAMED,
	  .run = op_list },
};
VM_REGISTER(operations)
