/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Asks a QEMU without a VM which CPU models this host can run. */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/process.h"
#include "hv-core/engine/engine.h"

/* What a guest needs against Spectre, Meltdown and MDS.  QEMU's manual says to add them to its named models. */
static const char *const mitigations[] = { "spec-ctrl", "stibp",     "ssbd",	 "md-clear", "pcid",
					   "ibpb",	"amd-stibp", "amd-ssbd", "virt-ssbd" };

struct catalog {
	pid_t pid;
	struct qmp *qmp;
	json_t *models;
};

static void ignore_event(void *ctx, const char *name, const json_t *data)
{
	(void)ctx;
	(void)name;
	(void)data;
}

static void catalog_close(struct catalog *c)
{
	proc_kill(c->pid);
	qmp_close(c->qmp);
	json_decref(c->models);
}

static int catalog_open(struct catalog *c, enum hv_accel accel, const char *program, struct err *err)
{
	FD_AUTO int fd = -1;
	char chardev[48];
	const char *argv[] = { program ?: hv_qemu_program(),
			       "-accel",
			       NULL,
			       "-machine",
			       "none",
			       "-nodefaults",
			       "-no-user-config",
			       "-display",
			       "none",
			       "-chardev",
			       chardev,
			       "-mon",
			       "chardev=qmp,mode=control",
			       NULL };
	const struct proc_params p = { .argv = argv, .keep_fds = &fd, .n_keep_fds = 1, .death_signal = SIGKILL };
	int r = hv_engine_qemu()->probe(NULL, &accel, NULL, 0, err);

	if (!r)
		r = qmp_open(ignore_event, NULL, &c->qmp, &fd, err);
	if (r)
		return r;
	argv[2] = hv_accel_to_str(accel);
	snprintf(chardev, sizeof(chardev), "socket,id=qmp,fd=%d", fd);
	r = proc_spawn(&p, &c->pid, err);
	fd_close(&fd);
	if (!r)
		r = qmp_call(c->qmp, "qmp_capabilities", NULL, -1, NULL, err);
	if (!r)
		r = qmp_call(c->qmp, "query-cpu-definitions", NULL, -1, &c->models, err);
	return r;
}

/* The form that QMP takes. */
static json_t *parse_model(const char *model)
{
	size_t length = strcspn(model, ",");
	json_t *props = json_object(), *parsed = json_pack("{s:s%, s:O}", "name", model, length, "props", props);

	for (const char *item = model + length; *item; item += length) {
		item++;
		item += *item == '+' || *item == '-';
		length = strcspn(item, ",");
		json_object_setn_new(props, item, length, json_boolean(item[-1] != '-'));
	}
	json_decref(props);
	return parsed;
}

/* Returns an object whose keys are the model's features, without those of nested virtualization.  It is empty if QEMU
 * does not know the model. */
static json_t *features_of(struct catalog *c, const char *model)
{
	json_t *features = json_object(), *value;
	json_auto_t *reply = NULL;
	const char *name;

	(void)qmp_call(c->qmp, "query-cpu-model-expansion",
		       json_pack("{s:s, s:o}", "type", "static", "model", parse_model(model)), -1, &reply, NULL);
	json_object_foreach(json_object_get(json_object_get(reply, "model"), "props"), name, value)
		if (json_is_true(value) && strncmp(name, "vmx", 3) != 0)
			json_object_set(features, name, value);
	return features;
}

static const char *name_of(const json_t *model)
{
	return json_string_value(json_object_get(model, "name")) ?: "";
}

/* The levels of the x86-64 psABI. */
static unsigned level_of(const json_t *features)
{
	static const struct {
		const char *name;
		unsigned level;
	} needed[] = { { "cx16", 2 },	{ "lahf-lm", 2 }, { "popcnt", 2 }, { "pni", 2 },
		       { "sse4.1", 2 }, { "sse4.2", 2 },  { "ssse3", 2 },  { "avx", 3 },
		       { "avx2", 3 },	{ "bmi1", 3 },	  { "bmi2", 3 },   { "f16c", 3 },
		       { "fma", 3 },	{ "abm", 3 },	  { "movbe", 3 },  { "xsave", 3 } };

	for (size_t i = 0; i < ARRAY_LEN(needed); i++)
		if (!json_object_get(features, needed[i].name))
			return needed[i].level - 1;
	return 3;
}

static void note_missing(const char *name, json_t *features, struct hv_cpu_support *out)
{
	const size_t used = strlen(out->missing);

	snprintf(out->missing + used, sizeof(out->missing) - used, "%s%s", used ? ", " : "", name);
	json_object_del(features, name);
}

static void describe(struct catalog *c, const json_t *entry, const char *model, struct hv_cpu_support *out)
{
	json_auto_t *features = features_of(c, model), *plain = features_of(c, name_of(entry));
	json_auto_t *host = features_of(c, "max"), *wanted = json_copy(features);
	const char *name;
	json_t *value;
	size_t i;

	if (!json_object_size(features))
		return;
	json_array_foreach(json_object_get(entry, "unavailable-features"), i, value) {
		name = json_string_value(value) ?: "";
		if (json_object_get(wanted, name) || !json_object_get(plain, name))
			note_missing(name, features, out);
	}
	json_object_foreach(wanted, name, value)
		if (!json_object_get(plain, name) && !json_object_get(host, name))
			note_missing(name, features, out);
	out->level = level_of(features);
}

int hv_cpu_examine(enum hv_accel accel, const char *program, const char *model, struct hv_cpu_support *out,
		   struct err *err)
{
	struct catalog c = { 0 };
	const int r = catalog_open(&c, accel, program, err);
	const size_t length = strcspn(model, ",");
	json_t *entry;
	size_t i;

	*out = (struct hv_cpu_support){ 0 };
	json_array_foreach(c.models, i, entry)
		if (strlen(name_of(entry)) == length && strncmp(name_of(entry), model, length) == 0)
			describe(&c, entry, model, out);
	catalog_close(&c);
	return r;
}

static bool is_candidate(const json_t *model)
{
	return json_is_true(json_object_get(model, "migration-safe")) &&
	       !json_is_true(json_object_get(model, "deprecated")) &&
	       !json_array_size(json_object_get(model, "unavailable-features"));
}

static bool is_subset(json_t *features, const json_t *all)
{
	const char *name;
	json_t *value;

	json_object_foreach(features, name, value)
		if (!json_object_get(all, name))
			return false;
	return true;
}

/* Of two models with as many features, the one with more mitigations wins. */
static size_t score_of(const json_t *features)
{
	size_t score = (size_t)level_of(features) << 24 | json_object_size(features) << 8;

	for (size_t i = 0; i < ARRAY_LEN(mitigations); i++)
		score += json_object_get(features, mitigations[i]) != NULL;
	return score;
}

static void add_mitigations(struct catalog *c, const json_t *limit, char model[HV_CPU_MODEL_MAX])
{
	json_auto_t *own = features_of(c, model), *host = features_of(c, "max");

	for (size_t i = 0; i < ARRAY_LEN(mitigations); i++) {
		const char *name = mitigations[i];
		const size_t used = strlen(model);

		if (json_object_get(host, name) && !json_object_get(own, name) &&
		    (!limit || json_object_get(limit, name)))
			snprintf(model + used, HV_CPU_MODEL_MAX - used, ",+%s", name);
	}
}

int hv_cpu_newest(enum hv_accel accel, const char *within, char model[HV_CPU_MODEL_MAX], struct err *err)
{
	struct catalog c = { 0 };
	int r = catalog_open(&c, accel, NULL, err);
	json_auto_t *limit = !r && within ? features_of(&c, within) : NULL;
	size_t i, best = 0;
	json_t *entry;

	json_array_foreach(c.models, i, entry) {
		json_auto_t *features = is_candidate(entry) ? features_of(&c, name_of(entry)) : NULL;
		const size_t score = score_of(features);

		if (!json_object_get(features, "lm") || (limit && !is_subset(features, limit)))
			continue;
		if (score > best || (score == best && strlen(name_of(entry)) < strlen(model))) {
			best = score;
			snprintf(model, HV_CPU_MODEL_MAX, "%s", name_of(entry));
		}
	}
	if (best)
		add_mitigations(&c, limit, model);
	catalog_close(&c);
	if (!r && !best)
		r = err_set(err, ERR_UNSUPPORTED,
			    "this host supports none of QEMU's CPU models in full; choose one by name");
	return r;
}
