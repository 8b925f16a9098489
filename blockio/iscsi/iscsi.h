/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* iSCSI: what the URL says, a session with its thread, and commands on their way. */
#ifndef LUNETTE_BLOCKIO_ISCSI_H
#define LUNETTE_BLOCKIO_ISCSI_H

#include <pthread.h>
#include <semaphore.h>

#include "blockio/gate.h"
#include "blockio/scsi/scsi_cmd.h"

#define ISCSI_MAX_PORTALS 8
#define ISCSI_MAX_REDIRECTS 4
#define ISCSI_NAME_MAX 223

struct iscsi_target {
	char portal[ISCSI_MAX_PORTALS][272];    /* HOST:PORT */
	int portals;
	char iqn[ISCSI_NAME_MAX + 1];
	char initiator[ISCSI_NAME_MAX + 1];     /* "": iscsi_initiator_name() */
	unsigned long long isid;                /* 0: random */
	int lun;
	unsigned timeout_ms;                    /* from "?timeout="; 0: the default */
	bool strict_lifetime;                   /* no command gets extra time */
	char user[128], password[128];          /* "": none */
	char name[512];                         /* the URL without them */
};
bool iscsi_is_url(const char *path);
int iscsi_url_parse(const char *url, struct iscsi_target *t, struct err *err);
/* "[USER%PASSWORD@]HOST[:PORT][,...]", as the URL has it; sets the portals and the credentials. */
int iscsi_portals_parse(const char *text, size_t len, struct iscsi_target *t, struct err *err);
/* The secret that bio_hide_secrets() removed from "USER@PORTALS/...", still escaped; or NULL. */
const char *iscsi_hidden_secret(const char *login);
/* If @t has a user but no password, read the password from the user's secret file. */
int iscsi_load_secret(struct iscsi_target *t, struct err *err);
/* This machine's initiator name: that of /etc/iscsi/initiatorname.iscsi, else made of its id. */
void iscsi_initiator_name(char name[ISCSI_NAME_MAX + 1]);

/* ---- a session ---- */

struct isess;
struct abort;
struct scsi_task;

/* A command.  The submitter fills the first part and leaves it alone until done(). */
#define ICMD_IOV 128
struct icmd {
	struct sc_cmd sc;
	bool changes;                   /* something on the device, maybe */
	bool resend;                    /* done twice is as good as done once */
	bool urgent;                    /* a heartbeat may wait for it, so it gets no extra time */
	bool raw;                       /* unit attentions and reservation conflicts are the
	                                   submitter's business, see sc.status */
	unsigned session;               /* only in this one, of isess_number(); 0: any */
	void (*done)(struct icmd *c);   /* on the session's thread: see @result; may submit again */
	/* 0: sc.status and sc.sense tell; the session has retried what can be.  -ENOLINK: not done;
	 * -ETIMEDOUT: nobody knows; -EBADE: fenced; -ENODEV: no such unit any more; other errors */
	int result;
	/* the session's */
	struct isess *sess;
	struct icmd *next, **prev;
	struct scsi_task *task;
	uint64_t deadline, sent_at, not_before;
	uint64_t extra;                 /* ns beyond its lifetime that the target may take to answer */
	unsigned tries;
	unsigned aborted_in;            /* the last session in which it was overdue */
	struct abort *abort;            /* while it's being aborted */
	bool cancelled, conflict;       /* forgotten; last answered by a reservation conflict */
	bool was_sent, was_lost;        /* unanswered so far; once unanswered for good */
	sem_t waiter;
	struct iovec iov[ICMD_IOV];     /* libiscsi writes in it */
};

/* Log in; tries each portal once.  *out is ended by isess_close(). */
int isess_open(const struct iscsi_target *t, unsigned lifetime_ms, struct isess **out,
	       struct err *err);
/* LOGICAL UNIT RESET in a session of its own, because the answer can take minutes.  @address: the LUN as it is sent.
 * -ETIMEDOUT: it was sent, but not answered. */
int iscsi_reset_lun(const struct iscsi_target *t, int address, struct err *err);
/* Logs in and out as @t, which waits for the end of its earlier session.  -ETIMEDOUT: the target is still waiting. */
int iscsi_end_session(const struct iscsi_target *t, struct err *err);
/* sc_lun.end_sessions() through the first portal of @t, whose initiator and ISID are overwritten. */
int iscsi_end_sessions(struct iscsi_target *t, const struct bio_registrant *ports, int n, struct err *err);
/* The same two for the target of @s. */
int isess_reset_lun(const struct isess *s, struct err *err);
int isess_end_sessions(const struct isess *s, unsigned portal, const struct bio_registrant *ports, int n,
		       struct err *err);
struct sc_lun;
/* Logs in once more at each portal that @s left with writes in flight.  Fails while they may still be running. */
int isess_drain(struct isess *s, struct sc_lun *lun, struct err *err);
/* No command may be on its way. */
void isess_close(struct isess *s);
/* From any thread. */
void isess_submit(struct isess *s, struct icmd *c);
/* Submit and wait: @c->result. */
int isess_run(struct isess *s, struct icmd *c);
/* Sessions are numbered; each login begins another, which knows nothing of SCSI-2 reservations. */
unsigned isess_number(const struct isess *s);
/* LUNs from this number on have more than one encoding.  Their session addresses LUN 0 until
 * isess_set_address() gives it the encoding from REPORT LUNS. */
#define ISCSI_FIRST_HIGH_LUN 256
void isess_set_address(struct isess *s, int address);
/* Where it goes, credentials included. */
void isess_target(const struct isess *s, struct iscsi_target *t);
/* A key under which this session is registered; 0: none.  From here on its loss ends everything; when
 * the session goes through another port of the target, it's registered there, too (@aptpl: as it was). */
void isess_set_key(struct isess *s, uint64_t key, bool aptpl);
/* From now on the session reports discontinuities to @gate, and changes nothing while that is closed. */
void isess_set_gate(struct isess *s, struct bio_gate *gate);
/* Others' reservations come and go (SCSI-2): a conflict is waited out. */
void isess_set_patient(struct isess *s, bool patient);
/* The unit is there: should the target deny that later, it's asked again for as long as a command lives. */
void isess_set_known(struct isess *s);
/* COMPARE AND WRITE does what it should, with blocks of so many bytes. */
void isess_set_caw(struct isess *s, uint32_t block_bytes);
void isess_stats(const struct isess *s, struct bio_path_stats *st);

#endif
