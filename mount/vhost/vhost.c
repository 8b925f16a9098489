/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The messages of the vhost-user protocol.  All run on the server's thread (vhost_server.c). */
#include "mount/vhost/vhost_priv.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/le.h"
#include "common/log.h"

#define PROTOCOL (VHOST_PF_MQ | VHOST_PF_LOG_SHMFD | VHOST_PF_REPLY_ACK | VHOST_PF_BACKEND_REQ | \
		  VHOST_PF_CONFIG | VHOST_PF_INFLIGHT | VHOST_PF_RESET_DEVICE | VHOST_PF_MEM_SLOTS)
#define CONFIG_HEAD 12u                 /* offset, size, flags */
#define CONFIG_MAX 256u                 /* that a client may know of, by the protocol; zeroes after what there is */
#define LOG_MAX_BYTES (1ull << 34)      /* of a dirty log: 512 TiB of guest addresses */

int vhost_fault(struct vhost *v, const char *why)
{
	pthread_mutex_lock(&v->mtx);
	snprintf(v->status.trouble, sizeof(v->status.trouble), "%s", why);
	pthread_mutex_unlock(&v->mtx);
	log_warn("vhost", "%s: %s", v->path, why);
	return -EPROTO;
}

static uint64_t features(const struct vhost *v)
{
	return vblk_features(&v->blk) | VHOST_F_LOG_ALL | VHOST_F_PROTOCOL_FEATURES;
}

/* ---- answers ---- */

static int reply(struct vhost *v, struct vhost_msg *msg, uint32_t size)
{
	msg->flags = VHOST_VERSION | VHOST_REPLY;
	msg->size = size;
	vhost_msg_close(msg);
	return vhost_send(v->sock, msg);
}

static int reply_u64(struct vhost *v, struct vhost_msg *msg, uint64_t value)
{
	le64_put(msg->payload, value);
	return reply(v, msg, 8);
}

/* ---- vrings ---- */

static struct vring_state *ring_of(struct vhost *v, uint32_t index)
{
	if (index < v->blk.nqueues)
		return &v->ring[index];
	vhost_fault(v, "a virtqueue that doesn't exist");
	return NULL;
}

static int set_addr(struct vhost *v, const uint8_t *p)
{
	struct vring_state *r = ring_of(v, le32_at(p));

	if (!r)
		return -EPROTO;
	r->addr_flags = le32_at(p + 4);
	r->desc = le64_at(p + 8);
	r->used = le64_at(p + 16);
	r->avail = le64_at(p + 24);
	r->log_gpa = le64_at(p + 32);
	r->have_addr = true;
	return 0;
}

static void forget_fd(int *fd)
{
	if (*fd >= 0)
		close(*fd);
	*fd = -1;
}

/* Reading or writing anything else than an eventfd could wait for ever. */
static bool is_eventfd(int fd)
{
	char path[32], what[64];
	ssize_t n;

	snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
	n = readlink(path, what, sizeof(what) - 1);
	if (n < 0)
		return false;
	what[n] = '\0';
	return strcmp(what, "anon_inode:[eventfd]") == 0;
}

static int set_fd(struct vhost *v, struct vhost_msg *msg)
{
	uint64_t arg = le64_at(msg->payload);
	struct vring_state *r = ring_of(v, arg & 0xFF);
	int fd, flags;

	if (!r)
		return -EPROTO;
	fd = arg & VHOST_NOFD ? -1 : vhost_msg_take(msg, 0);
	if (fd < 0 && !(arg & VHOST_NOFD))
		return vhost_fault(v, "a virtqueue's descriptor didn't come");
	if (fd >= 0) {
		flags = fcntl(fd, F_GETFL);
		if (!is_eventfd(fd) || flags < 0 || fcntl(fd, F_SETFL, flags | O_NONBLOCK)) {
			close(fd);
			return vhost_fault(v, "a virtqueue's descriptor is no eventfd");
		}
	}
	if (msg->request == VHOST_SET_VRING_KICK) {
		forget_fd(&r->kick);
		r->kick = fd;
		r->started = true;
		/* without protocol features there is nothing that enables it */
		if (!(v->blk.features & VHOST_F_PROTOCOL_FEATURES))
			r->enabled = true;
	} else {
		int *to = msg->request == VHOST_SET_VRING_CALL ? &r->call : &r->err;

		forget_fd(to);
		*to = fd;
	}
	return 0;
}

static int set_state(struct vhost *v, const struct vhost_msg *msg)
{
	struct vring_state *r = ring_of(v, le32_at(msg->payload));
	uint32_t n = le32_at(msg->payload + 4);

	if (!r)
		return -EPROTO;
	switch (msg->request) {
	case VHOST_SET_VRING_NUM:
		if (!is_pow2(n) || n > VIRTQ_SIZE_MAX)
			return vhost_fault(v, "a virtqueue of odd size");
		r->num = n;
		break;
	case VHOST_SET_VRING_BASE:
		r->base = (uint16_t)n;
		break;
	default:
		r->enabled = n != 0;
	}
	return 0;
}

static int get_base(struct vhost *v, struct vhost_msg *msg)
{
	struct vring_state *r = ring_of(v, le32_at(msg->payload));

	if (!r)
		return -EPROTO;
	vring_stop(r);
	r->started = false;
	forget_fd(&r->kick);
	vhost_unclaim(v);
	le32_put(msg->payload + 4, r->base);
	return reply(v, msg, 8);
}

/* ---- what is shared besides the memory ---- */

static int set_log(struct vhost *v, struct vhost_msg *msg)
{
	uint64_t bytes = le64_at(msg->payload), off = le64_at(msg->payload + 8), end;

	v->mem.log = NULL;
	vhost_unmap(&v->log);
	if (!msg->nfds || !bytes || bytes > LOG_MAX_BYTES || add_overflow(off, bytes, &end) ||
	    vhost_map(msg->fd[0], end, &v->log))
		return vhost_fault(v, "a dirty log that can't be mapped");
	v->mem.log_bytes = bytes;
	v->log_off = off;
	return 0;
}

/* Logging is on while the driver's features say so. */
static void apply_log(struct vhost *v)
{
	bool on = v->log.p && v->blk.features & VHOST_F_LOG_ALL;

	v->mem.log = on ? v->log.p + v->log_off : NULL;
}

static int get_inflight(struct vhost *v, struct vhost_msg *msg)
{
	int r = vhost_new_inflight(msg, v->blk.nqueues);

	if (r)
		return vhost_fault(v, r == -EINVAL ? "an in-flight region of odd size" : "no memory for an in-flight region");
	r = vhost_send(v->sock, msg);
	vhost_msg_close(msg);
	return r;
}

static int set_inflight(struct vhost *v, struct vhost_msg *msg)
{
	uint64_t bytes = le64_at(msg->payload), off = le64_at(msg->payload + 8), end;
	unsigned n = le16_at(msg->payload + 16), size = le16_at(msg->payload + 18);

	vhost_unmap(&v->keep);
	if (!msg->nfds || !n || n > VBLK_QUEUES_MAX || !is_pow2(size) || size > VIRTQ_SIZE_MAX || off ||
	    bytes < n * virtq_keep_bytes(size) || add_overflow(off, bytes, &end) ||
	    vhost_map(msg->fd[0], end, &v->keep))
		return vhost_fault(v, "an in-flight region that can't be mapped");
	v->keep_queues = n;
	v->keep_size = size;
	v->keep_queue_bytes = virtq_keep_bytes(size);
	return 0;
}

/* ---- configuration ---- */

static int get_config(struct vhost *v, struct vhost_msg *msg)
{
	uint32_t off = le32_at(msg->payload), size = le32_at(msg->payload + 4);
	uint8_t config[CONFIG_MAX] = { 0 };

	if (msg->size < CONFIG_HEAD || size > msg->size - CONFIG_HEAD ||
	    !range_ok(off, size, sizeof(config)))
		return reply(v, msg, 0);        /* an error, as the protocol has it */
	v->known_bytes = v->disk->bytes;
	vblk_config(&v->blk, config);
	memcpy(msg->payload + CONFIG_HEAD, config + off, size);
	return reply(v, msg, CONFIG_HEAD + size);
}

static int set_features(struct vhost *v, uint64_t f)
{
	if (f & ~features(v))
		return vhost_fault(v, "features that weren't offered");
	v->blk.features = f;
	apply_log(v);
	return 0;
}

/* ---- */

void vhost_reset(struct vhost *v)
{
	vhost_pause(v);
	for (unsigned i = 0; i < v->blk.nqueues; i++) {
		struct vring_state *r = &v->ring[i];

		forget_fd(&r->kick);
		forget_fd(&r->call);
		forget_fd(&r->err);
		r->num = 0;
		r->base = 0;
		r->have_addr = r->started = r->enabled = false;
	}
	vhost_unclaim(v);
	v->mem.log = NULL;
	vhost_unmap(&v->log);
	vhost_unmap(&v->keep);
	vhost_drop_memory(v);
	v->blk.features = v->protocol = 0;
	pthread_mutex_lock(&v->mtx);
	forget_fd(&v->backend);
	pthread_mutex_unlock(&v->mtx);
}

/* The request is for its reply.  1: it wasn't one of these. */
static int handle_get(struct vhost *v, struct vhost_msg *msg)
{
	switch (msg->request) {
	case VHOST_GET_FEATURES:
		return reply_u64(v, msg, features(v));
	case VHOST_GET_PROTOCOL_FEATURES:
		return reply_u64(v, msg, PROTOCOL);
	case VHOST_GET_QUEUE_NUM:
		return reply_u64(v, msg, v->blk.nqueues);
	case VHOST_GET_MAX_MEM_SLOTS:
		return reply_u64(v, msg, VHOST_SLOTS_MAX);
	case VHOST_GET_CONFIG:
		return get_config(v, msg);
	case VHOST_GET_VRING_BASE:
		return get_base(v, msg);
	case VHOST_GET_INFLIGHT_FD:
		return get_inflight(v, msg);
	}
	return 1;
}

/* What can be done while queues run. */
static int handle_light(struct vhost *v, struct vhost_msg *msg)
{
	switch (msg->request) {
	case VHOST_SET_OWNER:
	case VHOST_SET_LOG_FD:          /* nobody waits at it */
	case VHOST_SET_CONFIG:          /* nothing of it can be changed */
		return 0;
	case VHOST_SET_PROTOCOL_FEATURES:
		v->protocol = le64_at(msg->payload);
		return v->protocol & ~PROTOCOL ?
		       vhost_fault(v, "protocol features that weren't offered") : 0;
	case VHOST_SET_BACKEND_REQ_FD:
		pthread_mutex_lock(&v->mtx);
		forget_fd(&v->backend);
		v->backend = vhost_msg_take(msg, 0);
		pthread_mutex_unlock(&v->mtx);
		return 0;
	}
	return 1;
}

/* What changes what a queue stands on: it is done between two requests of theirs. */
static int handle_set(struct vhost *v, struct vhost_msg *msg)
{
	switch (msg->request) {
	case VHOST_SET_FEATURES:
		return set_features(v, le64_at(msg->payload));
	case VHOST_SET_MEM_TABLE:
		return vhost_set_memory(v, msg);
	case VHOST_ADD_MEM_REG:
		return vhost_add_memory(v, msg);
	case VHOST_REM_MEM_REG:
		return vhost_remove_memory(v, msg);
	case VHOST_SET_LOG_BASE:
		return set_log(v, msg);
	case VHOST_SET_INFLIGHT_FD:
		return set_inflight(v, msg);
	case VHOST_SET_VRING_NUM:
	case VHOST_SET_VRING_BASE:
	case VHOST_SET_VRING_ENABLE:
		return set_state(v, msg);
	case VHOST_SET_VRING_ADDR:
		return set_addr(v, msg->payload);
	case VHOST_SET_VRING_KICK:
	case VHOST_SET_VRING_CALL:
	case VHOST_SET_VRING_ERR:
		return set_fd(v, msg);
	case VHOST_RESET_OWNER:
	case VHOST_RESET_DEVICE:
		for (unsigned i = 0; i < v->blk.nqueues; i++)
			v->ring[i].started = v->ring[i].enabled = false;
		vhost_unclaim(v);
		return 0;
	}
	return vhost_fault(v, "an unknown message");
}

/* The queue that it is about, or all of them. */
static void pause_for(struct vhost *v, const struct vhost_msg *msg)
{
	uint32_t index = le32_at(msg->payload);

	/* these carry flags above the index */
	if (msg->request == VHOST_SET_VRING_KICK || msg->request == VHOST_SET_VRING_CALL ||
	    msg->request == VHOST_SET_VRING_ERR)
		index &= 0xFF;
	switch (msg->request) {
	case VHOST_SET_VRING_KICK:
	case VHOST_SET_VRING_CALL:
	case VHOST_SET_VRING_ERR:
	case VHOST_SET_VRING_NUM:
	case VHOST_SET_VRING_BASE:
	case VHOST_SET_VRING_ENABLE:
	case VHOST_SET_VRING_ADDR:
		if (index < v->blk.nqueues)
			vring_stop(&v->ring[index]);
		break;
	default:
		vhost_pause(v);
	}
}

int vhost_handle(struct vhost *v, struct vhost_msg *msg)
{
	bool ack = msg->flags & VHOST_NEED_REPLY && v->protocol & VHOST_PF_REPLY_ACK;
	int r = handle_get(v, msg);

	if (r <= 0)
		return r;
	r = handle_light(v, msg);
	if (r > 0) {
		pause_for(v, msg);
		r = handle_set(v, msg);
		if (msg->request == VHOST_SET_LOG_BASE && !r)
			apply_log(v);
		if (!r)
			r = vhost_run(v);
	}
	/* answered always, as QEMU waits for it */
	if (!r && msg->request == VHOST_SET_LOG_BASE)
		return reply_u64(v, msg, 0);
	if (ack)
		reply_u64(v, msg, r != 0);
	return r;
}
