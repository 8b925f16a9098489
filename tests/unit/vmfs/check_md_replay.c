/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Replay of journals made by hand: what is applied, what is not, what is refused. */
#include <stdlib.h>

#include "common/checked.h"
#include "common/crc.h"
#include "common/mem.h"
#include "tests/lib/fake/md_fake.h"
#include "tests/lib/suite.h"
#include "vmfs/ondisk/fmt_journal.h"

#define VOLUME_BYTES (16u << 20)
#define JOURNAL 0x800000u
#define JOURNAL_BYTES (256u << 10)
#define LOCK_A 0x500000u
#define LOCK_B 0x510000u
#define NEW_LOCK 0x520000u
#define DATA 0x600000u
#define TYPE LOCK_TYPE_FD

static struct vmfs_volume vol;
static struct lkm dead_host, host;
static struct md *md;
static struct err err;
static struct jnl_hdr hdr;
static struct hb dead;
static struct md_recovery rec;
static const struct vuuid uuid = { { 1, 2, 3 } };

#define OK(x) do { int r_ = (x); if (r_) ck_abort_msg("%s: %d %s", #x, r_, err.msg); } while (0)

static void write_header(void)
{
	uint8_t buf[512];

	jnl_hdr_encode(&hdr, buf);
	OK(vmfs_volume_write(&vol, buf, 512, JOURNAL, 0, &err));
}

static void set_up(void)
{
	const struct md_params p = { .vol = &vol, .no_commit_thread = true, .volume_uuid = uuid };
	struct jnl_orphan_rec none = { .count = 0 };
	uint64_t token;
	uint8_t buf[512];

	OK(bio_mem_open(VOLUME_BYTES, 512, &vol.dev, &err));
	fake_host(&dead_host, &vol, 3, 7);
	fake_host(&host, &vol, 4, 1);
	fake_slot(&dead_host, JOURNAL, &dead);
	fake_lock_init(&vol, LOCK_A, TYPE, 4);
	fake_lock_init(&vol, LOCK_B, TYPE, 4);
	OK(lkm_lock(&dead_host, LOCK_A, TYPE, LOCK_EXCLUSIVE, false, &token, &err));
	OK(lkm_lock(&dead_host, LOCK_B, TYPE, LOCK_EXCLUSIVE, false, &token, &err));
	ck_assert_uint_eq(token, 5);
	OK(md_open(&p, &md, &err));
	memset(&hdr, 0, sizeof(hdr));
	OK(jnl_layout_init(&hdr.l, JOURNAL_BYTES, 512, &err));
	hdr.id = (struct jnl_id){ uuid, dead.addr, dead.gen };
	hdr.voff = JOURNAL;
	hdr.bytes = JOURNAL_BYTES;
	hdr.start_seq = 1;
	write_header();
	jnl_orphan_encode(&hdr.id, &none, buf);
	for (uint32_t o = 0; o < hdr.l.orphan_bytes; o += 512)
		OK(vmfs_volume_write(&vol, buf, 512, JOURNAL + hdr.l.orphan_off + o, 0, &err));
	memset(&rec, 0, sizeof(rec));
}

static void tear_down(void)
{
	mem_free(rec.orphans);
	md_close(md);
	bio_close(vol.dev);
}

/* ---- batches by hand ---- */

#define MAX 8
static struct batch {
	uint64_t seq;
	struct jnl_guard guards[MAX];
	struct jnl_entry entries[MAX];
	struct jnl_range revokes[MAX];
	size_t ng, ne, nr;
	uint8_t images[MAX * 512];
} b;

static void batch(uint64_t seq)
{
	memset(&b, 0, sizeof(b));
	b.seq = seq;
}

static uint32_t guard(uint64_t voff, uint64_t token)
{
	b.guards[b.ng] = (struct jnl_guard){ .voff = voff, .token = token, .type = TYPE };
	return (uint32_t)b.ng++;
}

static void entry(uint64_t voff, uint32_t g, unsigned char c)
{
	b.entries[b.ne] = (struct jnl_entry){ .voff = voff, .guard = g };
	memset(b.images + b.ne++ * 512, c, 512);
}

/* Returns its length in the half. */
static size_t put(void)
{
	static uint8_t buf[(MAX + 4) * 512];
	const size_t desc = jnl_desc_bytes(512, b.ng, b.ne, b.nr), images = b.ne * 512;

	for (size_t i = 0; i < b.ne; i++)
		b.entries[i].crc = crc32c(0, b.images + i * 512, 512);
	jnl_desc_encode(&hdr.id, 512, b.seq, b.guards, b.ng, b.entries, b.ne, b.revokes, b.nr, buf);
	memcpy(buf + desc, b.images, images);
	jnl_commit_encode(&hdr.id, 512, b.seq, b.ne, jnl_crc(&hdr.id, buf, desc + images),
			  buf + desc + images);
	OK(vmfs_volume_write(&vol, buf, desc + images + 512, JOURNAL + hdr.l.half_off[b.seq & 1], 0,
			     &err));
	return desc + images + 512;
}

static int replay(void)
{
	mem_free(rec.orphans);
	return md_replay(md, &host, &dead, JOURNAL_BYTES, &rec, &err);
}

static unsigned at(uint64_t voff)
{
	uint8_t buf[512];

	OK(vmfs_volume_read(&vol, buf, 512, round_down(voff, 512), &err));
	return buf[voff % 512];
}

static uint64_t writes(void)
{
	struct bio_stats st;

	bio_stats(vol.dev, &st);
	return st.writes + st.zeroes + st.compare_writes + st.discards;
}

/* Refused, naming @where, with nothing written. */
static void refused(const char *where)
{
	const uint64_t before = writes();
	int r = replay();

	ck_assert_msg(r == -EUCLEAN || r == -EOPNOTSUPP, "%d %s", r, err.msg);
	ck_assert_msg(strstr(err.msg, where) != NULL, "\"%s\" lacks %s", err.msg, where);
	ck_assert_uint_eq(writes(), before);
}

START_TEST(two_batches_are_applied_in_order)
{
	uint8_t c;

	OK(md_read(md, NULL, MD_UNGUARDED, DATA, &c, 1, &err));       /* now in the cache */
	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	entry(DATA + 512, 0, 'b');
	put();
	batch(5);
	entry(DATA + 512, guard(LOCK_A, 5), 'c');
	entry(DATA + 1024, guard(LOCK_B, 5), 'd');
	put();
	OK(replay());
	ck_assert_uint_eq(rec.batches, 2);
	ck_assert_uint_eq(rec.applied, 4);
	ck_assert_uint_eq(at(DATA), 'a');
	ck_assert_uint_eq(at(DATA + 512), 'c');
	ck_assert_uint_eq(at(DATA + 1024), 'd');
	OK(md_read(md, NULL, MD_UNGUARDED, DATA, &c, 1, &err));
	ck_assert_uint_eq(c, 'a');
}
END_TEST

START_TEST(a_revoke_holds_back_the_older_batch_only)
{
	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	entry(DATA + 512, 0, 'b');
	put();
	batch(5);
	entry(DATA + 1024, guard(LOCK_A, 5), 'c');
	b.revokes[b.nr++] = (struct jnl_range){ DATA + 512, 1024 };
	put();
	OK(replay());
	ck_assert_uint_eq(at(DATA), 'a');
	ck_assert_uint_eq(at(DATA + 512), 0);
	ck_assert_uint_eq(at(DATA + 1024), 'c');
	ck_assert_uint_eq(rec.revoked, 1);
}
END_TEST

START_TEST(our_journal_may_be_where_the_dead_host_freed_metadata)
{
	OK(md_start_journal(md, &host, DATA, JOURNAL_BYTES, &err));
	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	put();
	ck_assert_int_eq(replay(), -EUCLEAN);
	batch(5);
	entry(DATA + JOURNAL_BYTES, guard(LOCK_A, 5), 'b');
	b.revokes[b.nr++] = (struct jnl_range){ DATA, JOURNAL_BYTES };
	put();
	OK(replay());
	ck_assert_uint_eq(at(DATA + JOURNAL_BYTES), 'b');
	ck_assert_uint_ne(at(DATA), 'a');
}
END_TEST

START_TEST(a_released_guard_means_that_all_before_is_in_place)
{
	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	put();
	batch(5);
	entry(DATA + 512, guard(LOCK_A, 5), 'b');
	entry(DATA + 1024, guard(LOCK_B, 5), 'c');
	put();
	OK(lkm_unlock(&dead_host, LOCK_B, TYPE, 5, &err));
	OK(replay());
	ck_assert_uint_eq(rec.batches, 0);
	ck_assert_uint_eq(rec.skipped, 3);
	ck_assert_uint_eq(at(DATA), 0);
	ck_assert_uint_eq(at(DATA + 512), 0);
}
END_TEST

START_TEST(a_guard_of_another_host_with_the_same_token_is_not_the_dead_ones)
{
	uint64_t token;

	fake_lock_init(&vol, LOCK_B, TYPE, 4);
	OK(lkm_lock(&host, LOCK_B, TYPE, LOCK_EXCLUSIVE, false, &token, &err));
	batch(4);
	entry(DATA, guard(LOCK_B, 5), 'a');
	put();
	OK(replay());
	ck_assert_uint_eq(at(DATA), 0);
}
END_TEST

START_TEST(a_guard_older_than_its_record_drops_the_batch_and_what_follows)
{
	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	put();
	batch(5);
	entry(DATA + 512, guard(LOCK_A, 5), 'b');
	entry(DATA + 1024, guard(LOCK_B, 6), 'c');
	put();
	OK(replay());
	ck_assert_uint_eq(rec.batches, 1);
	ck_assert_uint_eq(at(DATA), 'a');
	ck_assert_uint_eq(at(DATA + 512), 0);

	batch(4);
	entry(DATA, guard(LOCK_A, 6), 'x');
	put();
	OK(replay());
	ck_assert_uint_eq(rec.batches, 0);
	ck_assert_uint_eq(at(DATA), 'a');
}
END_TEST

/* Entry and guard of a new object's lock, held by the dead host; its image may be bent. */
static struct lock_rec put_new_lock(uint64_t voff)
{
	struct lock_rec lock = { .type = TYPE, .addr = voff, .token = 9, .mode = LOCK_EXCLUSIVE,
				 .hb_addr = dead.addr, .hb_gen = dead.gen, .owner = dead.owner };
	const uint32_t g = guard(voff, 9);

	b.guards[g].flags = JNL_GUARD_NEW;
	entry(voff, g, 0);
	b.entries[b.ne - 1].lock = true;
	lock_encode(&lock, b.images + (b.ne - 1) * 512);
	entry(DATA + 512, g, 'n');
	return lock;
}

START_TEST(the_lock_of_a_new_object_comes_with_its_batch)
{
	struct lock_rec lock;

	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	put_new_lock(NEW_LOCK);
	put();
	OK(replay());                           /* over what is no lock */
	fake_lock_read(&vol, NEW_LOCK, &lock);
	ck_assert_uint_eq(lock.token, 9);
	ck_assert_int_eq(lock.mode, LOCK_EXCLUSIVE);
	ck_assert_uint_eq(at(DATA + 512), 'n');
	ck_assert_uint_eq(rec.applied, 3);
	OK(replay());
	ck_assert_uint_eq(rec.applied, 2);
	fake_lock_init(&vol, NEW_LOCK, TYPE, 8);        /* an earlier object's */
	OK(replay());
	fake_lock_read(&vol, NEW_LOCK, &lock);
	ck_assert_uint_eq(lock.token, 9);
}
END_TEST

START_TEST(a_new_lock_given_back_means_that_its_batch_is_in_place)
{
	struct lock_rec lock;

	fake_lock_init(&vol, NEW_LOCK, TYPE, 10);
	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	put_new_lock(NEW_LOCK);
	put();
	OK(replay());
	ck_assert_uint_eq(rec.batches, 0);
	ck_assert_uint_eq(at(DATA), 0);
	fake_lock_read(&vol, NEW_LOCK, &lock);
	ck_assert_uint_eq(lock.token, 10);
}
END_TEST

START_TEST(a_new_lock_may_come_with_the_batch_before)
{
	batch(4);
	put_new_lock(NEW_LOCK);
	put();
	batch(5);
	entry(DATA + 512, guard(NEW_LOCK, 9), 'x');
	put();
	OK(replay());
	ck_assert_uint_eq(rec.batches, 2);
	ck_assert_uint_eq(at(DATA + 512), 'x');
	OK(replay());
	ck_assert_uint_eq(rec.batches, 2);

	fake_lock_init(&vol, NEW_LOCK, TYPE, 8);        /* with another token: never durable */
	batch(5);
	entry(DATA + 512, guard(NEW_LOCK, 11), 'y');
	put();
	OK(replay());
	ck_assert_uint_eq(rec.batches, 1);
	ck_assert_uint_eq(at(DATA + 512), 'n');
}
END_TEST

START_TEST(a_new_lock_that_is_not_the_dead_hosts_is_refused)
{
	struct lock_rec lock;

	for (int i = 0; i < 4; i++) {
		batch(4);
		entry(DATA, guard(LOCK_A, 5), 'a');
		lock = put_new_lock(NEW_LOCK);
		switch (i) {
		case 0: lock = (struct lock_rec){ .type = TYPE, .addr = NEW_LOCK, .token = 9 }; break;
		case 1: lock.hb_gen += 2; break;
		case 2: lock.hb_addr += 512; break;
		case 3: lock.addr += 512; break;
		}
		lock_encode(&lock, b.images + 512);
		put();
		refused("0x520000");
	}
}
END_TEST

START_TEST(targets_that_cannot_be_metadata_are_refused)
{
	static const struct { uint64_t voff; const char *text; } bad[] = {
		{ 0, "0+" }, { 0x200000, "0x200000" }, { 0x300000, "0x300000" },
		{ 0x3ffe00, "0x3ffe00" }, { JOURNAL, "0x800000" },
		{ JOURNAL + JOURNAL_BYTES - 512, "0x83fe00" },
		{ VOLUME_BYTES, "0x1000000" }, { UINT64_MAX - 511, "0xfffffffffffffe00" },
		{ LOCK_A, "0x500000" },
	};

	for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
		batch(4);
		entry(DATA, guard(LOCK_A, 5), 'a');
		entry(bad[i].voff, 0, 'b');
		put();
		refused(bad[i].text);
	}
	for (size_t i = 0; i < ARRAY_LEN(bad) - 1; i++) {
		batch(4);
		entry(DATA, guard(LOCK_A, 5), 'a');
		guard(bad[i].voff, 5);
		put();
		refused(bad[i].text);
		batch(4);
		entry(DATA, guard(LOCK_A, 5), 'a');
		b.revokes[b.nr++] = (struct jnl_range){ bad[i].voff, 512 };
		put();
		refused(bad[i].text);
	}
	batch(4);
	b.revokes[b.nr++] = (struct jnl_range){ DATA, UINT64_MAX - 511 };
	put();
	refused("0x600000");
	batch(4);       /* without a lock, outside of the orphan table */
	entry(DATA, JNL_GUARD_SELF, 'a');
	put();
	refused("0x600000");
	batch(4);
	entry(JOURNAL + hdr.l.half_off[0], JNL_GUARD_SELF, 'a');
	put();
	refused("0x809000");
}
END_TEST

START_TEST(a_guard_that_is_no_lock_is_refused)
{
	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	guard(DATA + 0x10000, 5);
	put();
	refused("0x610000");
}
END_TEST

START_TEST(batches_that_do_not_follow_each_other_are_refused)
{
	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	put();
	batch(7);
	entry(DATA, guard(LOCK_A, 5), 'b');
	put();
	refused("0x800000");
}
END_TEST

START_TEST(a_batch_with_any_flipped_bit_does_not_count)
{
	size_t len;
	uint8_t c[512];

	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	b.revokes[b.nr++] = (struct jnl_range){ DATA + 512, 512 };
	len = put();
	for (size_t i = 0; i < len; i++) {
		const uint64_t sector = JOURNAL + hdr.l.half_off[0] + round_down(i, 512);

		if (i >= len - 512 + 32)
			break;                          /* unused rest of the commit record */
		OK(vmfs_volume_read(&vol, c, 512, sector, &err));
		c[i % 512] ^= (uint8_t)(1u << i % 8);
		OK(vmfs_volume_write(&vol, c, 512, sector, 0, &err));
		OK(replay());
		ck_assert_msg(!rec.batches, "byte %zu", i);
		c[i % 512] ^= (uint8_t)(1u << i % 8);
		OK(vmfs_volume_write(&vol, c, 512, sector, 0, &err));
	}
	OK(replay());
	ck_assert_uint_eq(rec.batches, 1);
}
END_TEST

START_TEST(nothing_of_another_incarnation_or_volume_counts)
{
	struct jnl_hdr good = hdr;

	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	hdr.id.gen = 5;
	put();                          /* left by an earlier incarnation */
	hdr.id.gen = 7;
	hdr.id.volume.b[0] ^= 1;
	b.seq = 5;
	put();                          /* copied from another volume */
	hdr = good;
	OK(replay());
	ck_assert_uint_eq(rec.batches, 0);
	b.seq = 4;
	put();
	hdr.start_seq = 5;              /* older than the journal's start */
	write_header();
	OK(replay());
	ck_assert_uint_eq(rec.batches, 0);
	ck_assert_uint_eq(at(DATA), 0);
}
END_TEST

START_TEST(a_header_with_any_flipped_bit_is_refused_or_foreign)
{
	uint8_t c[512];

	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	put();
	OK(vmfs_volume_read(&vol, c, 512, JOURNAL, &err));
	for (size_t bit = 0; bit < 512 * 8; bit += 3) {
		c[bit / 8] ^= (uint8_t)(1u << bit % 8);
		OK(vmfs_volume_write(&vol, c, 512, JOURNAL, 0, &err));
		if (bit < 32) {
			OK(replay());
			ck_assert(rec.foreign);
		} else {
			refused("0x800000");
		}
		c[bit / 8] ^= (uint8_t)(1u << bit % 8);
	}
	ck_assert_uint_eq(at(DATA), 0);
}
END_TEST

START_TEST(a_header_that_says_something_else_is_refused)
{
	const struct jnl_hdr good = hdr;

	hdr.id.gen++;
	write_header();
	refused("generation 8");
	hdr = good;
	hdr.id.slot_voff += 512;
	write_header();
	refused("0x300800");
	hdr = good;
	hdr.id.volume.b[5]++;
	write_header();
	refused("another volume");
	hdr = good;
	hdr.bytes *= 2;
	write_header();
	refused("524288");
	hdr = good;
	hdr.l.half_off[1] -= 512;
	write_header();
	refused("layout");
	hdr = good;
	hdr.l.half_bytes = UINT32_MAX;
	write_header();
	refused("layout");
	hdr = good;
	hdr.l.unit = 4096;
	write_header();
	refused("4096");
}
END_TEST

START_TEST(journals_outside_the_volume_are_refused)
{
	static const uint64_t bad[] = { 0x300000, VOLUME_BYTES, VOLUME_BYTES - 512,
					UINT64_MAX - 511, JOURNAL + 1 };

	for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
		dead.journal_voff = bad[i];
		refused("0x300600");    /* the slot */
	}
	dead.journal_voff = 0;
	OK(replay());
}
END_TEST

START_TEST(orphans_are_handed_over_as_the_replay_leaves_them)
{
	struct jnl_orphan_rec o = { .count = 2, .orphan = { { 0x100, 1 }, { 0x200, 2 } } };
	const uint64_t voff = JOURNAL + hdr.l.orphan_off + 512;
	uint8_t buf[512];

	jnl_orphan_encode(&hdr.id, &o, buf);
	OK(vmfs_volume_write(&vol, buf, 512, voff, 0, &err));
	OK(replay());
	ck_assert_uint_eq(rec.norphans, 2);
	ck_assert_uint_eq(rec.orphans[1].fd_addr, 0x200);
	ck_assert_uint_eq(rec.orphans[1].generation, 2);
	o.count = 1;
	batch(4);
	entry(voff, JNL_GUARD_SELF, 0);
	jnl_orphan_encode(&hdr.id, &o, b.images);
	put();
	OK(replay());
	ck_assert_uint_eq(rec.norphans, 1);
	ck_assert_uint_eq(rec.orphans[0].fd_addr, 0x100);

	buf[0x21] ^= 1;
	batch(6);
	OK(vmfs_volume_write(&vol, buf, 512, voff + 512, 0, &err));
	ck_assert_int_eq(replay(), -EUCLEAN);
	ck_assert_ptr_null(rec.orphans);
}
END_TEST

START_TEST(no_lease_no_write)
{
	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	put();
	host.lease = false;
	ck_assert_int_eq(replay(), -ESTALE);
	ck_assert_uint_eq(at(DATA), 0);
}
END_TEST

/* Checksums right, anything else random: an error or a replay, never a write where none may be. */
START_TEST(senseless_batches_with_right_checksums_do_no_harm)
{
	static uint8_t half[64 * 512], zero[0x100000], now[0x100000];
	const uint64_t seeds = getenv("LUNETTE_SEEDS") ? strtoull(getenv("LUNETTE_SEEDS"), NULL, 0) : 1;
	const size_t desc = 512, crc_at = offsetof(struct jnl_desc_disk, crc);
	uint32_t x = 99;

	for (uint64_t i = 0; i < seeds * 3000; i++) {
		batch(4);
		entry(DATA, guard(LOCK_A, 5), 'a');
		entry(DATA + 512, guard(LOCK_B, 5), 'b');
		b.revokes[b.nr++] = (struct jnl_range){ DATA + 0x2000, 512 };
		put();
		OK(vmfs_volume_read(&vol, half, 4 * 512, JOURNAL + hdr.l.half_off[0], &err));
		for (unsigned k = 0; k < 3; k++) {
			x = x * 1103515245 + 12345;
			half[x >> 8 & 0xff] = (uint8_t)(x % 3 ? x >> 20 : x >> 31 ? 0xff : 0);
		}
		le32_put(half + crc_at, 0);
		le32_put(half + crc_at, jnl_crc(&hdr.id, half, desc));
		jnl_commit_encode(&hdr.id, 512, le64_at(half + 8), le32_at(half + 0x24),
				  jnl_crc(&hdr.id, half, desc + 1024), half + desc + 1024);
		OK(vmfs_volume_write(&vol, half, 4 * 512, JOURNAL + hdr.l.half_off[0], 0, &err));
		replay();
		if (i % 500)
			continue;
		OK(vmfs_volume_read(&vol, now, sizeof(now), 0x300000, &err));
		ck_assert_mem_eq(now, zero, sizeof(now));       /* heartbeats */
		OK(vmfs_volume_read(&vol, now, 0x100000, 0x200000, &err));
		ck_assert_mem_eq(now, zero, sizeof(now));       /* descriptor */
		OK(vmfs_volume_read(&vol, now, hdr.l.orphan_off, JOURNAL, &err));
		ck_assert_uint_eq(le32_at(now), JNL_MAGIC);
	}
}
END_TEST

static int probe(bool *content)
{
	return md_journal_probe(&vol, JOURNAL, JOURNAL_BYTES, content, &err);
}

START_TEST(probe_tells_ours_from_idle_from_foreign)
{
	uint8_t zero[512] = { 0 }, buf[4096] = { 0 };
	bool content;

	ck_assert_int_eq(probe(&content), 1);
	ck_assert(!content);
	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	put();
	ck_assert_int_eq(probe(&content), 1);
	ck_assert(content);
	OK(vmfs_volume_write(&vol, zero, 512, JOURNAL, 0, &err));
	ck_assert_int_eq(probe(&content), 0);
	ck_assert(!content);
	OK(replay());
	ck_assert(!rec.foreign && !rec.batches);
	buf[0x340] = 1;         /* an open transaction of another implementation */
	OK(vmfs_volume_write(&vol, buf, 4096, JOURNAL, 0, &err));
	ck_assert_int_eq(probe(&content), 0);
	ck_assert(content);

	memset(buf, 0, sizeof(buf));
	le32_put(buf, 0x4A364F54);
	le16_put(buf + 4, 0xFFFF);
	for (uint64_t o = 4096; o < JOURNAL_BYTES; o += 4096)
		OK(vmfs_volume_write(&vol, buf, 4096, JOURNAL + o, 0, &err));
	le32_put(buf, 0x46534A36);
	OK(vmfs_volume_write(&vol, buf, 4096, JOURNAL, 0, &err));
	ck_assert_int_eq(probe(&content), 0);
	ck_assert(!content);
	OK(vmfs_volume_write(&vol, zero, 512, JOURNAL + 3 * 4096, 0, &err));
	ck_assert_int_eq(probe(&content), 0);
	ck_assert(content);
	ck_assert_int_eq(md_journal_probe(&vol, VOLUME_BYTES - 4096, JOURNAL_BYTES, &content, &err),
			 -EUCLEAN);
}
END_TEST

START_TEST(every_failing_allocation_is_an_error_and_the_next_try_works)
{
	uint64_t n = 0;
	int r;

	batch(4);
	entry(DATA, guard(LOCK_A, 5), 'a');
	put();
	do {
		mem_fail_nth(++n);
		r = replay();
		mem_fail_nth(0);
		ck_assert_msg(!r || r == -ENOMEM, "%d %s", r, err.msg);
	} while (r);
	ck_assert_uint_gt(n, 4);
	ck_assert_uint_eq(at(DATA), 'a');
}
END_TEST

int main(void)
{
	Suite *s = suite_create("md replay");
	TCase *t = suite_case(s, "replay");

	tcase_add_checked_fixture(t, set_up, tear_down);
	tcase_add_test(t, two_batches_are_applied_in_order);
	tcase_add_test(t, a_revoke_holds_back_the_older_batch_only);
	tcase_add_test(t, our_journal_may_be_where_the_dead_host_freed_metadata);
	tcase_add_test(t, a_released_guard_means_that_all_before_is_in_place);
	tcase_add_test(t, a_guard_of_another_host_with_the_same_token_is_not_the_dead_ones);
	tcase_add_test(t, a_guard_older_than_its_record_drops_the_batch_and_what_follows);
	tcase_add_test(t, the_lock_of_a_new_object_comes_with_its_batch);
	tcase_add_test(t, a_new_lock_given_back_means_that_its_batch_is_in_place);
	tcase_add_test(t, a_new_lock_may_come_with_the_batch_before);
	tcase_add_test(t, a_new_lock_that_is_not_the_dead_hosts_is_refused);
	tcase_add_test(t, targets_that_cannot_be_metadata_are_refused);
	tcase_add_test(t, a_guard_that_is_no_lock_is_refused);
	tcase_add_test(t, batches_that_do_not_follow_each_other_are_refused);
	tcase_add_test(t, a_batch_with_any_flipped_bit_does_not_count);
	tcase_add_test(t, nothing_of_another_incarnation_or_volume_counts);
	tcase_add_test(t, a_header_with_any_flipped_bit_is_refused_or_foreign);
	tcase_add_test(t, a_header_that_says_something_else_is_refused);
	tcase_add_test(t, journals_outside_the_volume_are_refused);
	tcase_add_test(t, orphans_are_handed_over_as_the_replay_leaves_them);
	tcase_add_test(t, no_lease_no_write);
	tcase_add_test(t, senseless_batches_with_right_checksums_do_no_harm);
	tcase_add_test(t, probe_tells_ours_from_idle_from_foreign);
	tcase_add_test(t, every_failing_allocation_is_an_error_and_the_next_try_works);
	return suite_run(s);
}
