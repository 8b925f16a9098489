/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Logging through one callback.  Levels mean audiences: ERROR the operator must act, WARN degraded,
 * INFO lifecycle, DEBUG developer.  Libraries call these; programs choose where lines go. */
#ifndef LUNETTE_LOG_H
#define LUNETTE_LOG_H

enum log_level { LOG_LVL_ERROR, LOG_LVL_WARN, LOG_LVL_INFO, LOG_LVL_DEBUG };

/* @line has no newline.  Called from any thread. */
typedef void log_sink(void *ctx, enum log_level level, const char *module, const char *line);

/* Install the sink (NULL: drop everything) and the highest level that is passed on.
 * Call before any thread is started.  The default is: drop everything. */
void log_init(log_sink *sink, void *ctx, enum log_level max);
/* Sends this thread's warnings to @sink instead, until it is called with NULL. */
void log_divert_warnings(log_sink *sink, void *ctx);
void log_msg(enum log_level level, const char *module, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));
const char *log_level_to_str(enum log_level level);

#define log_error(mod, ...) log_msg(LOG_LVL_ERROR, mod, __VA_ARGS__)
#define log_warn(mod, ...) log_msg(LOG_LVL_WARN, mod, __VA_ARGS__)
#define log_info(mod, ...) log_msg(LOG_LVL_INFO, mod, __VA_ARGS__)
#define log_debug(mod, ...) log_msg(LOG_LVL_DEBUG, mod, __VA_ARGS__)

#endif
