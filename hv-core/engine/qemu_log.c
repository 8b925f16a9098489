/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Passes QEMU's standard error to the log. */
#include <stdio.h>
#include <string.h>

#include "common/log.h"
#include "hv-core/engine/engine.h"
#include "hv-core/machine.h"

#define MAX_LINES 200u /* a guest can make QEMU write without end */
#define MISSING_FEATURE "support requested feature: "
#define NAT_HUB " with no nics" /* the hub of a NAT network has none by design */
#define SPARE_CPUS "Number of hotpluggable cpus requested"

/* "CPUID.07H:EBX.avx512f [bit 16]", once for each virtual CPU. */
static void note_feature(struct qemu_log *l, char *text)
{
	const size_t used = strlen(l->features);
	const char *name;

	text[strcspn(text, " ")] = '\0';
	name = strrchr(text, '.') ? strrchr(text, '.') + 1 : text;
	if (list_position(l->features, name) < 0)
		snprintf(l->features + used, sizeof(l->features) - used, "%s%s", used ? ", " : "", name);
}

static void end_line(struct qemu_log *l)
{
	char *feature;

	l->line[l->len] = '\0';
	l->len = 0;
	feature = strstr(l->line, MISSING_FEATURE);
	if (feature)
		note_feature(l, feature + strlen(MISSING_FEATURE));
	else if (*l->line && !strstr(l->line, NAT_HUB) && !strstr(l->line, SPARE_CPUS) && l->lines < MAX_LINES)
		log_warn("hv", "%s%s", l->line, ++l->lines == MAX_LINES ? " (further messages are not logged)" : "");
}

void qemu_log_add(struct qemu_log *l, const char *text, size_t len)
{
	for (size_t i = 0; i < len; i++) {
		if (text[i] == '\n')
			end_line(l);
		else if (l->len + 1 < sizeof(l->line))
			l->line[l->len++] = (char)((unsigned char)text[i] < ' ' ? ' ' : text[i]);
	}
}

void qemu_log_features(struct qemu_log *l)
{
	if (*l->features)
		log_warn("hv", "the guest lacks features of its CPU model; choose an older model, or another host: %s",
			 l->features);
	*l->features = '\0';
}
