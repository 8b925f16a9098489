/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The versions of QEMU's machine types.  A QEMU runs the types of its own version and of earlier ones. */
#include <pthread.h>
#include <string.h>
#include <sys/stat.h>

#include "common/mem.h"
#include "common/number.h"
#include "common/process.h"
#include "common/str.h"
#include "hv-core/hv-core.h"

#define ALIAS_TEXT "(alias of pc-q35-"
#define TIMEOUT_S 60u

unsigned hv_machine_version_scan(const char *text)
{
	uint64_t major, minor;

	if (!number_scan(&text, 1, 999, &major) || *text != '.')
		return 0;
	text++;
	return number_scan(&text, 0, 99, &minor) ? (unsigned)HV_MACHINE_VERSION(major, minor) : 0;
}

unsigned hv_machine_type_version(const char *type)
{
	const char *dash = strrchr(type, '-');

	return dash ? hv_machine_version_scan(dash + 1) : 0;
}

/* The aliases "pc" and "q35" mean another type on each version of QEMU. */
bool hv_machine_keeps_type(const struct hv_machine *m)
{
	const char *type = m->layout.machine_type;
	const bool is_q35 = strstr(type, "q35");

	if (!*type || str_equal(type, "pc") || str_equal(type, "q35"))
		return false;
	return is_q35 == qemu_is_q35(m);
}

/* Returns QEMU's list, which has a line for each type, or NULL.  mem_free() it. */
static char *list_types(const char *program)
{
	const char *const argv[] = { program, "-machine", "help", NULL };
	const struct proc_limits limits = { .timeout_s = TIMEOUT_S, .max_output = 1u << 20 };
	char *types = NULL;

	if (!proc_capture(argv, &limits, &types, NULL))
		return types;
	mem_free(types);
	return NULL;
}

bool hv_qemu_lacks_machine_type(const char *type)
{
	MEM_AUTO char *types = list_types(hv_qemu_program());
	MEM_AUTO char *line = str_fmt("\n%s ", type);

	return types && line && !strstr(types, line);
}

static unsigned newest_version(const char *program)
{
	MEM_AUTO char *types = list_types(program);
	const char *alias = types ? strstr(types, ALIAS_TEXT) : NULL;

	return alias ? hv_machine_version_scan(alias + strlen(ALIAS_TEXT)) : 0;
}

unsigned hv_qemu_machine_version(void)
{
	static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
	static struct stat asked;
	static unsigned known;
	MEM_AUTO char *program = proc_which(hv_qemu_program());
	unsigned version;
	struct stat st;

	if (!program || stat(program, &st))
		return 0;
	pthread_mutex_lock(&mutex);
	if (st.st_ino != asked.st_ino || st.st_mtime != asked.st_mtime)
		known = newest_version(program);
	asked = st;
	version = known;
	pthread_mutex_unlock(&mutex);
	return version;
}
