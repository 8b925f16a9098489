/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The directory that vmfs recover writes to.  Private to fsck/. */
#ifndef LUNETTE_FSCK_OUTPUT_H
#define LUNETTE_FSCK_OUTPUT_H

#include <limits.h>

#include "common/copy/ranges.h"
#include "vmfs/fs/rescue/catalog.h"

/* A regular file has a suffix until output_finish(). */
struct output_file {
	const struct vmfs_catalog_file *source;
	char *path;	     /* relative to the directory */
	char *link;	     /* the target of a symbolic link */
	uint64_t start, end; /* in the copier's disk; only regular files have a length there */
	uint64_t sum;	     /* copier_sum() of what is copied */
	bool tagged;	     /* its own name was taken */
	bool finished;	     /* it is not needed any more */
};

struct output {
	const char *name;
	int dir;
	struct output_file *files; /* each directory is before its contents */
	size_t count;
	char *resumed;	  /* the state of an interrupted recovery, or NULL */
	bool has_sums;	  /* that state has them; one of release 0.3.0 does not */
	bool lost_writes; /* a flush has failed, so no later state is true */
	uint32_t source;  /* identifies what is copied */
	uint32_t stamp;	  /* changes if the source may have been written */
	struct ranges remaining;
	const struct output_file *current;
	int fd; /* of that one */
};

#define OUTPUT_STATE ".lunette-recover"

/* Creates or locks the directory, and reads its state.  Call output_close() in any case. */
int output_open(struct output *o, const char *name, struct err *err);
void output_close(struct output *o);
/* Reports errno. */
int output_failed(const struct output *o, const char *path, struct err *err);
const char *output_partial_name(const char *path, char name[PATH_MAX]);
/* Sets file->path to a free name in @parent, or to the one that an earlier run chose. */
int output_name(struct output *o, struct output_file *file, const char *parent, struct err *err);
int output_create(struct output *o, const struct output_file *file, struct err *err);
int output_write(struct output *o, const struct output_file *file, const void *buf, size_t len, uint64_t off,
		 struct err *err);
int output_flush(struct output *o, struct err *err);
/* Sets the length, times and final name.  -EFBIG: the output cannot hold that length. */
int output_finish(struct output *o, const struct output_file *file, struct err *err);

/* output_state.c */
void output_load(struct output *o);
/* Allocates o->files, and fills in what an earlier run has saved of them. */
int output_load_files(struct output *o, size_t capacity, struct err *err);
/* Flushes all files, and then saves the state. */
int output_save(struct output *o, struct err *err);
/* Flushes all files, and then removes the state. */
int output_complete(struct output *o, struct err *err);

/* output_resume.c: @fs is the rescue view. */
uint32_t output_source_stamp(const struct vmfs_fs *fs);
/* Keeps what is proven to be a copy of the source, and starts the other files again.  A refusal changes nothing. */
int output_resume(struct output *o, struct vmfs_fs *fs, struct err *err);

#endif
