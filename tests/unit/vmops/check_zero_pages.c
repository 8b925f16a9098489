/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Pages that were only read are freed, and no write that races with that is lost.  This process stands in for QEMU. */
#include <check.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "common/huge.h"
#include "common/process.h"
#include "vmops/supervisor/zero_pages.h"

#define BYTES ((size_t)64 << 20)
#define PAGE ((size_t)4096)
#define ROUNDS 4

static int file;
static volatile char *memory;
static struct zero_pages *pages;
static _Atomic bool done;

static void create_memory(bool huge)
{
	FD_AUTO int tmpfs = huge_tmpfs(0);
	struct err err;

	ck_assert_int_eq(huge_tmpfs_enable(tmpfs, huge), 0);
	file = openat(tmpfs, "qemu_back_mem.ram", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	ck_assert_int_eq(ftruncate(file, BYTES), 0);
	memory = mmap(NULL, BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
	ck_assert_msg(!zero_pages_open(getpid(), &pages, &err), "%s", err.msg);
}

static void free_memory(void)
{
	zero_pages_close(pages);
	munmap((void *)(uintptr_t)memory, BYTES);
	close(file);
}

static long allocated_mib(void)
{
	struct stat st;

	ck_assert_int_eq(fstat(file, &st), 0);
	return st.st_blocks >> 11;
}

static void read_chunk(size_t start)
{
	for (size_t at = start; at < start + HUGE_PAGE_BYTES; at += PAGE)
		(void)memory[at];
}

START_TEST(read_pages_are_freed)
{
	create_memory(_i);
	memory[BYTES / 2 - 1] = 1;
	for (size_t at = 0; at < BYTES; at += HUGE_PAGE_BYTES) {
		read_chunk(at);
		zero_pages_trim(pages);
		ck_assert_int_le(allocated_mib(), 16);
	}
	zero_pages_finish(pages);
	ck_assert_int_le(allocated_mib(), 6);
	ck_assert_int_eq(memory[BYTES / 2 - 1], 1);
	free_memory();
}
END_TEST

static void *keep_freeing(void *unused)
{
	while (!done)
		zero_pages_finish(pages);
	return unused;
}

/* As a guest does it, or through a pinned page as a device does. */
static void write_byte(size_t at, bool pinned)
{
	const struct iovec from = { &(char){ 1 }, 1 }, to = { (void *)((uintptr_t)memory + at), 1 };

	if (pinned)
		ck_assert_int_eq(process_vm_writev(getpid(), &from, 1, &to, 1, 0), 1);
	else
		memory[at] = 1;
}

START_TEST(racing_writes_stay)
{
	pthread_t thread;

	create_memory(_i & 1);
	done = false;
	ck_assert_int_eq(pthread_create(&thread, NULL, keep_freeing, NULL), 0);
	for (size_t at = 0; at < BYTES; at += HUGE_PAGE_BYTES) {
		read_chunk(at);
		usleep((unsigned)(at / HUGE_PAGE_BYTES * 20));
		write_byte(at, _i & 2);
	}
	done = true;
	pthread_join(thread, NULL);
	for (size_t at = 0; at < BYTES; at += HUGE_PAGE_BYTES)
		ck_assert_int_eq(memory[at], 1);
	free_memory();
}
END_TEST

int main(void)
{
	FD_AUTO int tmpfs = huge_tmpfs(0);
	SRunner *runner;
	Suite *suite;
	TCase *cases;
	int failed;

	if (tmpfs < 0) {
		puts("this needs root and transparent huge pages");
		return 77;
	}
	suite = suite_create("zero pages");
	cases = tcase_create("all");
	tcase_set_timeout(cases, 300);
	tcase_add_loop_test(cases, read_pages_are_freed, 0, 2);
	tcase_add_loop_test(cases, racing_writes_stay, 0, 4 * ROUNDS);
	suite_add_tcase(suite, cases);
	runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
