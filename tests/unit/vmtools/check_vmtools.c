/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The limits of the channels, on a clock of the test's own, and the network parser. */
#include <check.h>
#include <string.h>
#include <unistd.h>

#include "tests/unit/vmtools/samples.h"
#include "vmtools/channels.h"
#include "vmtools/vmtools.h"

#define SECOND 1000000000ull

static struct vmtools_port port;
static struct vmtools_packet packet;
static uint64_t now_ns;
static int host;

static void set_up(void)
{
	int ends[2];

	ck_assert_int_eq(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends), 0);
	port = (struct vmtools_port){ .link = ends[0] };
	host = ends[1];
	now_ns = SECOND;
}

static void tear_down(void)
{
	vmtools_port_clear(&port);
	close(port.link);
	close(host);
}

static struct vmtools_registers open_channel(uint32_t protocol)
{
	struct vmtools_registers r = { .bx = protocol };

	vmtools_port_step(&port, &r, now_ns);
	ck_assert_uint_eq(r.cx >> 16, VMTOOLS_DONE);
	return r;
}

static unsigned step(struct vmtools_registers channel, enum vmtools_step which, uint32_t bx)
{
	channel.cx = (uint32_t)which << 16;
	channel.bx = bx;
	vmtools_port_step(&port, &channel, now_ns);
	return channel.cx >> 16;
}

static bool arrives(enum vmtools_frame_type type)
{
	return recv(host, &packet, sizeof(packet), MSG_DONTWAIT) > 0 && packet.frame.type == type;
}

START_TEST(sizes_and_cookies)
{
	struct vmtools_registers channel = open_channel(VMTOOLS_RPCI);

	ck_assert_uint_eq(step(channel, VMTOOLS_SEND_SIZE, VMTOOLS_MAX_PAYLOAD + 1), VMTOOLS_FAILED);
	ck_assert_uint_eq(step(channel, VMTOOLS_SEND_DATA, 0), VMTOOLS_FAILED);
	ck_assert_uint_eq(step(channel, VMTOOLS_SEND_SIZE, 3), VMTOOLS_DONE);
	ck_assert_uint_eq(step(channel, VMTOOLS_SEND_DATA, 0x61626300), VMTOOLS_DONE); /* as Ignition sends it */
	ck_assert(arrives(VMTOOLS_REQUEST));
	ck_assert_mem_eq(packet.payload, "abc", 3);
	channel.si++;
	ck_assert_uint_eq(step(channel, VMTOOLS_CLOSE, 0), VMTOOLS_FAILED);
}
END_TEST

START_TEST(a_flood_is_limited_and_spares_the_service)
{
	const struct vmtools_registers service = open_channel(VMTOOLS_TCLO);
	unsigned requests = 0, heartbeats = 0;

	step(service, VMTOOLS_RECEIVE_SIZE, 0);
	ck_assert(arrives(VMTOOLS_HEARTBEAT));
	ck_assert_int_eq(
		vmtools_send(host, (struct vmtools_frame){ VMTOOLS_COMMAND, packet.frame.channel, 1 }, "", 0, 0), 0);
	for (unsigned ms = 0; ms <= 10000; ms++, now_ns += SECOND / 1000) {
		step(open_channel(VMTOOLS_RPCI), VMTOOLS_SEND_SIZE, 0);
		requests += arrives(VMTOOLS_REQUEST);
		if (ms % 100)
			continue;
		ck_assert_uint_eq(step(service, VMTOOLS_RECEIVE_SIZE, 0), VMTOOLS_DONE);
		heartbeats += arrives(VMTOOLS_HEARTBEAT);
	}
	ck_assert_uint_eq(heartbeats, 2);
	ck_assert(requests > 1100 && requests <= 1200);
}
END_TEST

START_TEST(a_request_without_a_reply_fails_in_the_end)
{
	const struct vmtools_registers channel = open_channel(VMTOOLS_RPCI);

	step(channel, VMTOOLS_SEND_SIZE, 0);
	ck_assert(arrives(VMTOOLS_REQUEST));
	step(channel, VMTOOLS_SEND_SIZE, 0);
	packet.frame.type = VMTOOLS_REPLY; /* to the first request */
	ck_assert_int_eq(vmtools_send(host, packet.frame, "1 ", 2, 0), 0);
	for (int i = 0; i < 1000; i++) {
		ck_assert(step(channel, VMTOOLS_RECEIVE_SIZE, 0) & VMTOOLS_DONE);
		ck_assert_uint_eq(step(channel, VMTOOLS_RECEIVE_DATA, 0), VMTOOLS_RETRY);
	}
	ck_assert_uint_le(port.waits_paid_ns, now_ns + 2 * SECOND);
	now_ns += 61 * SECOND;
	ck_assert_uint_eq(step(channel, VMTOOLS_RECEIVE_SIZE, 0), VMTOOLS_FAILED);
}
END_TEST

START_TEST(networks)
{
	const char *mac = "00:0c:29:78:9a:bc";
	json_auto_t *parsed = vmtools_parse(VMTOOLS_REQUEST, SAMPLE_NETWORK, sizeof(SAMPLE_NETWORK) - 1);
	json_auto_t *expected = json_pack("{s:[{s:s, s:i, s:s}], s:[{s:s, s:s}]}", "addresses", "ip", "192.0.2.7",
					  "prefix", 24, "mac", mac, "gateways", "ip", "192.0.2.1", "mac", mac);

	ck_assert(json_equal(json_object_get(parsed, "info"), expected));
	for (size_t len = strlen(SAMPLE_NETWORK); len < sizeof(SAMPLE_NETWORK) - 1; len++) {
		json_auto_t *cut = vmtools_parse(VMTOOLS_REQUEST, SAMPLE_NETWORK, len);

		ck_assert_uint_eq(js_number(cut, "kind"), VMTOOLS_INVALID);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("vmtools");
	TCase *tests = tcase_create("all");
	SRunner *runner = srunner_create(suite);
	int failed;

	tcase_set_timeout(tests, 0);
	tcase_add_checked_fixture(tests, set_up, tear_down);
	tcase_add_test(tests, sizes_and_cookies);
	tcase_add_test(tests, a_flood_is_limited_and_spares_the_service);
	tcase_add_test(tests, a_request_without_a_reply_fails_in_the_end);
	tcase_add_test(tests, networks);
	suite_add_tcase(suite, tests);
	srunner_run_all(runner, CK_ENV);
	failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed != 0;
}
