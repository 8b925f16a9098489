/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The note in which a host names the clusters that it has changed. */
#include <stdlib.h>
#include <string.h>

#include "tests/lib/suite.h"
#include "vmfs/ondisk/fmt_space_note.h"

#define EDITIONS 300u
#define KEPT 20u
#define MOST_CHANGES 30u

static struct space_note note;

/* For a reader that has followed the editions before that of @change. */
static bool announces(const struct space_range *change)
{
	for (const struct space_range *r = note.range; r < note.range + SPACE_NOTE_RANGES; r++)
		if (r->edition >= change->edition && r->kind == change->kind && r->first <= change->first &&
		    r->end >= change->end)
			return true;
	return false;
}

START_TEST(no_change_is_lost)
{
	static struct space_range changes[EDITIONS * MOST_CHANGES];
	unsigned seed = 1;
	size_t n = 0;

	for (note.edition = 1; note.edition <= EDITIONS; note.edition++) {
		bool complete = true;

		for (unsigned i = 0; i < (_i ? MOST_CHANGES : 2); i++, n++) {
			const uint32_t first = (uint32_t)rand_r(&seed) % 100000;

			changes[n] = (struct space_range){ note.edition, i % 2 ? VMFS_RES_FB : VMFS_RES_SB, first,
							   first + 1 + i };
			space_note_add(&note, changes[n].kind, first, changes[n].end, KEPT);
		}
		for (size_t i = 0; i < n; i++)
			complete &= changes[i].edition <= note.dropped || announces(&changes[i]);
		ck_assert(complete);
		ck_assert(!note.dropped || note.dropped + KEPT < note.edition);
	}
}
END_TEST

START_TEST(any_damage_is_noticed)
{
	uint8_t buf[SPACE_NOTE_BYTES];
	struct space_note read;

	note = (struct space_note){ .slot_voff = 0x300000, .gen = 3, .edition = 9, .dropped = 2 };
	space_note_add(&note, VMFS_RES_FD, 4, 6, KEPT);
	space_note_encode(&note, buf);
	ck_assert_mem_eq(buf, "LUNS\1\0\0\0", 8);
	ck_assert(space_note_decode(buf, &read));
	ck_assert_mem_eq(&read, &note, sizeof(note));
	for (size_t i = 0; i < sizeof(buf); i++) {
		buf[i] ^= 1;
		ck_assert(!space_note_decode(buf, &read));
		buf[i] ^= 1;
	}
	note.range[0].kind = VMFS_RES_KINDS;
	space_note_encode(&note, buf);
	ck_assert(!space_note_decode(buf, &read));
}
END_TEST

int main(void)
{
	Suite *s = suite_create("space_note");
	TCase *t = suite_case(s, "space_note");

	tcase_add_loop_test(t, no_change_is_lost, 0, 2);
	tcase_add_test(t, any_damage_is_noticed);
	return suite_run(s);
}
