/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * QEMU's user network forwards what a guest sends to the gateway, or to 127.0.0.1, to the host's loopback, and has no
 * option against that.  So a NIC reaches it through a datagram socket pair, on which a socket filter drops such frames.
 */
#include <linux/filter.h>
#include <string.h>
#include <sys/socket.h>

#include "vmops/private.h"

#define LOAD(size, at) BPF_STMT(BPF_LD | (size) | BPF_ABS, at)
#define AND(mask) BPF_STMT(BPF_ALU | BPF_AND | BPF_K, mask)
#define PASS BPF_STMT(BPF_RET | BPF_K, UINT32_MAX)
#define DROP BPF_STMT(BPF_RET | BPF_K, 0)
#define SKIP_UNLESS(value, n) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, 0, n)
#define SKIP_IF(value, n) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, n, 0)
/* These take two instructions. */
#define IF(value, verdict) SKIP_UNLESS(value, 1), verdict
#define UNLESS(value, verdict) SKIP_IF(value, 1), verdict

/* Offsets in an Ethernet frame. */
enum {
	ETHER_TYPE = 12,
	IP = 14,
	V4_FRAGMENT = 20,
	V4_PROTOCOL = 23,
	V4_TO = 30,
	V6_NEXT = 20,
	V6_TO = 38,
	V6_PORT = 56
};
enum { ICMP = 1, UDP = 17, ICMP6 = 58, DNS = 53, DHCP = 67, DHCP6 = 547 };

/* clang-format off */
static const struct sock_filter ipv4[] = {
	LOAD(BPF_B, V4_TO), IF(0, DROP), IF(127, DROP),
	/* Other networks than 10.0.2.0/24 and the broadcast address are outside. */
	LOAD(BPF_W, V4_TO), SKIP_IF(0xffffffff, 3), AND(0xffffff00), UNLESS(0x0a000200, PASS),
	/* A later fragment could rewrite the port. */
	LOAD(BPF_H, V4_FRAGMENT), AND(0x3fff), UNLESS(0, DROP),
	LOAD(BPF_B, V4_PROTOCOL), IF(ICMP, PASS),
	BPF_STMT(BPF_LDX | BPF_B | BPF_MSH, IP),
	LOAD(BPF_W, V4_TO), SKIP_UNLESS(0x0a000203, 4), BPF_STMT(BPF_LD | BPF_H | BPF_IND, IP + 2), IF(DNS, PASS), DROP,
	LOAD(BPF_B, V4_PROTOCOL), UNLESS(UDP, DROP),
	BPF_STMT(BPF_LD | BPF_H | BPF_IND, IP + 2), IF(DHCP, PASS), DROP,
};

static const struct sock_filter ipv6[] = {
	LOAD(BPF_B, V6_NEXT), IF(ICMP6, PASS),
	/* Global and unique local addresses are outside. */
	LOAD(BPF_B, V6_TO), AND(0xfe), IF(0xfc, PASS), AND(0xe0), IF(0x20, PASS),
	LOAD(BPF_B, V6_NEXT), UNLESS(UDP, DROP),
	LOAD(BPF_H, V6_TO), SKIP_UNLESS(0xff02, 4), LOAD(BPF_H, V6_PORT), IF(DHCP6, PASS), DROP,
	/* The name server is fec0::3. */
	UNLESS(0xfec0, DROP), LOAD(BPF_W, V6_TO + 12), UNLESS(3, DROP), LOAD(BPF_H, V6_PORT), IF(DNS, PASS), DROP,
};
/* clang-format on */

int nat_isolate(struct hv_nic *nic, struct err *err)
{
	const struct sock_filter head[] = {
		LOAD(BPF_H, ETHER_TYPE),
		IF(0x0806, PASS),
		SKIP_IF(0x86dd, 2 + ARRAY_LEN(ipv4)),
		UNLESS(0x0800, DROP),
	};
	struct sock_filter all[ARRAY_LEN(head) + ARRAY_LEN(ipv4) + ARRAY_LEN(ipv6)];
	const struct sock_fprog program = { ARRAY_LEN(all), all };
	int r = 0;

	memcpy(all, head, sizeof(head));
	memcpy(all + ARRAY_LEN(head), ipv4, sizeof(ipv4));
	memcpy(all + ARRAY_LEN(head) + ARRAY_LEN(ipv4), ipv6, sizeof(ipv6));
	if (socketpair(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0, nic->nat_fd) ||
	    setsockopt(nic->nat_fd[1], SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof(program))) {
		r = err_sys(err, errno, "ethernet%u: cannot separate the NAT network from the host", nic->index);
		network_disconnect(nic);
	}
	return r;
}
