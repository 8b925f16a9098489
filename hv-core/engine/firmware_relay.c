/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Stands between QEMU and the state of the firmware, so that a change is stored before the guest sees it complete.
 * One thread serves the flash with the UEFI variables over NBD, and another passes the TPM's commands to swtpm.
 */
#include <endian.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/mem.h"
#include "common/process.h"
#include "common/thread.h"
#include "hv-core/engine/engine.h"

#define NBD_OLD_MAGIC 0x00420281861253ull
#define NBD_REQUEST_MAGIC 0x25609513u
#define NBD_REPLY_MAGIC 0x67446698u
#define NBD_HAS_FLAGS 1u
#define ERASED 0xff
#define TPM_MESSAGE_BYTES 16384u

enum nbd_command { NBD_READ, NBD_WRITE };

struct __attribute__((packed)) nbd_greeting {
	char name[8];
	uint64_t magic, size;
	uint32_t flags;
	char zeroes[124];
};

struct __attribute__((packed)) nbd_request {
	uint32_t magic;
	uint16_t flags, command;
	uint64_t cookie, offset;
	uint32_t length;
};

struct nbd_reply {
	uint32_t magic, error;
	uint64_t cookie;
};

static bool send_all(int sock, const void *data, size_t len)
{
	for (ssize_t n; len; data = (const char *)data + n, len -= (size_t)n)
		if ((n = send(sock, data, len, MSG_NOSIGNAL)) <= 0)
			return false;
	return true;
}

static bool receive_all(int sock, void *data, size_t len)
{
	return !len || recv(sock, data, len, MSG_WAITALL) == (ssize_t)len;
}

/* ---- UEFI variables ---- */

/* The firmware fills erased bytes one by one, and then commits them by clearing bits of a byte that it has written. */
static bool is_commit(const uint8_t *old, const uint8_t *new, size_t len)
{
	for (size_t i = 0; i < len; i++)
		if (old[i] != new[i] && old[i] != ERASED && new[i] != ERASED)
			return true;
	return false;
}

static bool serve_request(struct firmware *f, uint64_t size)
{
	const int sock = f->flash.sock;
	MEM_AUTO uint8_t *old = NULL, *new = NULL;
	struct nbd_request request;
	struct nbd_reply reply;
	uint64_t offset;
	uint32_t len;

	if (!receive_all(sock, &request, sizeof(request)) || be32toh(request.magic) != NBD_REQUEST_MAGIC)
		return false;
	reply = (struct nbd_reply){ .magic = htobe32(NBD_REPLY_MAGIC), .cookie = request.cookie };
	offset = be64toh(request.offset);
	len = be32toh(request.length);
	if (be16toh(request.command) > NBD_WRITE || offset > size || len > size - offset)
		return false;
	old = mem_alloc(len + 1);
	if (!old || pread(f->vars.fd, old, len, (off_t)offset) != (ssize_t)len)
		return false;
	if (be16toh(request.command) == NBD_READ)
		return send_all(sock, &reply, sizeof(reply)) && send_all(sock, old, len);
	new = mem_alloc(len + 1);
	if (!new || !receive_all(sock, new, len) || pwrite(f->vars.fd, new, len, (off_t)offset) != (ssize_t)len)
		return false;
	if (is_commit(old, new, len))
		f->store(f->ctx);
	return send_all(sock, &reply, sizeof(reply));
}

static void *serve_flash(void *firmware)
{
	struct nbd_greeting greeting = { .magic = htobe64(NBD_OLD_MAGIC), .flags = htobe32(NBD_HAS_FLAGS) };
	struct firmware *f = firmware;
	struct stat st = { 0 };

	(void)fstat(f->vars.fd, &st);
	memcpy(greeting.name, "NBDMAGIC", sizeof(greeting.name));
	greeting.size = htobe64((uint64_t)st.st_size);
	if (send_all(f->flash.sock, &greeting, sizeof(greeting)))
		while (serve_request(f, (uint64_t)st.st_size))
			;
	shutdown(f->flash.sock, SHUT_RDWR);
	return NULL;
}

/* ---- the TPM ---- */

/* Pairs: what arrives at one is sent to the other. */
enum tpm_socket { QEMU_CONTROL, SWTPM_CONTROL, QEMU_DATA, SWTPM_DATA, TPM_SOCKETS };

/* QEMU passes the socket for the guest's commands in a control message.  swtpm gets one of ours instead. */
static bool pass_message(struct firmware *f, struct pollfd *sockets, enum tpm_socket from)
{
	char data[TPM_MESSAGE_BYTES];
	union {
		struct cmsghdr header;
		char space[CMSG_SPACE(sizeof(int))];
	} control;
	struct iovec part = { data, sizeof(data) };
	struct msghdr message = {
		.msg_iov = &part, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = CMSG_LEN(sizeof(int))
	};
	const ssize_t len = recvmsg(sockets[from].fd, &message, MSG_CMSG_CLOEXEC);
	const struct cmsghdr *passed = len > 0 ? CMSG_FIRSTHDR(&message) : NULL;
	FD_AUTO int received = -1, substitute = -1;

	if (len <= 0)
		return false;
	if (from == SWTPM_DATA)
		f->store(f->ctx);
	if (!passed || passed->cmsg_type != SCM_RIGHTS)
		return send_all(sockets[from ^ 1].fd, data, (size_t)len);
	memcpy(&received, CMSG_DATA(passed), sizeof(received));
	if (from != QEMU_CONTROL || sockets[QEMU_DATA].fd >= 0 ||
	    fd_socketpair(&sockets[SWTPM_DATA].fd, &substitute, NULL))
		return false;
	sockets[QEMU_DATA].fd = received;
	received = -1;
	memcpy(CMSG_DATA(&control.header), &substitute, sizeof(substitute));
	part.iov_len = (size_t)len;
	return sendmsg(sockets[SWTPM_CONTROL].fd, &message, MSG_NOSIGNAL) == len;
}

static void *relay_tpm(void *firmware)
{
	struct firmware *f = firmware;
	struct pollfd sockets[TPM_SOCKETS] = { { .fd = f->tpm_relay.sock, .events = POLLIN },
					       { .fd = f->swtpm_sock, .events = POLLIN },
					       { .fd = -1, .events = POLLIN },
					       { .fd = -1, .events = POLLIN } };

	for (bool open = true; open;) {
		if (poll(sockets, TPM_SOCKETS, -1) < 0)
			continue;
		for (enum tpm_socket from = QEMU_CONTROL; from < TPM_SOCKETS && open; from++)
			open = !sockets[from].revents || pass_message(f, sockets, from);
	}
	shutdown(f->tpm_relay.sock, SHUT_RDWR);
	shutdown(f->swtpm_sock, SHUT_RDWR);
	fd_close(&sockets[QEMU_DATA].fd);
	fd_close(&sockets[SWTPM_DATA].fd);
	return NULL;
}

/* ---- the threads ---- */

static int start(struct firmware *f, struct firmware_relay *relay, void *(*run)(void *), int *qemu_fd, struct err *err)
{
	int r = fd_socketpair(qemu_fd, &relay->sock, err);

	if (r)
		return r;
	r = thread_create_masked(&relay->thread, run, f);
	relay->has_thread = !r;
	return r ? err_sys(err, r, "cannot start a thread for the firmware's state") : 0;
}

int firmware_serve_flash(struct firmware *f, int *qemu_fd, struct err *err)
{
	return start(f, &f->flash, serve_flash, qemu_fd, err);
}

int firmware_relay_tpm(struct firmware *f, int *qemu_fd, struct err *err)
{
	return start(f, &f->tpm_relay, relay_tpm, qemu_fd, err);
}

void firmware_relay_stop(struct firmware_relay *relay)
{
	if (relay->has_thread) {
		shutdown(relay->sock, SHUT_RDWR);
		pthread_join(relay->thread, NULL);
	}
	fd_close(&relay->sock);
}
