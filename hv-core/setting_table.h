/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The settings of a VM other than its devices.  One table describes each, and decides which value applies.  The host
 * and every interface read a configuration through these functions, so that they agree.
 */
#ifndef LUNETTE_HV_SETTING_TABLE_H
#define LUNETTE_HV_SETTING_TABLE_H

#include <jansson.h>
#include <stdint.h>

#include "common/dict.h"
#include "common/err.h"

enum hv_setting_type {
	HV_SETTING_FLAG,
	HV_SETTING_NUMBER,
	HV_SETTING_LIMIT,  /* a number, or "unlimited", which is 0 */
	HV_SETTING_RATE,   /* a number with an optional unit from @words, each 1024 times the last; or "off", which is 0
			    */
	HV_SETTING_SHARES, /* a number, or one of enum hv_shares_level */
	HV_SETTING_CHOICE, /* a position in @words */
	HV_SETTING_TEXT,   /* has no number; its reader interprets it */
};

enum hv_shares_level { HV_SHARES_HIGH = -2, HV_SHARES_LOW = -1, HV_SHARES_NORMAL = 0 };

enum hv_setting_flag {
	HV_SETTING_LIVE = 1,	 /* a running VM accepts a change */
	HV_SETTING_REQUIRED = 2, /* an invalid value stops the VM; otherwise the default applies, with a warning */
	HV_SETTING_PER_DISK = 4, /* @key is a pattern */
};

struct hv_setting {
	const char *key;
	enum hv_setting_type type;
	unsigned flags;
	int64_t min, max;
	int64_t otherwise;   /* the default */
	const char *words;   /* separated by commas */
	const char *alias;   /* another key; the larger of their values applies */
	const char *hot_add; /* the flag with which a running VM accepts a larger value */
};

/* A configuration in any form.  get() ignores the case of @key, and returns NULL if it is absent. */
struct hv_config {
	const char *(*get)(const void *source, const char *key);
	const void *source;
};
struct hv_config hv_config_of_dict(const struct dict *d);
struct hv_config hv_config_of_json(const json_t *object);

/* By key or alias, in any case.  NULL: the table does not have it. */
const struct hv_setting *hv_setting_find(const char *key);
/* The value that applies.  The table must have @key. */
int64_t hv_setting_value(struct hv_config config, const char *key);
/* The same in its usual spelling.  Returns @text, or NULL if the table has no value for @key. */
#define HV_SETTING_TEXT_MAX 24
const char *hv_setting_text(struct hv_config config, const char *key, char text[HV_SETTING_TEXT_MAX]);
/* The number of shares for the @value of such a setting. */
uint64_t hv_shares_count(int64_t value, uint64_t normal);
/* -EINVAL: the value that @config has for @key is not valid.  -ERANGE: another setting overrides it. */
int hv_setting_check(struct hv_config config, const char *key, struct err *err);

/* Returns an object with the hv_setting_text() of all settings, for the keys and values in the object @config. */
json_t *hv_settings_applied(const json_t *config);
/* Completes the object @changes, in which null removes a key: a change of a setting removes its other key. */
void hv_settings_replace_aliases(json_t *changes);

#endif
