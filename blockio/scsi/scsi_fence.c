/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Fencing by persistent reservations (locking.md 2.1, 2.5). */
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "blockio/scsi/scsi_lio.h"
#include "blockio/scsi/scsi_lun.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/mem.h"

#define KEYS_BYTES 32768
#define NOBODY 0x6c756e657474653fu      /* a key that nobody has: not of the form of hosts' keys */

/* PR OUT.  0 or a result; *v says why. */
static int pr_out(struct sc_lun *lun, enum sc_pr_out what, uint64_t key, uint64_t service_key,
		  bool aptpl, enum sc_verdict *v)
{
	uint8_t param[SC_PR_PARAM_BYTES];
	struct sc_cmd c;
	struct iovec iov;

	for (int n = 0;; n++) {
		int r;

		sc_pr_out(&c, what, SC_PR_WR_EX_ALL, key, service_key, aptpl, param);
		sc_data(&c, &iov, param);
		r = sc_lun_run(lun, &c, SC_RUN_CHANGES | SC_RUN_ONCE | SC_RUN_RAW, v);
		if ((r != -EAGAIN && c.sense.key != SC_KEY_HARDWARE) || n == 16)
			return r;
	}
}

/* Returns how many there are, *keys is allocated; or a negative errno. */
static int read_keys(struct sc_lun *lun, uint64_t **keys, uint32_t *generation, struct err *err)
{
	uint8_t *buf = mem_zalloc(KEYS_BYTES);
	struct sc_cmd c;
	struct iovec v;
	int n;

	*keys = mem_zalloc(KEYS_BYTES);
	if (!buf || !*keys) {
		n = err_set(err, ERR_NOMEM, "%s: no memory for reservation keys", lun->name);
	} else {
		sc_pr_in(&c, SC_PR_READ_KEYS, KEYS_BYTES);
		sc_data(&c, &v, buf);
		n = sc_lun_run(lun, &c, 0, NULL);
		if (n)
			n = err_sys(err, -n, "%s: READ KEYS", lun->name);
		else
			n = sc_pr_keys_parse(buf, c.moved, generation, *keys, KEYS_BYTES / 8 - 1);
		if (n > KEYS_BYTES / 8 - 1)
			n = -EUCLEAN;
		if (n == -EUCLEAN)
			err_set(err, ERR_CORRUPT, "%s: READ KEYS: invalid response, or more than %d keys", lun->name, KEYS_BYTES / 8 - 1);
	}
	mem_free(buf);
	if (n < 0) {
		mem_free(*keys);
		*keys = NULL;
	}
	return n;
}

/* 1: @key is registered; 0: not; or a negative errno. */
static int is_registered(struct sc_lun *lun, uint64_t key, struct err *err)
{
	uint64_t *keys;
	int n = read_keys(lun, &keys, NULL, err), found = 0;

	for (int i = 0; i < n; i++)
		if (keys[i] == key)
			found = 1;
	mem_free(keys);
	return n < 0 ? n : found;
}

static int read_reservation(struct sc_lun *lun, struct sc_pr_reservation *rv, struct err *err)
{
	uint8_t buf[256] = { 0 };
	struct sc_cmd c;
	struct iovec v;
	int r;

	sc_pr_in(&c, SC_PR_READ_RESERVATION, sizeof(buf));
	sc_data(&c, &v, buf);
	r = sc_lun_run(lun, &c, 0, NULL);
	if (r)
		return err_sys(err, -r, "%s: READ RESERVATION", lun->name);
	if (sc_pr_reservation_parse(buf, c.moved, rv))
		return err_set(err, ERR_CORRUPT, "%s: READ RESERVATION: invalid response", lun->name);
	return 0;
}

bool sc_lun_is_reserved(struct sc_lun *lun)
{
	struct sc_pr_reservation rv;

	return lun->can_fence && !lun->key && !read_reservation(lun, &rv, NULL) && rv.held;
}

/* The key, kept through restarts of the target; or without that, where it's allowed. */
static int put_key(struct sc_lun *lun, uint64_t key, struct err *err)
{
	enum sc_verdict v;
	int r = pr_out(lun, SC_PR_REGISTER_IGNORE, 0, key, true, &v);

	lun->aptpl = !r;
	if (r && v == SC_UNSUPPORTED && lun->allow_volatile)
		r = pr_out(lun, SC_PR_REGISTER_IGNORE, 0, key, false, &v);
	else if (r && v == SC_UNSUPPORTED)
		return err_set(err, ERR_UNSUPPORTED, "%s: the target does not keep registrations "
			       "through a restart (APTPL)", lun->name);
	return r ? err_sys(err, -r, "%s: REGISTER AND IGNORE EXISTING KEY: %s", lun->name,
			   sc_verdict_to_str(v)) : 0;
}

/* Hold the reservation with all others; and is PREEMPT AND ABORT there, tried on a key of nobody? */
static int hold(struct sc_lun *lun, uint64_t key, struct err *err)
{
	struct sc_pr_reservation rv = { 0 };
	enum sc_verdict v;
	int r = pr_out(lun, SC_PR_RESERVE, key, 0, false, &v);

	if (r && v != SC_RESERVED)
		return err_sys(err, -r, "%s: RESERVE (write exclusive, all registrants): %s",
			       lun->name, sc_verdict_to_str(v));
	r = read_reservation(lun, &rv, err);
	if (r)
		return r;
	if (!rv.held || rv.type != SC_PR_WR_EX_ALL)
		return err_set(err, ERR_RESERVATION, "%s: %s of type %u: write exclusive, all "
			       "registrants (7) is expected", lun->name,
			       rv.held ? "another initiator's reservation" : "no reservation, but one",
			       rv.type);
	r = pr_out(lun, SC_PR_PREEMPT_ABORT, key, NOBODY, false, &v);
	if (r && v != SC_RESERVED)
		return err_set(err, ERR_UNSUPPORTED, "%s: no PREEMPT AND ABORT: %s", lun->name,
			       sc_verdict_to_str(v));
	r = is_registered(lun, key, err);
	return r == 1 ? 0 : r < 0 ? r :
		err_set(err, ERR_RESERVATION, "%s: our key %#" PRIx64 " was taken away at once",
			lun->name, key);
}

static void know(struct sc_lun *lun, uint64_t key)
{
	lun->key = key;
	if (key)
		lun->older = key;
	if (lun->registered)
		lun->registered(lun->ctx, key, lun->aptpl);
}

static unsigned session_of(const struct sc_lun *lun)
{
	return lun->session ? lun->session(lun->ctx) : 0;
}

/* An older key of ours, that other ports of the target may still have. */
static int drop_older(struct sc_lun *lun, uint64_t key, struct err *err)
{
	enum sc_verdict v;
	int r;

	if (!lun->older || lun->older == key)
		return 0;
	r = is_registered(lun, lun->older, err);
	if (r == 1) {
		pr_out(lun, SC_PR_PREEMPT, key, lun->older, false, &v);
		r = is_registered(lun, lun->older, err);
	}
	return r == 1 ? err_set(err, ERR_RESERVATION, "%s: our older key %#" PRIx64 " can't be taken "
				"away", lun->name, lun->older) : r;
}

/* Until it was all done in one session: another one may go through another port of the target, and only
 * from know() on it's looked after there. */
static int do_register(struct sc_lun *lun, uint64_t key, struct err *err)
{
	unsigned session;
	int r;

	know(lun, 0);
	for (int n = 0; n < 8; n++) {
		session = session_of(lun);
		r = put_key(lun, key, err);
		if (r)
			return r;
		r = hold(lun, key, err);
		if (!r)
			r = drop_older(lun, key, err);
		if (!r)
			know(lun, key);
		if (session_of(lun) == session)
			break;
		know(lun, 0);
		r = err_set(err, ERR_PATH_LOST, "%s: sessions come and go", lun->name);
	}
	if (r)
		pr_out(lun, SC_PR_REGISTER_IGNORE, 0, 0, lun->aptpl, &(enum sc_verdict){ SC_OK });
	return r;
}

/* The last one takes the reservation along: some targets leave it behind, held by nobody.  Who comes
 * just then finds it held, or gets it back at once. */
static void leave_reservation(struct sc_lun *lun, uint64_t key)
{
	enum sc_verdict v;
	uint64_t *keys;
	int n = read_keys(lun, &keys, NULL, NULL);

	if (n >= 0)
		mem_free(keys);
	if (n != 1 || pr_out(lun, SC_PR_RELEASE, key, 0, false, &v))
		return;
	n = read_keys(lun, &keys, NULL, NULL);
	if (n >= 0)
		mem_free(keys);
	if (n != 1)
		pr_out(lun, SC_PR_RESERVE, key, 0, false, &v);
}

/* Registrations of ours through other ports of the target, which can't be reached there any more: this
 * one takes another key for its last moments, and takes the old one from them.  Returns the key that
 * it has then. */
static uint64_t leave_other_ports(struct sc_lun *lun, uint64_t key)
{
	const uint64_t last = ~key;
	enum sc_verdict v;
	uint64_t *keys;
	int n = read_keys(lun, &keys, NULL, NULL), ours = 0;

	for (int i = 0; i < n; i++)
		ours += keys[i] == key;
	if (n >= 0)
		mem_free(keys);
	if (ours < 2)
		return key;
	/* With multipath, this can fail on one path and succeed on another. */
	if (pr_out(lun, SC_PR_REGISTER, key, last, lun->aptpl, &v) && is_registered(lun, last, NULL) != 1)
		return key;
	pr_out(lun, SC_PR_PREEMPT, last, key, false, &v);
	return last;
}

static int do_unregister(struct sc_lun *lun, struct err *err)
{
	uint64_t key = lun->key;
	enum sc_verdict v;
	int r;

	if (!key)
		return 0;
	know(lun, 0);
	key = leave_other_ports(lun, key);
	leave_reservation(lun, key);
	/* The APTPL bit of the last REGISTER applies to the keys of all hosts. */
	r = pr_out(lun, SC_PR_REGISTER, key, 0, lun->aptpl, &v);
	if (r && v == SC_RESERVED)              /* it isn't there any more */
		r = 0;
	return r ? err_sys(err, -r, "%s: end of registration %#" PRIx64, lun->name, key) : 0;
}

/* Until it is gone; a PREEMPT whose outcome is unknown is simply sent again: the key names one
 * incarnation, it hits nobody else. */
static int preempt(struct sc_lun *lun, uint64_t victim, bool *aborted, struct err *err)
{
	/* LIO aborts the wrong commands, and can deadlock on them (format/sharing.md). */
	const enum sc_pr_out what = sc_lun_is_lio(lun) ? SC_PR_PREEMPT : SC_PR_PREEMPT_ABORT;
	const uint64_t end = clock_boot_ns() + 2ull * lun->lifetime_ms * 1000000;
	bool good = false, unsent;
	int r;

	if (!lun->key)
		return err_set(err, ERR_RESERVATION, "%s: only a registered host can fence others",
			       lun->name);
	do {
		enum sc_verdict v;

		r = pr_out(lun, what, lun->key, victim, false, &v);
		if (r && v != SC_RESERVED && r != -ETIMEDOUT && r != -ENOLINK)
			return err_sys(err, -r, "%s: PREEMPT AND ABORT of %#" PRIx64 ": %s",
				       lun->name, victim, sc_verdict_to_str(v));
		good = good || !r;
		*aborted = good && what == SC_PR_PREEMPT_ABORT;
		unsent = r == -ENOLINK;
		r = is_registered(lun, lun->key, err);
		if (r == 0)
			return err_set(err, ERR_RESERVATION, "%s: our own registration %#" PRIx64
				       " is gone", lun->name, lun->key);
		if (r == -EBADE)
			return r;               /* so the session has found out */
		if (r == 1)
			r = is_registered(lun, victim, err);
		if (r == 0)
			return 0;
	} while (clock_boot_ns() < end);
	if (r > 0 && unsent)
		return err_set(err, ERR_PATH_LOST, "%s: cannot fence key %#" PRIx64 ": the target is too slow or not "
			       "reachable; check the storage and its network", lun->name, victim);
	return r < 0 ? r : err_set(err, good ? ERR_IO : ERR_RESERVATION, "%s: key %#" PRIx64
				   " is still registered after PREEMPT AND ABORT", lun->name, victim);
}

/* Without the reservation, the LUN accepts writes from hosts that have no key. */
static int ensure_reserved(struct sc_lun *lun, bool *was_open, struct err *err)
{
	struct sc_pr_reservation rv;
	int r = read_reservation(lun, &rv, err);

	if (r)
		return r;
	if (rv.held && rv.type != SC_PR_WR_EX_ALL)
		return err_set(err, ERR_RESERVATION, "%s: another initiator holds a reservation of type %u", lun->name,
			       rv.type);
	*was_open = !rv.held;
	r = rv.held ? 0 : pr_out(lun, SC_PR_RESERVE, lun->key, 0, false, NULL);
	if (r == -EBADE)                /* the key is gone again, or another host was faster */
		r = -EAGAIN;
	return r ? err_sys(err, -r, "%s: RESERVE (write exclusive, all registrants)", lun->name) : 0;
}

/* With names where the target has them. */
int sc_lun_registrants(struct sc_lun *lun, struct bio_registrant *list, int max)
{
	const int room = KEYS_BYTES / 24;       /* of one without a name */
	MEM_AUTO struct sc_pr_holder *h = mem_calloc((size_t)room, sizeof(*h));
	MEM_AUTO uint8_t *buf = mem_zalloc(KEYS_BYTES);
	struct sc_cmd c;
	struct iovec v;
	int n;

	if (!h || !buf)
		return -ENOMEM;
	sc_pr_in(&c, SC_PR_FULL_STATUS, KEYS_BYTES);
	sc_data(&c, &v, buf);
	n = sc_lun_run(lun, &c, 0, NULL);
	if (!n)
		n = sc_pr_full_parse(buf, c.moved, h, room);
	for (int i = 0; i < n && i < max; i++) {
		list[i] = (struct bio_registrant){ .key = h[i].key, .holds = h[i].holds,
						   .target_port = h[i].target_port };
		memcpy(list[i].initiator, h[i].initiator, sizeof(list[i].initiator));
	}
	return n;
}

/*
 * LIO's reset skips the commands of a connection that has closed, but a login in its place waits for them.  That is
 * done twice: the victim can log in and write until it is preempted, and afterwards a host that takes over from this
 * one cannot find its ports.
 */
static int preempt_on_lio(struct sc_lun *lun, uint64_t victim, bool *aborted, struct err *err)
{
	int r = sc_lio_note_sessions(lun, victim, err);

	if (!r)
		r = sc_lio_end_sessions(lun, false, err);
	if (!r)
		r = preempt(lun, victim, aborted, err);
	if (!r)
		r = sc_lio_end_sessions(lun, true, err);
	return r;
}

/* Waits for the commands of a victim that this host's PREEMPT did not abort. */
static int drain(struct sc_lun *lun, struct err *err)
{
	struct err why;
	const int r = lun->reset ? lun->reset(lun->ctx, &why) : 0;

	if (!r)
		return 0;
	if (r == -ETIMEDOUT || sc_lun_is_lio(lun))
		return err_set(err, ERR_PATH_LOST, "cannot end the commands of the fenced host, so its recovery waits: "
			       "%.600s", why.msg);
	/* On other targets, the event that removed the key has ended them, and the reset is a precaution. */
	log_warn("blockio", "cannot reset the LUN after fencing: %s", why.msg);
	return 0;
}

static int do_kill(struct sc_lun *lun, uint64_t victim, struct err *err)
{
	bool aborted = false, was_open = false;
	int r;

	if (sc_lun_is_lio(lun) && lun->end_sessions && lun->key)
		r = preempt_on_lio(lun, victim, &aborted, err);
	else
		r = preempt(lun, victim, &aborted, err);
	if (!r)
		r = ensure_reserved(lun, &was_open, err);
	if (!r && (was_open || !aborted))
		r = drain(lun, err);
	return r;
}

int sc_lun_find_key(void *ctx, enum bio_gate_key *key, struct err *err)
{
	struct sc_lun *lun = ctx;
	struct sc_pr_reservation rv = { 0 };
	int r;

	*key = BIO_KEY_NONE;
	if (!lun->key)
		return 0;
	r = is_registered(lun, lun->key, err);
	if (r == 1)
		r = read_reservation(lun, &rv, err);
	*key = rv.held && rv.type == SC_PR_WR_EX_ALL ? BIO_KEY_PRESENT : BIO_KEY_MISSING;
	return r;
}

int sc_lun_restore_key(void *ctx, struct err *err)
{
	struct sc_lun *lun = ctx;
	const int r = pr_out(lun, SC_PR_REGISTER_IGNORE, 0, lun->key, lun->aptpl, NULL);
	bool was_open;

	if (r)
		return err_sys(err, r == -EBADE ? EAGAIN : -r, "REGISTER AND IGNORE EXISTING KEY");
	return ensure_reserved(lun, &was_open, err);
}

void sc_lun_remove_key(void *ctx)
{
	struct sc_lun *lun = ctx;

	(void)pr_out(lun, SC_PR_REGISTER, lun->key, 0, lun->aptpl, NULL);
}

static int do_keys(struct sc_lun *lun, uint64_t *out, int max, struct err *err)
{
	uint64_t *keys;
	int n = read_keys(lun, &keys, NULL, err);

	for (int i = 0; i < n && i < max; i++)
		out[i] = keys[i];
	mem_free(keys);
	return n;
}

static int do_list(struct sc_lun *lun, struct bio_registrant *list, int max, unsigned *type,
		   struct err *err)
{
	struct sc_pr_reservation rv;
	uint64_t *keys;
	int r = read_reservation(lun, &rv, err), n;

	if (r)
		return r;
	*type = rv.held ? rv.type : 0;
	n = sc_lun_registrants(lun, list, max);
	if (n >= 0)
		return n;
	n = read_keys(lun, &keys, NULL, err);
	for (int i = 0; i < n && i < max; i++)
		list[i] = (struct bio_registrant){
			.key = keys[i],
			.holds = rv.held && (rv.type == SC_PR_WR_EX_ALL || rv.key == keys[i]),
		};
	if (n >= 0)
		mem_free(keys);
	return n;
}

/* Would a write of ours be let through?  A compare-write of what nobody has there tells. */
static int may_write(struct sc_lun *lun)
{
	const uint32_t bs = lun->cap.block_size;
	MEM_AUTO uint8_t *two = mem_zalloc(2 * (size_t)bs);
	enum sc_verdict v;
	struct iovec iov;
	struct sc_cmd c;
	int r;

	if (!two)
		return -ENOMEM;
	for (uint32_t i = 0; i < 2 * bs; i++)
		two[i] = (uint8_t)(0xa5 ^ (i % bs) * 29);
	for (int n = 0; n < 16; n++) {
		sc_compare_and_write(&c, 0, 1, bs, false);
		sc_data(&c, &iov, two);
		r = sc_lun_run(lun, &c, SC_RUN_CHANGES | SC_RUN_ONCE | SC_RUN_RAW, &v);
		if (r != -EAGAIN)
			break;
	}
	return v == SC_OK || v == SC_MISCOMPARE ? 1 : v == SC_RESERVED ? 0 : r ? r : -EIO;
}

/* Registering a key once more in its own place changes nothing, and goes well only for the nexus that has
 * it.  Targets are known (istgt) that then forget others: so it's tried only when the unit, which is
 * reserved for registered hosts, would let us write. */
static int do_mine(struct sc_lun *lun, uint64_t *mine, struct err *err)
{
	struct sc_pr_reservation rv;
	uint64_t *keys;
	int r = lun->key ? 0 : read_reservation(lun, &rv, err), n;

	if (r || lun->key || !rv.held || rv.type != SC_PR_WR_EX_ALL ||
	    atomic_load(&lun->atomic) != BIO_ATOMIC_CAW || may_write(lun) != 1)
		return r;
	n = read_keys(lun, &keys, NULL, err);
	for (int i = 0; i < n && !*mine; i++) {
		enum sc_verdict v;

		if (pr_out(lun, SC_PR_REGISTER, keys[i], keys[i], true, &v) && v == SC_UNSUPPORTED &&
		    lun->allow_volatile)
			pr_out(lun, SC_PR_REGISTER, keys[i], keys[i], false, &v);
		if (v == SC_OK)
			*mine = keys[i];
	}
	if (n >= 0)
		mem_free(keys);
	return n < 0 ? n : 0;
}

static int has_aptpl(struct sc_lun *lun, struct err *err)
{
	uint8_t buf[8] = { 0 };
	struct sc_pr_caps caps;
	struct sc_cmd c;
	struct iovec v;
	int r;

	sc_pr_in(&c, SC_PR_CAPABILITIES, sizeof(buf));
	sc_data(&c, &v, buf);
	r = sc_lun_run(lun, &c, 0, NULL);
	if (r && r != -EOPNOTSUPP)
		return err_sys(err, -r, "%s: REPORT CAPABILITIES", lun->name);
	return !r && !sc_pr_caps_parse(buf, c.moved, &caps) && caps.aptpl;
}

int sc_lun_fence(struct sc_lun *lun, const struct fence_arg *arg, struct err *err)
{
	int r = -EINVAL;

	pthread_mutex_lock(&lun->mtx);
	switch (arg->verb) {
	case FENCE_REGISTER: r = do_register(lun, arg->key, err); break;
	case FENCE_UNREGISTER: r = do_unregister(lun, err); break;
	case FENCE_KILL: r = do_kill(lun, arg->key, err); break;
	case FENCE_KEYS: r = do_keys(lun, arg->keys, arg->max, err); break;
	case FENCE_LIST: r = do_list(lun, arg->list, arg->max, arg->type, err); break;
	case FENCE_MINE: r = do_mine(lun, arg->keys, err); break;
	case FENCE_APTPL: r = has_aptpl(lun, err); break;
	}
	pthread_mutex_unlock(&lun->mtx);
	return r;
}
