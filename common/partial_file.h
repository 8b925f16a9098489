/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* An output file that gets its name only when it is complete. */
#ifndef LUNETTE_PARTIAL_FILE_H
#define LUNETTE_PARTIAL_FILE_H

#include "common/err.h"

struct partial_file {
	int fd; /* empty, and open for reading and writing */
	int dir;
	char *name;
	char *temp; /* NULL: the directory is not writable, so the existing file is overwritten in place */
};

/*
 * Start a regular file that will replace @name, which is relative to @dir as in openat(2). Until then it is called
 * lunette-PID-N.partial. @follow: if @name is a symbolic link, replace its target.
 */
int partial_file_open(struct partial_file *f, int dir, const char *name, bool follow, struct err *err);
/* Both end @f in any case. The data is not flushed. */
int partial_file_commit(struct partial_file *f, struct err *err);
void partial_file_discard(struct partial_file *f);

/* Like rename(2), but fails with EEXIST if @to exists.  Also works on NTFS, NFS and FAT. */
int partial_file_publish(const char *from, const char *to);

#endif
