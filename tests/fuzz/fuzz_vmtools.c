/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tier: check */
/* What a guest can send through VMware's port: the parser on damaged messages, and the channels on any registers. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "tests/fuzz/fuzz.h"
#include "tests/unit/vmtools/samples.h"
#include "vmtools/channels.h"
#include "vmtools/vmtools.h"

const uint64_t fuzz_default_runs = 20000;

#define SAMPLE(text) { text, sizeof(text) - 1 }
static const struct {
	const char *data;
	size_t len;
} samples[] = {
	SAMPLE(""),
	SAMPLE(SAMPLE_NETWORK),
	SAMPLE("SetGuestInfo  3 \x02"),
	SAMPLE("SetGuestInfo  1 web01"),
	SAMPLE("info-get guestinfo.a"),
	SAMPLE("info-set guestinfo.a value"),
	SAMPLE("tools.set.versiontype 12352 4"),
	SAMPLE("tools.os.statechange.status 0 1"),
	SAMPLE("vmbackup.eventSet req.error 2 failed"),
	SAMPLE("deployPkg.update.state 4 100 log"),
	SAMPLE("OK \0\0\0\0"),
};

static void require(bool condition, const char *what)
{
	if (condition)
		return;
	fprintf(stderr, "%s\n", what);
	abort();
}

/* The input chooses a sample and up to three changes, and is then appended.  The packet has no spare bytes. */
static void fuzz_parser(const uint8_t *data, size_t size)
{
	const size_t which = data[0] % ARRAY_LEN(samples);
	const size_t head = data[1] & 4 ? samples[which].len * data[2] / 255 : samples[which].len;
	const size_t tail = data[1] & 8 ? 0 : min_u64(size - 9, VMTOOLS_MAX_PAYLOAD - head);
	uint8_t *bytes = malloc(head + tail + !(head + tail));
	json_auto_t *parsed = NULL;
	size_t len;

	require(bytes, "out of memory");
	memcpy(bytes, samples[which].data, head);
	memcpy(bytes + head, data + 9, tail);
	for (unsigned i = 0; head && i < (data[1] & 3u); i++)
		bytes[head * data[3 + i] / 256] = data[6 + i];
	parsed = vmtools_parse(data[1] >> 5 ? VMTOOLS_REQUEST : VMTOOLS_RESULT, bytes, head + tail);
	len = json_dumpb(parsed, NULL, 0, JSON_COMPACT);
	require(len && len <= VMTOOLS_MAX_PARSED, "the parsed form is not valid, or too long");
	free(bytes);
}

/* Stands for a supervisor that echoes each packet, as a reply or a command. */
static void echo(int link, uint8_t choice)
{
	static struct vmtools_packet packet;
	const ssize_t n = recv(link, &packet, sizeof(packet), MSG_DONTWAIT | MSG_TRUNC);

	if (n < 0)
		return;
	require((size_t)n >= sizeof(packet.frame) && (size_t)n <= sizeof(packet), "a packet has a wrong size");
	packet.frame.type = VMTOOLS_REPLY_PART + choice % 3;
	packet.frame.sequence += choice >> 7;
	(void)vmtools_send(link, packet.frame, packet.payload, choice % 11, MSG_DONTWAIT);
}

static void fuzz_channels(const uint8_t *data, size_t size)
{
	static struct vmtools_port port;
	struct vmtools_registers opened[4] = { 0 };
	uint64_t now_ns = 1;
	int ends[2];

	require(!socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends), "no sockets");
	port = (struct vmtools_port){ .link = ends[0], .waits_paid_ns = UINT64_MAX }; /* it never waits */
	for (; size >= 4; data += 4, size -= 4) {
		struct vmtools_registers *channel = &opened[data[0] >> 6], r = *channel;
		const unsigned step = data[0] & 0x38 ? VMTOOLS_SEND_SIZE + data[0] % 4u : data[0] % 8u;

		r.cx = step << 16;
		r.bx = data[1] < 240 ? data[1] % 8u : (uint32_t)data[2] << (data[1] - 240) * 2;
		if (step == VMTOOLS_OPEN)
			r.bx = data[1] & 1 ? VMTOOLS_RPCI : VMTOOLS_TCLO;
		now_ns += 1ull << data[2] % 37;
		vmtools_port_step(&port, &r, now_ns);
		if (step == VMTOOLS_OPEN)
			*channel = r;
		echo(ends[1], data[3]);
	}
	vmtools_port_clear(&port);
	close(ends[0]);
	close(ends[1]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (size < 10)
		return 0;
	if (data[0] % 16)
		fuzz_parser(data + 1, size - 1);
	else
		fuzz_channels(data + 1, size - 1);
	return 0;
}
