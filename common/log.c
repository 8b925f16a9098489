/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/log.h"

#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include "common/tls.h"

static log_sink *the_sink;
static void *the_ctx;
static enum log_level the_max = LOG_LVL_INFO;

static THREAD_LOCAL log_sink *warning_sink;
static THREAD_LOCAL void *warning_ctx;

void log_divert_warnings(log_sink *sink, void *ctx)
{
	warning_sink = sink;
	warning_ctx = ctx;
}

void log_init(log_sink *sink, void *ctx, enum log_level max)
{
	the_sink = sink;
	the_ctx = ctx;
	the_max = max;
}

void log_msg(enum log_level level, const char *module, const char *fmt, ...)
{
	char line[1024];
	va_list ap;
	log_sink *diverted = level == LOG_LVL_WARN ? warning_sink : NULL;

	if (!diverted && (!the_sink || level > the_max))
		return;
	va_start(ap, fmt);
	vsnprintf(line, sizeof(line), fmt, ap);
	va_end(ap);
	(diverted ?: the_sink)(diverted ? warning_ctx : the_ctx, level, module, line);
}

const char *log_level_to_str(enum log_level level)
{
	static const char *const names[] = { "error", "warning", "info", "debug" };

	return names[level];
}
