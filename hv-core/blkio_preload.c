/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * lunette-blkio.so, which is preloaded into QEMU.  It changes three things for which QEMU's libblkio driver has no
 * option.  It uses only the public interface of libblkio, and no symbol of QEMU.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include "hv-core/blkio_preload.h"

struct blkio;
struct blkio_mem_region;
int blkio_get_bool(struct blkio *b, const char *name, bool *value);
int blkio_alloc_mem_region(struct blkio *b, struct blkio_mem_region *region, size_t len);
int connect_or_adopt(int sock, const struct sockaddr_un *address, socklen_t len) __asm__("connect");

/* QEMU loads its modules with RTLD_LOCAL, so RTLD_NEXT does not reach the library. */
static void *original(const char *name)
{
	void *library = dlopen("libblkio.so.1", RTLD_LAZY | RTLD_NOLOAD);
	void *function = library ? dlsym(library, name) : NULL;

	if (library)
		dlclose(library);
	return function;
}

static bool names_descriptor(const struct sockaddr_un *address, socklen_t len)
{
	return len > offsetof(struct sockaddr_un, sun_path) + strlen(BLKIO_FD_PATH) && address->sun_family == AF_UNIX &&
	       strncmp(address->sun_path, BLKIO_FD_PATH, strlen(BLKIO_FD_PATH)) == 0;
}

/* libblkio takes only a path, and a confined QEMU can reach none.  If the other functions here cannot take effect,
 * this fails too, and the engine uses NBD. */
int connect_or_adopt(int sock, const struct sockaddr_un *address, socklen_t len)
{
	int connected;

	if (!names_descriptor(address, len) || !original("blkio_get_bool"))
		return (int)syscall(SYS_connect, sock, address, len);
	connected = (int)strtol(address->sun_path + strlen(BLKIO_FD_PATH), NULL, 10);
	return dup3(connected, sock, O_CLOEXEC) < 0 ? -1 : 0;
}

/* libblkio assumes that the server pins guest memory, and the balloon would then release none.  The daemon gets only
 * the pool. */
int blkio_get_bool(struct blkio *b, const char *name, bool *value)
{
	typeof(blkio_get_bool) *const get = original("blkio_get_bool");

	if (strcmp(name, "may-pin-mem-regions") != 0)
		return get ? get(b, name, value) : -ENOSYS;
	*value = false;
	return 0;
}

/* QEMU would size the pool for one request, so large requests would wait for each other. */
int blkio_alloc_mem_region(struct blkio *b, struct blkio_mem_region *region, size_t len)
{
	typeof(blkio_alloc_mem_region) *const allocate = original("blkio_alloc_mem_region");
	const size_t least = (size_t)BLKIO_POOL_MB << 20;

	return allocate ? allocate(b, region, len > least ? len : least) : -ENOSYS;
}
