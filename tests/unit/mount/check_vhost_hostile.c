/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Clients of the vhost-user server that mean harm, by what only they control: descriptors, memory, the socket.
 * Whatever they do, the next one is served, and nothing of them is left. */
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/le.h"
#include "tests/lib/rnd.h"
#include "tests/lib/suite.h"
#include "tests/lib/fake/vu_client.h"

#define DISK (8 * MIB)
#define FEATURES (~(VHOST_F_LOG_ALL | VRING_F_EVENT_IDX))

static struct err err;
static struct vdisk *disk;
static struct vhost *v;
static struct vuc c;
static char path[64];

static void setup(void)
{
	snprintf(path, sizeof(path), "/tmp/check-vhost-hostile-%d", (int)getpid());
	ck_assert_int_eq(vdisk_mem_open(DISK, 512, false, &disk, &err), 0);
	ck_assert_msg(vhost_start(&(struct vhost_params){ .path = path, .disk = disk, .nqueues = 4,
							  .id = "mem" }, &v, &err) == 0, "%s", err.msg);
	ck_assert_int_eq(vuc_init(&c, 4), 0);
	ck_assert_int_eq(vuc_connect(&c, path), 0);
}

static void teardown(void)
{
	vuc_fini(&c);
	vhost_stop(v);
	vdisk_close(disk);
}

static void start_all(void)
{
	ck_assert_int_eq(vuc_hello(&c, FEATURES), 0);
	for (unsigned q = 0; q < 4; q++)
		ck_assert_int_eq(vuc_queue_start(&c, q, 0), 0);
}

/* A new client, with new memory, is served. */
static void expect_served(void)
{
	vuc_fini(&c);
	ck_assert_int_eq(vuc_init(&c, 4), 0);
	ck_assert_int_eq(vuc_connect(&c, path), 0);
	start_all();
	memset(vuc_data(&c, 1, 0), 0x31, 4096);
	ck_assert_int_eq(vuc_io(&c, 1, VBLK_T_OUT, 8, 4096), VBLK_S_OK);
	memset(vuc_data(&c, 1, 0), 0, 4096);
	ck_assert_int_eq(vuc_io(&c, 1, VBLK_T_IN, 8, 4096), VBLK_S_OK);
	ck_assert_int_eq(*vuc_data(&c, 1, 0), 0x31);
	/* answered when all that was sent before is done, and its descriptors are closed */
	ck_assert_int_eq(vuc_ask(&c, VHOST_GET_FEATURES, NULL, 0, -1), 0);
}

static int add_memory(uint64_t gpa, uint64_t bytes, int fd)
{
	uint8_t p[40] = { 0 };

	le64_put(p + 8, gpa);
	le64_put(p + 16, bytes);
	le64_put(p + 24, gpa - VUC_GPA + VUC_USER);
	return vuc_sure(&c, VHOST_ADD_MEM_REG, p, sizeof(p), fd);
}

/* Memory of huge pages can be promised without there being any: whoever touches it gets a signal. */
START_TEST(huge_pages_that_nobody_has)
{
	int fd = memfd_create("huge", MFD_CLOEXEC | MFD_HUGETLB);
	uint16_t base;

	ck_assert_int_ge(fd, 0);
	ck_assert_int_eq(ftruncate(fd, VUC_MEM), 0);
	ck_assert_int_eq(vuc_ask(&c, VHOST_GET_FEATURES, NULL, 0, -1), 0);
	vuc_send_u64(&c, VHOST_SET_PROTOCOL_FEATURES, VHOST_PF_REPLY_ACK | VHOST_PF_MEM_SLOTS, -1);
	vuc_send_u64(&c, VHOST_SET_FEATURES, VIRTIO_F_VERSION_1 | VHOST_F_PROTOCOL_FEATURES, -1);
	ck_assert_int_eq(add_memory(VUC_GPA, VUC_MEM, fd), 0);
	ck_assert_uint_gt(c.ring[3].used % MIB, 4096);  /* not in the first page */
	ck_assert_int_eq(vuc_queue_start(&c, 3, 0), 0);
	vuc_kick(&c, 3);
	ck_assert_int_eq(vuc_queue_stop(&c, 3, &base), 0);
	close(fd);
	expect_served();
}
END_TEST

/* More addresses than a process has are promised by a file of holes. */
START_TEST(memory_without_end)
{
	int fd = memfd_create("holes", MFD_CLOEXEC);
	uint64_t bytes = 1ull << 44, n = 0;
	void *p;

	ck_assert_int_eq(ftruncate(fd, (off_t)bytes), 0);
	ck_assert_int_eq(vuc_ask(&c, VHOST_GET_FEATURES, NULL, 0, -1), 0);
	vuc_send_u64(&c, VHOST_SET_PROTOCOL_FEATURES, VHOST_PF_REPLY_ACK | VHOST_PF_MEM_SLOTS, -1);
	while (n < VHOST_SLOTS_MAX && !add_memory(VUC_GPA + n * bytes, bytes, fd))
		n++;
	ck_assert_uint_lt(n, 5);
	p = mmap(NULL, 1ull << 40, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
	ck_assert_ptr_ne(p, MAP_FAILED);
	munmap(p, 1ull << 40);
	close(fd);
	expect_served();
}
END_TEST

/* An eventfd that is full, and waits: who signals would wait for ever. */
START_TEST(descriptors_that_wait)
{
	uint64_t full = UINT64_MAX - 1, n;
	uint16_t base;

	start_all();
	while (write(c.call[0], &full, sizeof(full)) < 0)       /* the device has signalled before */
		(void)!read(c.call[0], &n, sizeof(n));
	for (int i = 0; i < 2; i++) {
		int fd = i ? c.kick[0] : c.call[0];

		ck_assert_int_eq(fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) & ~O_NONBLOCK), 0);
	}
	vuc_offer(&c, 0, 0, VBLK_T_IN, 0, 4096);
	vuc_kick(&c, 0);
	ck_assert_int_eq(vuc_queue_stop(&c, 0, &base), 0);
	expect_served();
}
END_TEST

START_TEST(a_channel_that_nobody_reads)
{
	int s[2];

	ck_assert_int_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, s), 0);
	start_all();
	ck_assert_int_eq(vuc_sure(&c, VHOST_SET_BACKEND_REQ_FD, NULL, 0, s[1]), 0);
	for (int i = 0; i < 5000; i++)
		vdisk_set_bytes(disk, DISK - 4096 * (uint64_t)(i % 2));
	vdisk_set_bytes(disk, DISK);
	close(s[0]);
	vdisk_set_bytes(disk, DISK - 4096);
	vdisk_set_bytes(disk, DISK);
	close(s[1]);
	expect_served();
}
END_TEST

/* ---- nothing is left of them ---- */

/* Skips /sys and /proc, which the C library reads briefly in new threads. */
static unsigned count_fds(void)
{
	DIR *d = opendir("/proc/self/fd");
	unsigned n = 0;

	for (const struct dirent *e; (e = readdir(d));) {
		char target[8] = "";

		n += readlinkat(dirfd(d), e->d_name, target, sizeof(target) - 1) > 0 &&
		     strncmp(target, "/sys/", 5) != 0 && strncmp(target, "/proc/", 6) != 0;
	}
	closedir(d);
	return n;
}

/* Pieces of what clients share.  Of other memory a sanitizer's allocator maps ever more. */
static unsigned count_maps(void)
{
	FILE *f = fopen("/proc/self/maps", "r");
	char line[512];
	unsigned n = 0;

	while (fgets(line, sizeof(line), f))
		n += strstr(line, "/memfd:") != NULL;
	fclose(f);
	return n;
}

/* @n bytes of a message with @nfds descriptors, more than any has. */
static void send_raw(const void *p, size_t n, unsigned nfds)
{
	static _Alignas(struct cmsghdr) uint8_t control[CMSG_SPACE(250 * sizeof(int))];
	struct iovec iov = { (void *)(uintptr_t)p, n };
	struct msghdr mh = { .msg_iov = &iov, .msg_iovlen = 1, .msg_control = control,
			     .msg_controllen = CMSG_SPACE(nfds * sizeof(int)) };
	struct cmsghdr *h = (void *)control;

	h->cmsg_level = SOL_SOCKET;
	h->cmsg_type = SCM_RIGHTS;
	h->cmsg_len = CMSG_LEN(nfds * sizeof(int));
	for (unsigned i = 0; i < nfds; i++)
		memcpy(CMSG_DATA(h) + i * sizeof(int), &c.memfd, sizeof(int));
	(void)!sendmsg(c.sock, &mh, MSG_NOSIGNAL);
}

static void misbehave(uint64_t *rng)
{
	uint8_t m[12 + VHOST_PAYLOAD_MAX] = { 0 };
	uint32_t size = (uint32_t)(rnd(rng) % 600);

	le32_put(m, (uint32_t)(rnd(rng) % 40));
	le32_put(m + 4, VHOST_VERSION | (rnd(rng) % 2 ? VHOST_NEED_REPLY : 0));
	le32_put(m + 8, size);
	le32_put(m + 12, (uint32_t)(rnd(rng) % 9));
	switch (rnd(rng) % 5) {
	case 0:                         /* nothing at all */
		break;
	case 1:                         /* some of it */
		send_raw(m, 1 + rnd(rng) % (12 + min_u64(size, VHOST_PAYLOAD_MAX)), 1 + (unsigned)(rnd(rng) % 9));
		break;
	case 2:
		send_raw(m, 12, 250);
		break;
	case 3:                         /* in the middle of its requests */
		if (vuc_hello(&c, FEATURES) || vuc_queue_start(&c, 0, 0))
			break;
		for (unsigned i = 0; i < 8; i++)
			vuc_offer(&c, 0, i, VBLK_T_OUT, 8 * i, 4096);
		vuc_kick(&c, 0);
		break;
	default:
		(void)!vuc_hello(&c, FEATURES);
		send_raw(m, 12 + min_u64(size, VHOST_PAYLOAD_MAX), (unsigned)(rnd(rng) % 9));
	}
}

/* The first export to become idle creates an epoll set that the process keeps. */
static void wait_until_idle(void)
{
	vuc_fini(&c);
	while (__atomic_load_n(&v->idle_fds, __ATOMIC_RELAXED) <= 0)     /* 0 until first used */
		usleep(1000);
	ck_assert_int_eq(vuc_init(&c, 4), 0);
}

START_TEST(thousands_of_connections)
{
	const char *count = getenv("LUNETTE_FUZZ_RUNS");
	unsigned n = count ? (unsigned)strtoul(count, NULL, 0) : 1500, fds = 0, maps = 0;
	uint64_t rng = 1;

	for (unsigned i = 0; i < n; i++) {
		if (i == n / 10) {      /* what is allocated once is there */
			wait_until_idle();
			expect_served();
			fds = count_fds();
			maps = count_maps();
		}
		misbehave(&rng);
		vuc_fini(&c);
		ck_assert_int_eq(vuc_init(&c, 4), 0);
		ck_assert_int_eq(vuc_connect(&c, path), 0);
	}
	expect_served();
	ck_assert_uint_eq(count_fds(), fds);
	ck_assert_uint_gt(maps, 0);
	ck_assert_uint_eq(count_maps(), maps);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("vhost hostile");
	TCase *t = suite_case(s, "clients");
	const int huge = memfd_create("huge", MFD_CLOEXEC | MFD_HUGETLB);

	tcase_add_checked_fixture(t, setup, teardown);
	if (huge >= 0) {
		close(huge);
		tcase_add_test(t, huge_pages_that_nobody_has);
	} else {
		fputs("SKIP: huge_pages_that_nobody_has: this kernel has no hugetlb support\n", stderr);
	}
	tcase_add_test(t, memory_without_end);
	tcase_add_test(t, descriptors_that_wait);
	tcase_add_test(t, a_channel_that_nobody_reads);
	tcase_add_test(t, thousands_of_connections);
	return suite_run(s);
}
