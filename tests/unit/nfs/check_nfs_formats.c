/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Addresses of shares, and the stored forms of sectors and list entries. */
#include <check.h>
#include <stdlib.h>

#include "common/checked.h"
#include "common/mix.h"
#include "nfs/state/state.h"

START_TEST(addresses_have_one_normal_form)
{
	static const char *const cases[][2] = {
		{ "nfs://nas/vol/vms", "nfs://nas/vol/vms" },
		{ "NFS://NAS.example.org:/vol//My VMs/", "nfs://nas.example.org/vol/My VMs" },
		{ "192.0.2.7:/", "nfs://192.0.2.7/" },
		{ "[2001:DB8::1]:/a", "nfs://[2001:db8::1]/a" },
		{ "nas:/a?mountport=2&nfsport=1", "nfs://nas/a?nfsport=1&mountport=2" },
	};
	struct nas_url url, again;

	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		ck_assert_msg(nas_is_url(cases[i][0]), "%s", cases[i][0]);
		ck_assert_int_eq(nas_url_parse(cases[i][0], &url, NULL), 0);
		ck_assert_str_eq(url.text, cases[i][1]);
		ck_assert_int_eq(nas_url_parse(url.text, &again, NULL), 0);
		ck_assert_str_eq(again.text, url.text);
	}
}
END_TEST

START_TEST(other_texts_are_no_addresses)
{
	static const char *const devices[] = { "/dev/sdb", "iscsi://array/iqn/0", "./nas:/a", "disk.img", "" };
	static const char *const wrong[] = { "nfs://",		 "nfs://nas",	     "nfs:///a",
					     "nfs://nas:2049/a", "nfs://nas/a/../b", "nfs://u@nas/a",
					     "nfs://nas/a?v=4",	 "nfs://nas/a\n",    "nfs://nas/a?nfsport=65536" };
	struct nas_url url;

	for (size_t i = 0; i < ARRAY_LEN(devices); i++)
		ck_assert_msg(!nas_is_url(devices[i]), "%s", devices[i]);
	for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
		ck_assert_msg(nas_url_parse(wrong[i], &url, NULL) == -EINVAL, "%s", wrong[i]);
}
END_TEST

START_TEST(sectors_of_any_density_come_back)
{
	uint8_t image[NAS_SECTOR], back[NAS_SECTOR];
	char text[NAS_PACKED_TEXT];

	for (uint64_t density = 0; density <= NAS_SECTOR; density++) {
		size_t len;

		for (uint64_t i = 0; i < NAS_SECTOR; i++) {
			const uint64_t random = mix_u64(density * NAS_SECTOR + i);

			image[i] = random % NAS_SECTOR < density ? (uint8_t)(random >> 32 | 1) : 0;
		}
		len = nas_pack(density, image, text);
		ck_assert_int_eq(nas_unpack(text, back), 1);
		ck_assert_mem_eq(back, image, NAS_SECTOR);
		text[len - 4] = '\0';
		ck_assert_int_eq(nas_unpack(text, back), -1);
	}
	nas_pack(7, NULL, text);
	ck_assert_int_eq(nas_unpack(text, back), 0);
	ck_assert_int_eq(nas_unpack(".DS_Store", back), -1);
}
END_TEST

START_TEST(version_1_stays_readable)
{
	uint8_t image[NAS_SECTOR], expected[NAS_SECTOR] = { [0] = 0xff, [511] = 2 };
	uint8_t entry[NAS_ENTRY_BYTES];
	struct nas_listed listed;

	ck_assert_int_eq(nas_unpack("BwAAAAAAAAABAAAAAAAAgAH_gAI=", image), 1);
	ck_assert_mem_eq(image, expected, NAS_SECTOR);
	ck_assert_uint_eq(nas_lock_address(5), 0x100a00);

	nas_entry_encode(&(struct nas_listed){ { 2, "fh" }, 1234, 0644 }, entry);
	ck_assert_mem_eq(entry, "\1\0\0\0\322\4\0\0\244\1\0\0\2\0\0\0fh", 19);
	ck_assert(nas_entry_decode(entry, &listed) && listed.uid == 1234 && listed.handle.len == 2);
	for (size_t i = 0; i < sizeof(entry); i++) {
		entry[i] ^= 1;
		ck_assert(!nas_entry_decode(entry, &listed));
		entry[i] ^= 1;
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("nfs");
	TCase *tc = tcase_create("formats");
	SRunner *runner = srunner_create(suite);
	int failed;

	tcase_add_test(tc, addresses_have_one_normal_form);
	tcase_add_test(tc, other_texts_are_no_addresses);
	tcase_add_test(tc, sectors_of_any_density_come_back);
	tcase_add_test(tc, version_1_stays_readable);
	suite_add_tcase(suite, tc);
	srunner_run_all(runner, CK_ENV);
	failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
