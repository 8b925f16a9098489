/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Progress, results and the verdict. */
#include <stdarg.h>
#include <unistd.h>

#include "qualify/private.h"

const char *qualify_check_to_str(enum qualify_check check)
{
	static const char *const names[QUALIFY_CHECKS] = { "ats",	 "zeroing", "unmap",	"fencing", "fault",
							   "durability", "keys",    "identity", "pause" };

	return names[check];
}

const char *qualify_grade_to_str(enum qualify_grade grade)
{
	static const char *const names[] = { "untested", "passed", "limited", "incomplete", "failed" };

	return names[grade];
}

void qualify_begin_phase(struct run *q, const char *phase, uint64_t total, const char *unit)
{
	q->phase = phase;
	q->unit = unit;
	q->done = 0;
	q->total = total;
	if (q->params->announce)
		q->params->announce(q->params->ctx, phase);
}

int qualify_sleep(struct run *q, unsigned ms)
{
	if (!q->leaving && !progress_report(q->params->progress, q->phase, q->done, q->total, q->unit))
		return err_set(q->err, ERR_INTERRUPTED, "interrupted");
	usleep(ms * 1000);
	return 0;
}

void qualify_note(struct run *q, enum qualify_check check, enum qualify_grade grade, const char *fmt, ...)
{
	struct qualify_result *result = &q->self.check[check];
	va_list args;

	if (grade <= result->grade)
		return;
	result->grade = grade;
	va_start(args, fmt);
	vsnprintf(result->text, sizeof(result->text), fmt, args);
	va_end(args);
}

void qualify_summarize(struct run *q, bool complete, struct qualify_report *report)
{
	q->member[q->index] = q->self;
	report->identity = q->identity;
	report->size_bytes = q->size_bytes;
	report->hosts = q->members;
	report->verdict = complete ? QUALIFY_PASSED : QUALIFY_INCOMPLETE;
	for (unsigned i = 0; i < q->members; i++) {
		report->host[i] = q->member[i].host;
		for (unsigned k = 0; k < QUALIFY_CHECKS; k++) {
			const struct qualify_result *result = &q->member[i].check[k];

			if (result->grade > report->check[k].grade)
				report->check[k] = *result;
			if (result->grade > report->verdict)
				report->verdict = result->grade;
		}
	}
}
