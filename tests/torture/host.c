/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "tests/torture/host.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/lib/rnd.h"
#include "tests/torture/pace.h"


static void exec_fuse(const struct host *h, const struct h_config *c)
{
	char opts[300];
	int fd = open(h->log, O_WRONLY | O_CREAT | O_APPEND, 0600);

	snprintf(opts, sizeof(opts), "shared,rw,unmap=1000,%s", c->options);
	if (fd >= 0) {
		dup2(fd, STDOUT_FILENO);
		dup2(fd, STDERR_FILENO);
	}
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	execl(c->fuse, "vmfs-fuse", "-f", "-o", opts, "--control-dir", c->dir, c->device, h->mnt,
	      (char *)NULL);
	perror(c->fuse);
	_exit(127);
}

/* Is something mounted there? */
static bool is_mounted(const struct host *h, dev_t below)
{
	struct stat st;

	return !stat(h->mnt, &st) && st.st_dev != below;
}

static int find_slot(struct host *h, struct scan *scan, const struct incarnation *before, int n)
{
	struct incarnation now[64];
	struct err err;
	int k = scan_hosts(scan, now, 64, &err);

	for (int i = 0; i < k; i++) {
		bool known = false;

		for (int j = 0; j < n; j++)
			known = known || vuuid_equal(&now[i].owner, &before[j].owner);
		if (!known) {
			h->who = now[i];
			return 0;
		}
	}
	printf("host %u: mounted, but there is no slot of its own\n", h->index);
	return -1;
}

int host_start(struct host *h, const struct h_config *c, struct world *w, struct scan *scan)
{
	struct incarnation before[64];
	struct err err;
	struct stat st;
	int status, n;

	snprintf(h->mnt, sizeof(h->mnt), "%s/mnt-%u", c->dir, h->index);
	snprintf(h->log, sizeof(h->log), "%s/log-%u", c->dir, h->index);
	mkdir(h->mnt, 0700);
	n = scan_hosts(scan, before, 64, &err);
	if (n < 0 || stat(c->dir, &st)) {
		printf("host %u: %s\n", h->index, n < 0 ? err.msg : strerror(errno));
		return -1;
	}
	fflush(stdout);
	h->pid = fork();
	if (!h->pid)
		exec_fuse(h, c);
	while (!is_mounted(h, st.st_dev)) {
		if (host_ended(h, &status)) {
			h->pid = 0;
			return -1;
		}
		pace_ms(5);
	}
	h->life = w->nlives++;
	if (h->life >= W_MAX_LIVES)
		abort();
	atomic_store(&w->life[h->life].alive, actor_now());
	return find_slot(h, scan, before, n);
}

static void act(const struct host *h, const struct h_config *c, struct world *w, unsigned index)
{
	uint64_t seed = c->seed + h->life * 1000 + index;
	struct fsops ops = fs_posix;
	struct actor a;

	if (strstr(c->options, "qemu_locks"))
		ops.lock_image = fs_posix_lock_image;
	ops.yields = strstr(c->options, "yield_locks");
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	umask(0);
	actor_init(&a, w, index, h->life, &ops, (void *)(uintptr_t)h->mnt, rnd(&seed));
	actor_live(&a);
	_exit(0);
}

void host_start_actors(struct host *h, const struct h_config *c, struct world *w)
{
	for (unsigned i = 0; i < c->nactors; i++) {
		const unsigned index = h->index * c->nactors + i;

		atomic_store(&w->actor[index].paused, false);
		fflush(stdout);
		h->actor[i] = fork();
		if (!h->actor[i])
			act(h, c, w, index);
	}
}

void host_end_actors(struct host *h)
{
	for (unsigned i = 0; i < H_ACTORS; i++)
		if (h->actor[i] > 0)
			kill(h->actor[i], SIGKILL);
	for (unsigned i = 0; i < H_ACTORS; i++) {
		if (h->actor[i] > 0)
			waitpid(h->actor[i], NULL, 0);
		h->actor[i] = 0;
	}
}

int host_ended(struct host *h, int *status)
{
	return waitpid(h->pid, status, WNOHANG) == h->pid;
}

int host_end(struct host *h, int sig)
{
	int status = 0;

	if (h->pid && sig) {
		kill(h->pid, sig);
		if (sig == SIGKILL)
			kill(h->pid, SIGCONT);
	} else if (h->pid) {
		host_end_actors(h);
		while (umount(h->mnt) && errno == EBUSY)
			pace_ms(10);
	}
	if (h->pid)
		waitpid(h->pid, &status, 0);
	host_end_actors(h);
	umount2(h->mnt, MNT_DETACH);
	h->pid = 0;
	return status;
}

bool host_is_among(const struct incarnation *who, const struct incarnation *list, int n)
{
	for (int i = 0; i < n; i++)
		if (list[i].slot == who->slot && list[i].gen == who->gen &&
		    vuuid_equal(&list[i].owner, &who->owner))
			return true;
	return false;
}

void host_print_log(const struct host *h)
{
	char line[400];
	FILE *f = fopen(h->log, "r");
	long end;

	if (!f)
		return;
	fseek(f, 0, SEEK_END);
	end = ftell(f);
	fseek(f, end > 6000 ? end - 6000 : 0, SEEK_SET);
	printf("---- %s\n", h->log);
	while (fgets(line, sizeof(line), f))
		fputs(line, stdout);
	fclose(f);
}
