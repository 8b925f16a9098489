/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Starting other programs, and file descriptor helpers. */
#ifndef LUNETTE_PROCESS_H
#define LUNETTE_PROCESS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/err.h"

struct proc_params {
	const char *const *argv; /* argv[0] is searched in PATH */
	const char *path;	 /* the program, instead of that search; may be NULL */
	int stdio[3];		 /* replacements for descriptors 0 to 2; 0: inherited */
	const int *keep_fds;	 /* stay open under the same numbers; entries <= 0 are skipped */
	size_t n_keep_fds;
	char *const *environment; /* NAME=VALUE entries to add, up to a NULL; may be NULL */
	bool own_group;		  /* does not receive the terminal's signals */
	int death_signal;	  /* sent when the calling thread ends; 0: none */
	/* Runs in the child before exec, so it must be async-signal-safe.  Returns 0, or -1 with errno set. */
	int (*setup)(const void *ctx);
	const void *ctx;
};

/* Starts a program with no signal blocked.  Fails if it cannot be executed. */
int proc_spawn(const struct proc_params *p, pid_t *pid, struct err *err);
/* Returns the wait status, or -1. */
int proc_wait(pid_t pid);
/* Kills and reaps a child.  Does nothing if @pid is not positive. */
void proc_kill(pid_t pid);
/* Has a signal such as SIGSTOP stopped the process? */
bool proc_is_stopped(pid_t pid);
/* Sets oom_score_adj, which children inherit.  Lowering it needs CAP_SYS_RESOURCE.  Returns 0 or -errno. */
int proc_set_oom_score(pid_t pid, int adjustment);
/* Runs a program to its end.  @out (may be NULL) receives the start of its standard output.  A nonzero exit status
 * is an error that quotes its standard error.  After @timeout_s, the program is killed, but not its children. */
int proc_run_within(const char *const *argv, unsigned timeout_s, char *out, size_t size, struct err *err);
#define PROC_NO_TIMEOUT 0u
#define PROC_TIMEOUT_S 300u /* enough for a mount that has to recover a dead host */
/* The same within PROC_TIMEOUT_S. */
int proc_run(const char *const *argv, char *out, size_t size, struct err *err);
struct proc_limits {
	const char *input;  /* its standard input; NULL: empty */
	unsigned timeout_s; /* then its process group is killed; 0: none */
	size_t max_output;  /* more is an error */
	char *variable;	    /* NAME=VALUE to add to its environment; may be NULL */
	bool is_internal;   /* the user does not know the program, so its errors are given without its name */
};
/* The same within limits.  *@output (may be NULL) receives the standard output; mem_free() it in any case. */
int proc_capture(const char *const *argv, const struct proc_limits *limits, char **output, struct err *err);
/* Continues in a child in a new session.  The parent exits with status 0 when the child calls proc_detached(), and
 * with 1 if the child ends before. */
int proc_detach(int *ready_fd, struct err *err);
/* Also leaves the working directory and the standard streams.  @log_fd becomes the standard error unless it is -1. */
void proc_detached(int ready_fd, int log_fd);
/* Searches PATH for @name unless it has a slash.  NULL: not found.  mem_free() the path. */
char *proc_which(const char *name);
/* Looks for @name in the directory of the running program, then under its prefix (for an installation that was moved),
 * then in @installed_dir.  mem_free() the path. */
char *proc_find_helper(const char *name, const char *installed_dir);
/* The path of the nbdkit plugin @name ("lunette"), in the build directory or where it is installed. */
void proc_find_plugin(const char *name, char *buf, size_t size);

/* Raises the limit of open files, which is usually 1024, as far as it goes. */
void fd_raise_limit(void);
/* Closes *@fd if it is positive, and sets it to -1.  Keeps errno. */
void fd_close(int *fd);
#define FD_AUTO __attribute__((cleanup(fd_close)))
/* Writes all of @buf at @off.  Returns 0 or -errno. */
int fd_pwrite_all(int fd, const void *buf, size_t len, uint64_t off);
/* Waits until @fd is readable or closed; @timeout_ms -1: without a limit. */
bool fd_wait(int fd, int timeout_ms);
/* A connected pair of Unix stream sockets, closed on exec. */
int fd_socketpair(int *a, int *b, struct err *err);

#endif
