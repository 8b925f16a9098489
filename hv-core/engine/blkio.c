/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* QEMU's libblkio driver, which sends the requests of an emulated disk to a vhost-user server. */
#include <fcntl.h>
#include <glob.h>
#include <signal.h>
#include <string.h>
#include <sys/socket.h>

#include "common/mem.h"
#include "common/process.h"
#include "common/str.h"
#include "hv-core/engine/engine.h"

#define DRIVER "virtio-blk-vhost-user"
#define SYSTEM_MODULE "/usr/lib{,64,/*}/qemu{,-kvm}/block-blkio.so"
#define PROBE_TIMEOUT_MS 30000

/* The driver ignores the server's limit for ranges, and would enlarge its pool for any request.  blkdebug is the only
 * filter that splits requests; without rules it does nothing else. */
json_t *qemu_blkio_node(const struct hv_drive *d, int fd)
{
	json_t *image = json_pack("{s:s, s:o, s:b, s:s, s:{s:b}}", "driver", DRIVER, "path",
				  json_sprintf(BLKIO_FD_PATH "%d", fd), "read-only", d->read_only, "discard", "unmap",
				  "cache", "direct", true);
	char node[HV_NODE_MAX];

	qemu_node_name(d, node);
	return json_pack("{s:s, s:s, s:b, s:s, s:i, s:i, s:i, s:o}", "driver", "blkdebug", "node-name", node,
			 "read-only", d->read_only, "discard", "unmap", "max-transfer", VDISK_EMULATED_REQUEST_BYTES,
			 "max-discard", VBLK_RANGE_MAX_BYTES, "max-write-zero", VBLK_RANGE_MAX_BYTES, "image", image);
}

/* Saves each VM on such a host the start of another QEMU. */
static bool is_packaged_without_module(const char *program)
{
	MEM_AUTO char *path = proc_which(program);
	glob_t found;

	if (!path || (!path_below(path, "/usr/bin") && !path_below(path, "/bin")))
		return false;
	if (glob(SYSTEM_MODULE, GLOB_BRACE, NULL, &found))
		return true;
	globfree(&found);
	return false;
}

static int start_probe(const char *program, int sock, int library, pid_t *pid, struct err *err)
{
	MEM_AUTO char *node = str_fmt("node-name=d,driver=" DRIVER ",cache.direct=on,path=" BLKIO_FD_PATH "%d", sock);
	MEM_AUTO char *preload = qemu_preload_variable(&library, 1);
	const char *const argv[] = { program,	 "-machine", "none",	  "-nodefaults", "-no-user-config",
				     "-display", "none",     "-blockdev", node,		 NULL };
	FD_AUTO int null = open("/dev/null", O_RDWR | O_CLOEXEC);
	const struct proc_params p = { .argv = argv,
				       .stdio = { null, null, null },
				       .keep_fds = (const int[]){ sock, library },
				       .n_keep_fds = 2,
				       .environment = (char *const[]){ preload, NULL },
				       .death_signal = SIGKILL };

	if (!node || !preload)
		return err_set(err, ERR_NOMEM, "command line");
	return proc_spawn(&p, pid, err);
}

int hv_blkio_probe_begin(const char *program, struct hv_blkio_probe *probe, struct err *err)
{
	FD_AUTO int library = -1, client = -1;
	int r;

	*probe = (struct hv_blkio_probe){ 0 };
	if (!program)
		program = hv_qemu_program();
	if (is_packaged_without_module(program))
		return err_set(err, ERR_UNSUPPORTED, "QEMU has no libblkio driver");
	r = qemu_copy_library(BLKIO_LIBRARY, &library, err);
	if (!r)
		r = fd_socketpair(&probe->server, &client, err);
	if (!r)
		r = start_probe(program, client, library, &probe->pid, err);
	if (r)
		hv_blkio_probe_cancel(probe);
	return r;
}

/* Succeeds if QEMU begins to greet a server. */
int hv_blkio_probe_end(struct hv_blkio_probe *probe, struct err *err)
{
	bool greets;
	char first;

	(void)fd_wait(probe->server, PROBE_TIMEOUT_MS);
	greets = recv(probe->server, &first, 1, MSG_DONTWAIT) == 1;
	hv_blkio_probe_cancel(probe);
	return greets ? 0 : err_set(err, ERR_UNSUPPORTED, "QEMU has no usable libblkio driver");
}

void hv_blkio_probe_cancel(struct hv_blkio_probe *probe)
{
	proc_kill(probe->pid);
	probe->pid = 0;
	fd_close(&probe->server);
}

int hv_blkio_probe(const char *program, struct err *err)
{
	struct hv_blkio_probe probe;
	const int r = hv_blkio_probe_begin(program, &probe, err);

	return r ? r : hv_blkio_probe_end(&probe, err);
}
