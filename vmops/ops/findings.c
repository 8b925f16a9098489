/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Collects the result of hv check and hv host check. */
#include <stdio.h>

#include "vmops/private.h"

void vm_finding(struct vm_call *c, enum vm_verdict verdict, const char *topic, const char *remedy, const char *fmt, ...)
{
	static const char *const names[] = { "ok", "warning", "error" };
	json_t *finding = js_add(json_object_get(c->result, "checks") ?: js_arr(c->result, "checks"));
	char text[ERR_MSG_MAX];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	js_str(finding, "status", names[verdict]);
	json_object_set_new(finding, "topic", js_utf8(topic));
	json_object_set_new(finding, "detail", js_utf8(text));
	if (remedy && verdict != VM_VERDICT_OK)
		json_object_set_new(finding, "remedy", js_utf8(remedy));
	js_u64(c->result, "errors", js_number(c->result, "errors") + (verdict == VM_VERDICT_ERROR));
}
