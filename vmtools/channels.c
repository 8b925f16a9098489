/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Assembles the guest's messages from words, and carries them over the link without looking at their content.
 *
 * This runs under QEMU's main lock.  If a reply is late, the guest is told to retry, as VMware does after a checkpoint.
 * The guest then waits on its own CPU time, so a busy host or the rate limit delays a request instead of failing it.
 */
#include "vmtools/channels.h"

#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/random.h>

#define MS 1000000ull
#define SECOND (1000 * MS)
#define PACKET_COST_NS (10 * MS) /* 100 packets a second */
#define BURST_NS (2 * SECOND)
#define WAIT_MS 20
#define WAIT_COST_NS (MS * 10 * WAIT_MS)
#define BULK_WAIT_MS 2000
#define BULK_BURST_NS (60 * SECOND)
#define KVM_BATCH 1024u
#define GUEST_PAGE 4096u
#define REPLY_TIMEOUT_NS (60 * SECOND)
#define WITH_COOKIE 0x80000000u
#define WORD 4u

static void buffer_clear(struct vmtools_buffer *b)
{
	free(b->data);
	*b = (struct vmtools_buffer){ 0 };
}

static bool buffer_append(struct vmtools_buffer *b, const void *data, uint32_t len)
{
	uint8_t *grown = b->len + len > VMTOOLS_MAX_REPLY ? NULL : realloc(b->data, b->len + len + 1);

	if (!grown)
		return false;
	memcpy(grown + b->len, data, len);
	b->data = grown;
	b->len += len;
	return true;
}

static uint32_t next_word_bytes(const struct vmtools_buffer *b)
{
	return b->len - b->at < WORD ? b->len - b->at : WORD;
}

static bool can_afford(uint64_t paid_ns, uint64_t now_ns)
{
	return paid_ns < now_ns + BURST_NS;
}

static void pay(uint64_t *paid_ns, uint64_t cost_ns, uint64_t now_ns)
{
	*paid_ns = (*paid_ns > now_ns ? *paid_ns : now_ns) + cost_ns;
}

static void drop_message(struct vmtools_channel *c)
{
	buffer_clear(&c->message);
	c->phase = VMTOOLS_IDLE;
}

/* ---- the link ---- */

/* The service's channel is exempt from the rate limit, so that other programs cannot silence it. */
static bool transmit(struct vmtools_port *port, const struct vmtools_channel *c, enum vmtools_frame_type type)
{
	const struct vmtools_frame frame = { type, c->id, c->sequence };
	const size_t len = type == VMTOOLS_REQUEST || type == VMTOOLS_RESULT ? c->message.len : 0;

	if (c->id != port->service_id && !can_afford(port->packets_paid_ns, c->used_ns))
		return false;
	if (vmtools_send(port->link, frame, c->message.data, len, MSG_DONTWAIT))
		return false;
	pay(&port->packets_paid_ns, PACKET_COST_NS, c->used_ns);
	return true;
}

static void flush(struct vmtools_port *port, struct vmtools_channel *c)
{
	const bool is_request = c->protocol == VMTOOLS_RPCI;

	if (c->phase != VMTOOLS_QUEUED || !transmit(port, c, is_request ? VMTOOLS_REQUEST : VMTOOLS_RESULT))
		return;
	drop_message(c);
	if (is_request)
		c->phase = VMTOOLS_ASKED;
}

static void deliver(struct vmtools_port *port, struct vmtools_channel *c, uint32_t len)
{
	const struct vmtools_frame *frame = &port->received.frame;

	if (frame->type == VMTOOLS_COMMAND) {
		buffer_clear(&c->command);
		(void)buffer_append(&c->command, port->received.payload, len);
		c->command_sequence = frame->sequence;
		if (frame->sequence)
			port->service_id = c->id;
	} else if (c->phase == VMTOOLS_ASKED && c->sequence == frame->sequence) {
		if (!buffer_append(&c->message, port->received.payload, len))
			drop_message(c);
		else if (frame->type == VMTOOLS_REPLY)
			c->phase = VMTOOLS_ANSWERED;
	}
}

static void drain(struct vmtools_port *port, uint64_t now_ns)
{
	const struct vmtools_frame *frame = &port->received.frame;

	for (unsigned i = 0; i < VMTOOLS_CHANNELS; i++) {
		const ssize_t n = recv(port->link, &port->received, sizeof(port->received), MSG_DONTWAIT);

		if (n < (ssize_t)sizeof(*frame))
			return;
		if (frame->type == VMTOOLS_OPTIONS)
			port->options = frame->sequence;
		if (frame->type == VMTOOLS_REPLY_PART)
			pay(&port->packets_paid_ns, PACKET_COST_NS, now_ns);
		for (struct vmtools_channel *c = port->channels; c < port->channels + VMTOOLS_CHANNELS; c++)
			if (c->id && c->id == frame->channel)
				deliver(port, c, (uint32_t)((size_t)n - sizeof(*frame)));
	}
}

/* ---- the steps ---- */

static void free_channel(struct vmtools_channel *c)
{
	buffer_clear(&c->message);
	buffer_clear(&c->command);
	*c = (struct vmtools_channel){ 0 };
}

/* A guest that resets, or a program that is killed, leaves its channels open.  The least recently used one goes. */
static struct vmtools_channel *choose_channel(struct vmtools_port *port)
{
	struct vmtools_channel *oldest = port->channels;

	if (oldest->id && oldest->id == port->service_id)
		oldest++;
	for (struct vmtools_channel *c = oldest; c < port->channels + VMTOOLS_CHANNELS; c++)
		if (!c->id || (c->id != port->service_id && c->used_ns < oldest->used_ns))
			oldest = c;
	return oldest;
}

static unsigned open_channel(struct vmtools_port *port, struct vmtools_registers *r, uint64_t now_ns)
{
	const uint32_t protocol = r->bx & ~WITH_COOKIE;
	struct vmtools_channel *c = choose_channel(port);

	if (protocol != VMTOOLS_RPCI && protocol != VMTOOLS_TCLO)
		return VMTOOLS_FAILED;
	free_channel(c);
	if (getrandom(c->cookie, sizeof(c->cookie), GRND_NONBLOCK) != sizeof(c->cookie))
		return VMTOOLS_FAILED;
	do
		port->last_id++;
	while (!port->last_id || port->last_id == port->service_id);
	c->id = port->last_id;
	c->protocol = protocol;
	c->used_ns = now_ns;
	r->dx = (uint32_t)(c - port->channels) << 16;
	r->si = c->cookie[0];
	r->di = c->cookie[1];
	return VMTOOLS_DONE;
}

static void complete_message(struct vmtools_port *port, struct vmtools_channel *c)
{
	if (c->protocol == VMTOOLS_RPCI) {
		c->sequence++;
	} else if (!c->owes_result || !c->message.len) {
		drop_message(c);
		return;
	}
	c->owes_result = false;
	c->phase = VMTOOLS_QUEUED;
	c->asked_ns = c->used_ns;
	flush(port, c);
}

static unsigned send_size(struct vmtools_port *port, struct vmtools_channel *c, uint32_t size)
{
	drop_message(c);
	if (!size) {
		complete_message(port, c);
		return VMTOOLS_DONE;
	}
	c->message.data = size > VMTOOLS_MAX_PAYLOAD ? NULL : malloc(size);
	if (!c->message.data)
		return VMTOOLS_FAILED;
	c->message.len = size;
	c->phase = VMTOOLS_WRITING;
	return VMTOOLS_DONE;
}

static unsigned send_data(struct vmtools_port *port, struct vmtools_channel *c, uint32_t word)
{
	const uint32_t n = next_word_bytes(&c->message);

	if (c->phase != VMTOOLS_WRITING)
		return VMTOOLS_FAILED;
	/* The Go library of Ignition reverses a last word of three bytes. */
	if (n == 3 && word >> 24 && !(word & 0xff))
		word = __builtin_bswap32(word);
	memcpy(c->message.data + c->message.at, &word, n);
	c->message.at += n;
	if (c->message.at == c->message.len)
		complete_message(port, c);
	return VMTOOLS_DONE;
}

static void poll_for_command(struct vmtools_port *port, struct vmtools_channel *c)
{
	const bool due = !c->heartbeat_ns || c->used_ns - c->heartbeat_ns >= VMTOOLS_HEARTBEAT_S * SECOND;

	if (due && transmit(port, c, VMTOOLS_HEARTBEAT))
		c->heartbeat_ns = c->used_ns;
	if (c->phase != VMTOOLS_IDLE || !c->command.len)
		return;
	c->message = c->command;
	c->command = (struct vmtools_buffer){ 0 };
	c->sequence = c->command_sequence;
	c->owes_result = true;
	c->phase = VMTOOLS_ANSWERED;
}

/* Not every client can retry, so a short wait comes first. */
static void await_reply(struct vmtools_port *port, const struct vmtools_channel *c)
{
	struct pollfd link = { .fd = port->link, .events = POLLIN };

	if (c->phase != VMTOOLS_ASKED || !can_afford(port->waits_paid_ns, c->used_ns))
		return;
	pay(&port->waits_paid_ns, WAIT_COST_NS, c->used_ns);
	if (poll(&link, 1, WAIT_MS) > 0)
		drain(port, c->used_ns);
}

/* The clients of the bulk port cannot retry at all. */
static void await_bulk_reply(struct vmtools_port *port, const struct vmtools_channel *c)
{
	struct pollfd link = { .fd = port->link, .events = POLLIN };

	for (unsigned ms = 0; ms < BULK_WAIT_MS && c->phase == VMTOOLS_ASKED; ms++) {
		if (!can_afford(port->waits_paid_ns, c->used_ns + BULK_BURST_NS))
			return;
		pay(&port->waits_paid_ns, WAIT_COST_NS / WAIT_MS, c->used_ns);
		if (poll(&link, 1, 1) > 0)
			drain(port, c->used_ns);
	}
}

static bool is_pending(const struct vmtools_channel *c)
{
	return c->phase == VMTOOLS_QUEUED || c->phase == VMTOOLS_ASKED;
}

static unsigned receive_size(struct vmtools_port *port, struct vmtools_channel *c, struct vmtools_registers *r)
{
	flush(port, c);
	drain(port, c->used_ns);
	if (c->protocol == VMTOOLS_TCLO)
		poll_for_command(port, c);
	else if (c->is_bulk)
		await_bulk_reply(port, c);
	else
		await_reply(port, c);
	if (is_pending(c) && (c->is_bulk || c->used_ns - c->asked_ns > REPLY_TIMEOUT_NS)) {
		drop_message(c);
		return VMTOOLS_FAILED;
	}
	r->dx = VMTOOLS_SEND_SIZE << 16;
	r->bx = 0;
	if (is_pending(c)) {
		r->bx = WORD; /* only the next step can ask for a retry */
	} else if (c->phase == VMTOOLS_ANSWERED || c->phase == VMTOOLS_READING) {
		c->phase = VMTOOLS_READING;
		c->message.at = 0;
		c->batch_cx = 0;
		r->bx = c->message.len;
	}
	return r->bx ? VMTOOLS_DONE | VMTOOLS_HAS_MESSAGE : VMTOOLS_DONE;
}

static unsigned receive_data(struct vmtools_channel *c, struct vmtools_registers *r)
{
	const uint32_t n = next_word_bytes(&c->message);

	if (is_pending(c) || c->phase == VMTOOLS_ANSWERED)
		return VMTOOLS_RETRY;
	if (c->phase != VMTOOLS_READING || !n)
		return VMTOOLS_FAILED;
	r->dx = VMTOOLS_SEND_DATA << 16;
	r->bx = 0;
	memcpy(&r->bx, c->message.data + c->message.at, n);
	c->message.at += n;
	return VMTOOLS_DONE;
}

static struct vmtools_channel *find_channel(struct vmtools_port *port, uint32_t dx, uint32_t cookie0, uint32_t cookie1)
{
	struct vmtools_channel *c = &port->channels[(dx >> 16) % VMTOOLS_CHANNELS];

	return c->id && c->cookie[0] == cookie0 && c->cookie[1] == cookie1 ? c : NULL;
}

static unsigned run_step(struct vmtools_port *port, struct vmtools_registers *r, uint64_t now_ns)
{
	struct vmtools_channel *c = find_channel(port, r->dx, r->si, r->di);
	const uint32_t step = r->cx >> 16;

	if (step == VMTOOLS_OPEN)
		return open_channel(port, r, now_ns);
	if (!c)
		return VMTOOLS_FAILED;
	c->used_ns = now_ns;
	switch (step) {
	case VMTOOLS_SEND_SIZE:
		return send_size(port, c, r->bx);
	case VMTOOLS_SEND_DATA:
		return send_data(port, c, r->bx);
	case VMTOOLS_RECEIVE_SIZE:
		return receive_size(port, c, r);
	case VMTOOLS_RECEIVE_DATA:
		return receive_data(c, r);
	case VMTOOLS_RECEIVE_END:
		drop_message(c);
		return VMTOOLS_DONE;
	case VMTOOLS_CLOSE:
		drain(port, now_ns); /* a client need not read its replies */
		if (c->heartbeat_ns)
			(void)transmit(port, c, VMTOOLS_CLOSED);
		free_channel(c);
		return VMTOOLS_DONE;
	default:
		return VMTOOLS_FAILED;
	}
}

void vmtools_port_step(struct vmtools_port *port, struct vmtools_registers *r, uint64_t now_ns)
{
	r->cx = run_step(port, r, now_ns) << 16;
}

bool vmtools_port_put_byte(struct vmtools_port *port, const struct vmtools_registers *r, uint8_t byte)
{
	struct vmtools_channel *c = find_channel(port, r->dx, r->bp, r->di);

	if (!c || c->phase != VMTOOLS_WRITING)
		return false;
	c->is_bulk = true;
	c->message.data[c->message.at++] = byte;
	if (c->message.at == c->message.len)
		complete_message(port, c);
	return true;
}

/* KVM reads a batch of bytes before it advances the registers, and reads it again if the guest's page is missing.  So
 * the position follows from ECX, the number of bytes that remain. */
bool vmtools_port_get_byte(struct vmtools_port *port, const struct vmtools_registers *r, uint8_t *byte)
{
	struct vmtools_channel *c = find_channel(port, r->dx, r->si, r->bp);
	const uint32_t in_page = GUEST_PAGE - r->di % GUEST_PAGE;

	if (!c || c->phase != VMTOOLS_READING || !r->cx || r->cx > c->message.len)
		return false;
	if (r->cx != c->batch_cx || c->batch_reads >= MIN(r->cx, MIN(in_page, KVM_BATCH)))
		c->batch_reads = 0;
	c->batch_cx = r->cx;
	*byte = c->message.data[c->message.len - r->cx + c->batch_reads++];
	return true;
}

uint32_t vmtools_port_options(struct vmtools_port *port, uint64_t now_ns)
{
	drain(port, now_ns);
	return port->options;
}

void vmtools_port_clear(struct vmtools_port *port)
{
	for (unsigned i = 0; i < VMTOOLS_CHANNELS; i++)
		free_channel(&port->channels[i]);
}
