/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The link between the library in QEMU and the supervisor: a SOCK_SEQPACKET socket.  Each packet is a frame and its
 * payload.  Both ends come from the same installation.
 */
#ifndef LUNETTE_VMTOOLS_LINK_H
#define LUNETTE_VMTOOLS_LINK_H

#include <stdint.h>
#include <sys/socket.h>

#define VMTOOLS_LINK_VARIABLE "LUNETTE_TOOLS_FD" /* in QEMU's environment: the number of the descriptor */
#define VMTOOLS_LINK_VERSION 1u
#define VMTOOLS_MAX_PAYLOAD (64u << 10) /* also of a guest's message, as on ESXi */
#define VMTOOLS_MAX_REPLY (2u << 20)
#define VMTOOLS_HEARTBEAT_S 5u
#define VMTOOLS_SYNCS_TIME 0x400u /* VMWARE_GUI_SYNC_TIME of open-vm-tools */

enum vmtools_frame_type {
	/* From the library. */
	VMTOOLS_HELLO = 1, /* QEMU has the symbols; the sequence is VMTOOLS_LINK_VERSION */
	VMTOOLS_REQUEST,
	VMTOOLS_HEARTBEAT, /* a program polls the channel for commands */
	VMTOOLS_RESULT,	   /* of the command with the same sequence */
	VMTOOLS_CLOSED,
	/* From the supervisor. */
	VMTOOLS_REPLY_PART, /* more follows */
	VMTOOLS_REPLY,	    /* to the request with the same sequence */
	VMTOOLS_COMMAND,    /* a sequence other than 0 marks the channel as the service's */
	VMTOOLS_OPTIONS,    /* the sequence has the bits that the guest can query */
};

struct vmtools_frame {
	uint32_t type;
	uint32_t channel; /* not 0, and new for each open */
	uint32_t sequence;
};

struct vmtools_packet {
	struct vmtools_frame frame;
	uint8_t payload[VMTOOLS_MAX_PAYLOAD];
};

/* Returns 0, or -1 with errno set.  @flags are those of sendmsg(). */
static inline int vmtools_send(int link, struct vmtools_frame frame, const void *payload, size_t len, int flags)
{
	struct iovec parts[] = { { &frame, sizeof(frame) }, { (void *)(uintptr_t)payload, len } };
	const struct msghdr message = { .msg_iov = parts, .msg_iovlen = 2 };

	return sendmsg(link, &message, flags | MSG_NOSIGNAL) < 0 ? -1 : 0;
}

#endif
