/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The versions of QEMU's machine types.  A QEMU runs the types of its own version and of earlier ones. */
#include <pthread.h>
#include <string.h>
#include <sys/stat.h>

#include "common/mem.h"
#include "common/number.h"
#include "common/process.h"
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

static unsigned ask(const char *program)
{
	const char *const argv[] = { program, "-machine", "help", NULL };
	const struct proc_limits limits = { .timeout_s = TIMEOUT_S, .max_output = 1u << 20 };
	MEM_AUTO char *types = NULL;
	const int r = proc_capture(argv, &limits, &types, NULL);
	const char *alias = r ? NULL : strstr(types, ALIAS_TEXT);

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
		known = ask(program);
	asked = st;
	version = known;
	pthread_mutex_unlock(&mutex);
	return version;
}
