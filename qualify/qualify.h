/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tests on a spare LUN whether an array is fit for a shared datastore (doc/shared-datastore.md). */
#ifndef LUNETTE_QUALIFY_H
#define LUNETTE_QUALIFY_H

#include "blockio/blockio.h"
#include "common/progress.h"

#define QUALIFY_MAX_HOSTS 16u
#define QUALIFY_NAME_BYTES 64
#define QUALIFY_TEXT_BYTES 320
#define QUALIFY_LIO_ADVICE                                                                                       \
	"set emulate_tas=0 on the LIO backstore before exporting it, and give all hosts the same CHAP account; " \
	"otherwise a host's recovery is slow or cannot complete"

/* ---- trials by one host ---- */

#define QUALIFY_TRIAL_KEY 0x4c756e6574746521ull
#define QUALIFY_SCRATCH_AT (8ull << 20)

/* Marks a blank LUN, so that the data of an interrupted trial is recognized later.  -EPERM: it has a host's key, a
 * qualification, or data at its ends or in samples between them; nothing was written. */
int qualify_claim_spare(struct bio_dev *dev, struct err *err);
/* Fills @len bytes (at most 4 MiB) at QUALIFY_SCRATCH_AT, applies @op to the middle half and verifies the result.  @op
 * is BIO_WRITE, BIO_WRITE_ZEROES or BIO_DISCARD. */
int qualify_try(struct bio_dev *dev, enum bio_op op, size_t len, struct err *err);
/* Makes the LUN blank again. */
int qualify_release_spare(struct bio_dev *dev, struct err *err);

/* ---- the qualification ---- */

/* The values of these two are stored on the LUN. */
enum qualify_check {
	QUALIFY_ATS,
	QUALIFY_ZEROING,
	QUALIFY_UNMAP,
	QUALIFY_FENCING,
	QUALIFY_FAULT,
	QUALIFY_DURABILITY,
	QUALIFY_KEYS,
	QUALIFY_IDENTITY,
	QUALIFY_PAUSE,
	QUALIFY_CHECKS,
};
/* From best to worst. */
enum qualify_grade {
	QUALIFY_UNTESTED,
	QUALIFY_PASSED,
	QUALIFY_LIMITED,
	QUALIFY_INCOMPLETE,
	QUALIFY_FAILED,
};

const char *qualify_check_to_str(enum qualify_check check);
const char *qualify_grade_to_str(enum qualify_grade grade);

struct qualify_params {
	const char *device;
	unsigned hosts;	     /* 2 to QUALIFY_MAX_HOSTS */
	unsigned duration_s; /* of the workload */
	unsigned timeout_s;  /* for another host, or for the array to return */
	const struct progress *progress;
	void (*announce)(void *ctx, const char *phase); /* may be NULL */
	void *ctx;
};

struct qualify_result {
	enum qualify_grade grade;
	char text[QUALIFY_TEXT_BYTES];
};

struct qualify_host {
	char name[QUALIFY_NAME_BYTES];
	uint64_t writes, pause_ms, faults; /* of the workload; the longest pause */
};

/* Contains no credentials. */
struct qualify_report {
	enum qualify_grade verdict;
	struct bio_identity identity;
	uint64_t size_bytes;
	enum bio_cache write_cache;		     /* of a mount with default options */
	const char *advice;			     /* static, or NULL */
	struct qualify_result check[QUALIFY_CHECKS]; /* the worst of all hosts */
	struct qualify_host host[QUALIFY_MAX_HOSTS];
	unsigned hosts;	     /* 0: they did not meet, and the report is empty */
	bool needs_cleaning; /* qualify_clean(), or another run */
};

/* Runs this host's part.  0: it ran to its end, whatever the verdict.  After an error, @report has the results so far.
 * -EPERM: the LUN is not spare; -EBUSY: another qualification is running. */
int qualify_run(const struct qualify_params *params, struct qualify_report *report, struct err *err);
/* Removes the data and keys of an interrupted run.  Refuses as qualify_run() does. */
int qualify_clean(const struct qualify_params *params, struct err *err);

#endif
