/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Descriptors: what is read, what is refused, what stays. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/checked.h"
#include "common/mem.h"
#include "snapshot/vmdk/desc.h"
#include "tests/lib/rnd.h"
#include "tests/lib/suite.h"

static struct err err;
static struct vmdk_desc d;

#define ok(call) ck_assert_msg((call) == 0, "%s", err.msg)

/* As published of an ESX host. */
static const char base[] =
	"# Disk DescriptorFile\n"
	"version=1\n"
	"encoding=\"UTF-8\"\n"
	"CID=5352cace\n"
	"parentCID=ffffffff\n"
	"isNativeSnapshot=\"no\"\n"
	"createType=\"vmfs\"\n"
	"\n"
	"# Extent description\n"
	"RW 268435456 VMFS \"sql-flat.vmdk\"\n"
	"\n"
	"# The Disk Data Base \n"
	"#DDB\n"
	"\n"
	"ddb.adapterType = \"lsilogic\"\n"
	"ddb.unknownThing = \"keep = me\"\n"
	"ddb.thinProvisioned = \"1\"\n"
	"ddb.longContentID = \"0123456789abcdef012345675352cace\"\n";

static void parse(const char *text)
{
	ok(vmdk_desc_parse(text, strlen(text), &d, &err));
}

static void is_text(const char *expected)
{
	char *text;
	size_t len;

	ok(vmdk_desc_text(&d, &text, &len, &err));
	ck_assert_uint_eq(len, strlen(text));
	ck_assert_str_eq(text, expected);
	mem_free(text);
}

START_TEST(reads_what_esx_writes)
{
	parse(base);
	ck_assert_uint_eq(d.version, 1);
	ck_assert_uint_eq(d.cid, 0x5352cace);
	ck_assert_uint_eq(d.parent_cid, VMDK_NO_PARENT);
	ck_assert_int_eq(d.type, VMDK_T_VMFS);
	ck_assert(d.thin);
	ck_assert_uint_eq(d.next, 1);
	ck_assert_uint_eq(d.sectors, 268435456);
	ck_assert_str_eq(d.ext[0].file, "sql-flat.vmdk");
	ck_assert_str_eq(vmdk_desc_get(&d, "DDB.unknownthing"), "keep = me");
	is_text(base);
	vmdk_desc_fini(&d);
}
END_TEST

START_TEST(names_are_utf8)
{
	static const char form[] = "# Disk DescriptorFile\nversion=1\nencoding=\"%s\"\nCID=1\nparentCID=ffffffff\n"
				   "createType=\"vmfs\"\nRW 2048 VMFS \"%s-flat.vmdk\"\n";
	char text[512];

	snprintf(text, sizeof(text), form, "windows-1252", "disqu\xe9");
	parse(text);
	ck_assert_str_eq(d.ext[0].file, "disqu\xc3\xa9-flat.vmdk");
	ck_assert_str_eq(vmdk_desc_get(&d, "encoding"), "UTF-8");
	vmdk_desc_fini(&d);
	snprintf(text, sizeof(text), form, "UTF-8", "disqu\xc3\xa9");
	parse(text);
	ck_assert_str_eq(d.ext[0].file, "disqu\xc3\xa9-flat.vmdk");
	vmdk_desc_fini(&d);
	snprintf(text, sizeof(text), form, "nonsense", "disqu\xe9");
	ck_assert_int_ne(vmdk_desc_parse(text, strlen(text), &d, &err), 0);
	ck_assert_ptr_nonnull(strstr(err.msg, "nonsense"));
}
END_TEST

START_TEST(changes_in_place)
{
	MEM_AUTO char *expected = NULL;
	char *at;

	parse(base);
	ok(vmdk_desc_set_hex(&d, "CID", 0x1, &err));
	ok(vmdk_desc_set(&d, "ddb.thinProvisioned", NULL, &err));
	ck_assert_uint_eq(d.cid, 1);
	ck_assert(!d.thin);
	expected = mem_strdup(base);
	memcpy(strstr(expected, "5352cace"), "00000001", 8);
	at = strstr(expected, "ddb.thin");
	memmove(at, strstr(at, "ddb.long"), strlen(strstr(at, "ddb.long")) + 1);
	is_text(expected);
	vmdk_desc_fini(&d);
}
END_TEST

START_TEST(adds_where_it_belongs)
{
	char *text;

	parse(base);
	ok(vmdk_desc_set(&d, "version", "3", &err));
	ok(vmdk_desc_set(&d, "changeTrackPath", "sql-ctk.vmdk", &err));
	ok(vmdk_desc_set(&d, "ddb.deletable", "true", &err));
	ok(vmdk_desc_text(&d, &text, NULL, &err));
	ck_assert_ptr_nonnull(strstr(text, "sql-flat.vmdk\"\n\n# Change Tracking File\nchangeTrackPath=\"sql-ctk.vmdk\"\n\n# The Disk"));
	ck_assert_ptr_nonnull(strstr(text, "\"lsilogic\"\nddb.deletable = \"true\"\n"));
	mem_free(text);
	ok(vmdk_desc_set(&d, "changeTrackPath", NULL, &err));
	ok(vmdk_desc_set(&d, "version", "1", &err));
	ok(vmdk_desc_set(&d, "ddb.deletable", NULL, &err));
	is_text(base);
	ck_assert_int_eq(vmdk_desc_set(&d, "ddb.comment", "a\"b", &err), -EINVAL);
	vmdk_desc_fini(&d);
}
END_TEST

/* What vmkfstools and a snapshot of ESXi 7.0.3 wrote (published by the OpenVmfs project), but for the hardware version,
 * which is that of the host; ours for the same ids. */
START_TEST(writes_what_esx_writes)
{
	static const char flat[] =
		"# Disk DescriptorFile\nversion=1\nencoding=\"UTF-8\"\nCID=7b555d49\nparentCID=ffffffff\n"
		"createType=\"vmfs\"\n\n# Extent description\nRW 819200 VMFS \"grow-flat.vmdk\"\n\n"
		"# The Disk Data Base \n#DDB\n\nddb.adapterType = \"lsilogic\"\nddb.geometry.cylinders = \"400\"\n"
		"ddb.geometry.heads = \"64\"\nddb.geometry.sectors = \"32\"\n"
		"ddb.longContentID = \"86302488ef9e9993a27536a37b555d49\"\nddb.thinProvisioned = \"1\"\n"
		"ddb.uuid = \"60 00 C2 99 08 86 42 97-b2 9d a2 4f 9b c0 1f 4a\"\nddb.virtualHWVersion = \"13\"\n";
	static const char child[] =
		"# Disk DescriptorFile\nversion=1\nencoding=\"UTF-8\"\nCID=dd4a9120\nparentCID=7b555d49\n"
		"createType=\"seSparse\"\nparentFileNameHint=\"grow.vmdk\"\n# Extent description\n"
		"RW 819200 SESPARSE \"grow-000001-sesparse.vmdk\"\n\n# The Disk Data Base \n#DDB\n\n"
		"ddb.grain = \"8\"\nddb.longContentID = \"57d9fc23957269fab3777f4edd4a9120\"\n";
	static const uint8_t random[32] = {
		0x88, 0x24, 0x30, 0x86, 0x93, 0x99, 0x9e, 0xef, 0xa3, 0x36, 0x75, 0xa2, 0x49, 0x5d, 0x55, 0x7b,
		0, 0, 0, 9, 0x08, 0x86, 0x42, 0x97, 0xb2, 0x9d, 0xa2, 0x4f, 0x9b, 0xc0, 0x1f, 0x4a
	};
	static const uint8_t written[16] = { 0x23, 0xfc, 0xd9, 0x57, 0xfa, 0x69, 0x72, 0x95, 0x4e, 0x7f, 0x77, 0xb3,
					     0x20, 0x91, 0x4a, 0xdd };
	struct vmdk_extent x = { .type = VMDK_X_VMFS, .sectors = 819200,
				 .file = (char *)(uintptr_t)"grow-flat.vmdk" };
	struct vmdk_desc_new n = { .type = VMDK_T_VMFS, .ext = &x, .next = 1, .thin = true, .random = random };
	struct vmdk_desc parent;

	ok(vmdk_desc_make(&n, &d, &err));
	is_text(flat);
	parent = d;
	x = (struct vmdk_extent){ .type = VMDK_X_SESPARSE, .sectors = 819200,
				  .file = (char *)(uintptr_t)"grow-000001-sesparse.vmdk" };
	n = (struct vmdk_desc_new){ .type = VMDK_T_SESPARSE, .ext = &x, .next = 1, .parent = &parent,
				    .parent_hint = "grow.vmdk", .random = random };
	ok(vmdk_desc_make(&n, &d, &err));
	ok(vmdk_desc_set_content_id(&d, written, &err));
	is_text(child);
	vmdk_desc_fini(&d);
	vmdk_desc_fini(&parent);
}
END_TEST

START_TEST(makes_children)
{
	struct vmdk_extent x = { .type = VMDK_X_VMFS_SPARSE, .sectors = 268435456,
				 .file = (char *)(uintptr_t)"sql-000001-delta.vmdk" };
	uint8_t random[32] = { 1, 2, 3 };
	struct vmdk_desc_new n = { .type = VMDK_T_VMFS_SPARSE, .ext = &x, .next = 1, .parent = &d,
				   .parent_hint = "sql.vmdk", .random = random };
	struct vmdk_desc c;

	parse(base);
	ok(vmdk_desc_make(&n, &c, &err));
	ck_assert_uint_eq(c.cid, d.cid);
	ck_assert_uint_eq(c.parent_cid, d.cid);
	ck_assert_str_eq(vmdk_desc_get(&c, "parentFileNameHint"), "sql.vmdk");
	ck_assert_str_eq(vmdk_desc_get(&c, "ddb.longContentID"),
			 vmdk_desc_get(&d, "ddb.longContentID"));
	vmdk_desc_fini(&d);
	d = c;
	ok(vmdk_desc_set_content_id(&d, random, &err));
	ck_assert_uint_ne(d.cid, d.parent_cid);
	vmdk_desc_fini(&d);
}
END_TEST

static const struct { const char *from, *to; int error; } bad[] = {
	{ "version=1", "version=7", -EOPNOTSUPP },
	{ "version=1", "version=1x", -EUCLEAN },
	{ "version=1\n", "", -EUCLEAN },
	{ "CID=5352cace\np", "CID=5352cace\nCID=1\np", -EUCLEAN },
	{ "CID=5352cace\np", "CID=5352cacef\np", -EUCLEAN },
	{ "CID=5352cace\np", "p", -EUCLEAN },
	{ "parentCID=ffffffff", "parentCID=12345678", -EUCLEAN },       /* and no hint */
	{ "\"vmfs\"", "\"vmfsNew\"", -EOPNOTSUPP },
	{ "createType=\"vmfs\"\n", "", -EUCLEAN },
	{ "createType=\"vmfs\"", "createType=\"vmfs", -EUCLEAN },
	{ "268435456", "0", -EUCLEAN },
	{ "268435456", "-1", -EUCLEAN },
	{ "268435456", "99999999999999999999999", -EUCLEAN },
	{ "RW 268435456", "RW 133143986177", -EUCLEAN },
	{ " VMFS ", " VMFSX ", -EOPNOTSUPP },
	{ "\"sql-flat.vmdk\"", "sql-flat.vmdk", -EUCLEAN },
	{ "\"sql-flat.vmdk\"", "\"sql-flat.vmdk", -EUCLEAN },
	{ "sql-flat", "../sql-flat", -EUCLEAN },
	{ "sql-flat", "/etc/sql-flat", -EUCLEAN },
	{ "sql-flat", "a/../../b", -EUCLEAN },
	{ "sql-flat", "sql\tflat", -EUCLEAN },
	{ "flat.vmdk\"", "flat.vmdk\" 1", -EUCLEAN },
	{ "RW 2684", "RX 2684", -EUCLEAN },
	{ "RW 268435456 VMFS \"sql-flat.vmdk\"\n", "", -EUCLEAN },
	{ "encoding", "encryptionKeys=\"x\"\nencoding", -EOPNOTSUPP },
	{ "ddb.unknownThing", "ddb.iofilters = \"vmwarevmcrypt\"\nddb.x", -EOPNOTSUPP },
	{ "ddb.unknownThing", "", -EUCLEAN },
	{ "encoding=", "encoding ", -EUCLEAN },
};

START_TEST(refuses)
{
	const char *at = strstr(base, bad[_i].from);
	char text[2048];
	int r;

	ck_assert_ptr_nonnull(at);
	snprintf(text, sizeof(text), "%.*s%s%s", (int)(at - base), base, bad[_i].to,
		 at + strlen(bad[_i].from));
	r = vmdk_desc_parse(text, strlen(text), &d, &err);
	ck_assert_msg(r == bad[_i].error, "'%s' for '%s': %d %s", bad[_i].to, bad[_i].from, r,
		      err.msg);
}
END_TEST

START_TEST(takes_other_spellings)
{
	parse("\r\n  # disk descriptorfile\r\nVERSION = 3\r\ncid=1a\r\nparentcid=FFFFFFFF\r\n"
	      "createtype=\"TwoGbMaxExtentFlat\"\r\n# extents\r\n rw 100 flat \"a\" 5\r\n"
	      "RDONLY 50 ZERO\r\n");
	ck_assert_uint_eq(d.version, 3);
	ck_assert_uint_eq(d.cid, 0x1a);
	ck_assert_uint_eq(d.sectors, 150);
	ck_assert_uint_eq(d.ext[0].offset, 5);
	ck_assert_int_eq(d.ext[1].access, VMDK_RDONLY);
	ck_assert_ptr_null(d.ext[1].file);
	vmdk_desc_fini(&d);
	/* embedded: NULs behind it */
	ok(vmdk_desc_parse(base, sizeof(base), &d, &err));
	vmdk_desc_fini(&d);
	ck_assert_int_eq(vmdk_desc_parse("# Disk DescriptorFile\n\0x", 24, &d, &err), -EUCLEAN);
}
END_TEST

START_TEST(geometry_as_esx)
{
	static const struct { uint64_t sectors; const char *adapter; unsigned c, h, s; } geo[] = {
		{ 1048576, "lsilogic", 512, 64, 32 }, { 83886080, "lsilogic", 5221, 255, 63 },
		{ 268435456, "buslogic", 16709, 255, 63 }, { 41943040, "ide", 41610, 16, 63 },
		{ 75497472, "ide", 74898, 16, 63 }, { 2097152, "lsilogic", 512, 128, 32 },
	};

	for (size_t i = 0; i < ARRAY_LEN(geo); i++) {
		struct vmdk_extent x = { .type = VMDK_X_VMFS, .sectors = geo[i].sectors,
					 .file = (char *)(uintptr_t)"x" };

		parse(base);
		ok(vmdk_desc_set_extents(&d, &x, 1, &err));
		ok(vmdk_desc_set_adapter(&d, geo[i].adapter, &err));
		ck_assert_uint_eq((unsigned)atoi(vmdk_desc_get(&d, "ddb.geometry.cylinders")), geo[i].c);
		ck_assert_uint_eq((unsigned)atoi(vmdk_desc_get(&d, "ddb.geometry.heads")), geo[i].h);
		ck_assert_uint_eq((unsigned)atoi(vmdk_desc_get(&d, "ddb.geometry.sectors")), geo[i].s);
		vmdk_desc_fini(&d);
	}
}
END_TEST

/* Bytes changed at random: refused in words, or what is read survives being written. */
START_TEST(survives_damage)
{
	for (uint64_t seed = 1; seed <= 3000; seed++) {
		uint64_t rng = seed;
		char text[sizeof(base)], *out, *again;
		size_t len = sizeof(base) - 1, n;

		memcpy(text, base, sizeof(base));
		for (uint64_t k = rnd(&rng) % 4 + 1; k > 0; k--)
			text[rnd(&rng) % len] = (char)(rnd(&rng) % 3 ? ' ' + rnd(&rng) % 95 : rnd(&rng));
		err.msg[0] = '\0';
		if (vmdk_desc_parse(text, len, &d, &err)) {
			ck_assert_msg(err.msg[0], "seed %llu", (unsigned long long)seed);
			continue;
		}
		ok(vmdk_desc_text(&d, &out, &n, &err));
		vmdk_desc_fini(&d);
		ok(vmdk_desc_parse(out, n, &d, &err));
		ok(vmdk_desc_text(&d, &again, NULL, &err));
		ck_assert_str_eq(out, again);
		vmdk_desc_fini(&d);
		mem_free(out);
		mem_free(again);
	}
}
END_TEST

START_TEST(ignores_the_end_that_qemu_leaves)
{
	char text[sizeof(base) + 16] = "";

	memcpy(text, base, sizeof(base));
	memcpy(text + sizeof(base), base + strlen(base) - _i, (size_t)_i);
	ok(vmdk_desc_parse(text, sizeof(text), &d, &err));
	is_text(base);
	vmdk_desc_fini(&d);
	text[sizeof(base)] = '#';
	ck_assert_int_ne(vmdk_desc_parse(text, sizeof(text), &d, &err), 0);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("snap_desc");
	TCase *t = suite_case(s, "descriptor");

	tcase_add_test(t, reads_what_esx_writes);
	tcase_add_test(t, names_are_utf8);
	tcase_add_test(t, changes_in_place);
	tcase_add_test(t, adds_where_it_belongs);
	tcase_add_test(t, writes_what_esx_writes);
	tcase_add_test(t, makes_children);
	tcase_add_loop_test(t, refuses, 0, ARRAY_LEN(bad));
	tcase_add_test(t, takes_other_spellings);
	tcase_add_loop_test(t, ignores_the_end_that_qemu_leaves, 1, 7);
	tcase_add_test(t, geometry_as_esx);
	tcase_add_test(t, survives_damage);
	return suite_run(s);
}
