/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The message command of VMware's I/O port.  The numbers are from open-vm-tools' guest_msg_def.h. */
#ifndef LUNETTE_VMTOOLS_CHANNELS_H
#define LUNETTE_VMTOOLS_CHANNELS_H

#include "vmtools/link.h"

#define VMTOOLS_CHANNELS 32u
#define VMTOOLS_RPCI 0x49435052u /* the guest sends requests */
#define VMTOOLS_TCLO 0x4f4c4354u /* the guest polls for commands */

/* The upper half of ECX has the step on entry, and the status on return. */
enum vmtools_step {
	VMTOOLS_OPEN,
	VMTOOLS_SEND_SIZE,
	VMTOOLS_SEND_DATA,
	VMTOOLS_RECEIVE_SIZE,
	VMTOOLS_RECEIVE_DATA,
	VMTOOLS_RECEIVE_END,
	VMTOOLS_CLOSE,
};
enum { VMTOOLS_FAILED = 0, VMTOOLS_DONE = 1, VMTOOLS_HAS_MESSAGE = 2, VMTOOLS_RETRY = 0x10 };

struct vmtools_registers {
	uint32_t bx, cx, dx, si, di, bp;
};

struct vmtools_buffer {
	uint8_t *data;
	uint32_t len, at;
};

enum vmtools_phase {
	VMTOOLS_IDLE,
	VMTOOLS_WRITING,
	VMTOOLS_QUEUED, /* the message is complete, and waits for its turn on the link */
	VMTOOLS_ASKED,
	VMTOOLS_ANSWERED,
	VMTOOLS_READING,
};

struct vmtools_channel {
	uint32_t id; /* 0: free */
	uint32_t protocol, cookie[2];
	enum vmtools_phase phase;
	struct vmtools_buffer message; /* on its way from the guest, or to it */
	uint32_t sequence;
	uint64_t used_ns, asked_ns;
	/* For the bulk port. */
	bool is_bulk;
	uint32_t batch_cx, batch_reads;
	/* For TCLO. */
	struct vmtools_buffer command; /* that the guest has not fetched */
	uint32_t command_sequence;
	bool owes_result;
	uint64_t heartbeat_ns;
};

/* Zero it, and set the link. */
struct vmtools_port {
	int link;
	uint32_t last_id, service_id, options;
	uint64_t packets_paid_ns, waits_paid_ns; /* when the use so far is within its rate again */
	struct vmtools_channel channels[VMTOOLS_CHANNELS];
	struct vmtools_packet received;
};

/* Runs one step.  It waits for at most 20 ms, or 2 s for a client of the bulk port, and all steps together for a tenth
 * of the time.  @now_ns is monotonic. */
void vmtools_port_step(struct vmtools_port *port, struct vmtools_registers *r, uint64_t now_ns);
/* One byte of a REP OUTSB or REP INSB on the bulk port.  These return false if the channel expects none. */
bool vmtools_port_put_byte(struct vmtools_port *port, const struct vmtools_registers *r, uint8_t byte);
bool vmtools_port_get_byte(struct vmtools_port *port, const struct vmtools_registers *r, uint8_t *byte);
/* The last VMTOOLS_OPTIONS. */
uint32_t vmtools_port_options(struct vmtools_port *port, uint64_t now_ns);
/* Frees the channels.  The link stays open. */
void vmtools_port_clear(struct vmtools_port *port);

#endif
