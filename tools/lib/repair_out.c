/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tools/lib/repair_out.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/mem.h"

/* Names from a damaged volume can contain control characters. */
static void print_escaped(const char *label, const char *text)
{
	printf("%s: ", label);
	for (; *text; text++)
		putchar((unsigned char)*text < ' ' || *text == 0x7f ? '?' : *text);
}

void repair_out_text(const struct fsck_result *result, const char *label)
{
	for (size_t i = 0; i < result->num_actions; i++) {
		print_escaped(label, result->actions[i]);
		putchar('\n');
	}
	for (size_t i = 0; i < result->num_losses; i++) {
		const struct fsck_loss *loss = &result->losses[i];

		print_escaped("possible data loss", loss->path ? loss->path : "?");
		if (loss->length)
			printf(": bytes %" PRIu64 "-%" PRIu64, loss->offset, loss->offset + loss->length - 1);
		printf(": %s\n", loss->reason);
	}
}

/* JSON strings must be UTF-8; names on a volume need not be. */
static json_t *lossy_string(const char *text)
{
	json_t *value = text ? json_string(text) : json_null();
	MEM_AUTO char *ascii = value ? NULL : mem_strdup(text);

	for (char *p = ascii; p && *p; p++)
		if ((unsigned char)*p >= 0x80)
			*p = '?';
	return value ? value : json_string(ascii);
}

json_t *repair_out_json(const struct fsck_result *result)
{
	json_t *actions = json_array(), *losses = json_array();

	for (size_t i = 0; i < result->num_actions; i++)
		json_array_append_new(actions, lossy_string(result->actions[i]));
	for (size_t i = 0; i < result->num_losses; i++) {
		const struct fsck_loss *loss = &result->losses[i];
		json_t *o = json_pack("{so ss}", "path", lossy_string(loss->path), "reason", loss->reason);

		if (loss->length) {
			json_object_set_new(o, "offset", json_integer((json_int_t)loss->offset));
			json_object_set_new(o, "length", json_integer((json_int_t)loss->length));
		}
		json_array_append_new(losses, o);
	}
	return json_pack("{so so sb}", "actions", actions, "losses", losses, "overwritten", result->overwritten);
}
