/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Stands for vmtoolsd in guest.S, in real mode.  It can only freeze and thaw.  Unlike the real Tools, it never thaws
 * by itself, so a thaw that the host forgets stops the guest for good.
 */

#define MAGIC 0x564d5868u
#define PORT 0x5658u
#define MESSAGE 30u
#define RPCI 0xc9435052u /* both with the flag that asks for a cookie */
#define TCLO 0xcf4c4354u
#define MAX_TEXT 64u

enum step { OPEN, SEND_SIZE, SEND_DATA, RECEIVE_SIZE, RECEIVE_DATA, RECEIVE_END, CLOSE };
enum { DONE = 1, RETRY = 0x10 };

struct channel {
	unsigned id, cookie[2];
	unsigned status; /* of the last step; 0 until the channel is opened again */
};

static bool frozen;

bool tools_poll(void);

static unsigned call(struct channel *c, enum step step, unsigned bx)
{
	unsigned ax = MAGIC, cx = step << 16 | MESSAGE, dx = c->id | PORT;

	if (!c->status && step != OPEN)
		return 0;
	__asm__ volatile("in %%dx, %%eax"
			 : "+a"(ax), "+b"(bx), "+c"(cx), "+d"(dx), "+S"(c->cookie[0]), "+D"(c->cookie[1]));
	c->status = cx >> 16;
	if (step == OPEN)
		c->id = dx & ~0xffffu;
	return c->status & DONE ? bx : 0;
}

static void send_text(struct channel *c, const char *text)
{
	unsigned len = 0;

	while (text[len])
		len++;
	call(c, SEND_SIZE, len);
	for (unsigned at = 0, word = 0; at < len; at++) {
		word |= (unsigned)text[at] << at % 4 * 8;
		if (at % 4 == 3 || at + 1 == len) {
			call(c, SEND_DATA, word);
			word = 0;
		}
	}
}

/* Keeps the beginning of a long message.  Returns whether there was one. */
static bool receive_text(struct channel *c, char text[MAX_TEXT])
{
	unsigned len;

	do {
		len = call(c, RECEIVE_SIZE, 0);
		for (unsigned at = 0; at < len && at < MAX_TEXT; at += 4) {
			const unsigned word = call(c, RECEIVE_DATA, 0);

			__builtin_memcpy(text + at, &word, 4);
		}
	} while (c->status == RETRY);
	if (!len)
		return false;
	text[len < MAX_TEXT ? len : MAX_TEXT - 1] = '\0';
	call(c, RECEIVE_END, 0);
	return c->status;
}

static bool request(const char *text)
{
	struct channel c = { 0 };
	char reply[MAX_TEXT];
	bool accepted;

	call(&c, OPEN, RPCI);
	send_text(&c, text);
	accepted = receive_text(&c, reply) && *reply == '1';
	call(&c, CLOSE, 0);
	return accepted;
}

static bool starts_with(const char *text, const char *prefix)
{
	while (*prefix)
		if (*text++ != *prefix++)
			return false;
	return true;
}

static void obey(struct channel *service, const char *command)
{
	if (starts_with(command, "reset")) {
		send_text(service, "OK ATR toolbox");
	} else if (starts_with(command, "vmbackup.start") && !frozen) {
		send_text(service, "OK ");
		frozen = request("vmbackup.eventSet prov.snapshotCommit 0 ");
	} else if (starts_with(command, "vmbackup.snapshotDone") && frozen) {
		frozen = false;
		send_text(service, "OK ");
		request("vmbackup.eventSet req.genericManifest 0 manifest.xml");
		request("vmbackup.eventSet req.done 0 ");
	} else {
		send_text(service, "ERROR Unknown Command");
	}
}

/* Returns whether the guest is frozen. */
bool tools_poll(void)
{
	static struct channel service;
	char command[MAX_TEXT];

	if (!service.status)
		call(&service, OPEN, TCLO);
	if (receive_text(&service, command))
		obey(&service, command);
	return frozen;
}
