/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Saved memory and device state.  A .vmstate file has a header of 4096 bytes, which is a JSON object padded with
 * NULs, followed by the state of the guest interface, if any, and QEMU's migration stream.
 * doc/format/vm-state.md describes the members.
 */
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/crc.h"
#include "vmops/files/saved_memory.h"
#include "vmops/supervisor/supervisor.h"

#define FORMAT "lunette-vmstate"
#define VERSION 2 /* a file without guest state has version 1 */
#define MAX_GUEST_BYTES (4u << 20)
#define DISCARD_HINT "discard the saved state with 'hv stop --hard'"

struct stream {
	int in, out;
	uint64_t bytes, total, guest_bytes;
	uint32_t crc;
};

static int copy_stream(struct stream *t, const char *what, const struct progress *progress, struct err *err)
{
	MEM_AUTO char *buf = mem_alloc(MIB);

	while (buf) {
		size_t len = 0;
		ssize_t n = 0;
		int r;

		while (len < MIB && (n = read(t->in, buf + len, MIB - len)) > 0)
			len += (size_t)n;
		r = n < 0 ? -errno : hv_write_all(t->out, buf, len);
		if (r || !len)
			return r ? err_sys(err, -r, "cannot %s", what) : 0;
		t->crc = crc32c(t->crc, buf, len);
		t->bytes += len;
		if (!progress_report(progress, what, t->bytes, t->total, "bytes"))
			return err_set(err, ERR_INTERRUPTED, "cancelled");
	}
	return err_set(err, ERR_NOMEM, "%s", what);
}

/* Runs "migrate" or "migrate-incoming" on a socket, whose other end is *@ours. */
static int begin(struct supervisor *s, const char *command, int *ours, struct err *err)
{
	FD_AUTO int theirs = -1;
	int r = fd_socketpair(ours, &theirs, err);

	if (!r)
		r = transfer_begin(s, err);
	if (!r)
		r = hv_instance_call(s->qemu, "migrate-set-parameters",
				     json_pack("{s:I}", "max-bandwidth", (json_int_t)1 << 40), NULL, err);
	if (r)
		return r;
	return migration_start(s, command, theirs, err);
}

static int wait_for_end(struct supervisor *s, struct err *err)
{
	for (;; usleep(5000)) {
		json_auto_t *info = NULL;
		int r = hv_instance_call(s->qemu, "query-migrate", NULL, &info, err);

		if (r || js_is(info, "status", "completed"))
			return r;
		if (js_is(info, "status", "failed") || js_is(info, "status", "cancelled"))
			return err_set(err, ERR_CHILD, "QEMU cannot transfer the VM's state: %s",
				       js_string(info, "error-desc") ?: "no reason given");
	}
}

static int write_header(struct supervisor *s, const struct stream *t, struct err *err)
{
	json_auto_t *header =
		json_pack("{s:s, s:i, s:I, s:I, s:O}", "format", FORMAT, "version", t->guest_bytes ? VERSION : 1,
			  "bytes", (json_int_t)t->bytes, "crc32c", (json_int_t)t->crc, "options", s->options);

	if (t->guest_bytes)
		js_u64(header, "guest_bytes", t->guest_bytes);
	return saved_memory_write_header(t->out, header, err);
}

static int write_guest_state(struct stream *t, struct err *err)
{
	json_auto_t *state = sv_guest_save();
	const size_t len = json_dumpb(state, NULL, 0, JSON_COMPACT);
	MEM_AUTO char *text = mem_alloc(len + 1);
	int r;

	if (!text)
		return err_set(err, ERR_NOMEM, "save memory");
	t->guest_bytes = json_dumpb(state, text, len, JSON_COMPACT);
	t->crc = crc32c(0, text, len);
	r = hv_write_all(t->out, text, len);
	return r ? err_sys(err, -r, "cannot save memory") : 0;
}

int vmstate_save(struct supervisor *s, const char *path, const struct progress *progress, struct err *err)
{
	FD_AUTO int file = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
	struct stream t = { .out = file, .total = s->m->memory_mb * MIB };
	int r, e;

	if (file < 0 || lseek(file, SAVED_MEMORY_HEADER_BYTES, SEEK_SET) < 0)
		return err_sys(err, errno, "cannot create %s", path);
	r = write_guest_state(&t, err);
	if (!r)
		r = begin(s, "migrate", &t.in, err);
	if (!r) {
		r = copy_stream(&t, "save memory", progress, err);
		fd_close(&t.in);
		e = wait_for_end(s, r ? NULL : err);
		if (!r)
			r = e;
		if (!r)
			r = write_header(s, &t, err);
		if (!r)
			r = hv_sync_parent(path, err);
	}
	fd_close(&t.in);
	transfer_end(s);
	if (r)
		(void)unlink(path);
	if (r == -ENOSPC)
		return err_set(err, ERR_NO_SPACE,
			       "cannot save memory: no space for %s, which needs up to %llu MiB; free some there", path,
			       (unsigned long long)s->m->memory_mb);
	return r;
}

int vmstate_open(struct supervisor *s, const char *path, int *fd, struct err *err)
{
	static const char *const inherited[] = { "accel", "cpu_model", "net", "hardware" };
	DICT_AUTO struct dict *config = NULL;
	json_auto_t *header = NULL;
	struct err why;
	int r;

	*fd = open(path, O_RDONLY | O_CLOEXEC);
	if (*fd < 0)
		return err_set(err, ERR_NOT_FOUND, "cannot resume from %s: %m; restore the file, or " DISCARD_HINT,
			       path);
	header = saved_memory_read_header(*fd);
	if (!js_is(header, "format", FORMAT) || !js_number(header, "version") || js_number(header, "version") > VERSION)
		return err_set(err, ERR_UNSUPPORTED,
			       "cannot resume from %s: it was saved by VMware or a later release, or is "
			       "damaged; resume the VM there, or " DISCARD_HINT,
			       path);
	for (size_t i = 0; i < ARRAY_LEN(inherited); i++)
		if (!json_object_get(s->options, inherited[i]))
			json_object_set(s->options, inherited[i],
					json_object_get(json_object_get(header, "options"), inherited[i]));
	r = hv_dict_read(s->vmx, &config, &why);
	if (!r)
		r = saved_memory_check_disks(s->store, s->vmx, config, path, &why);
	if (!r)
		return 0;
	return err_set(err, why.cause, "cannot resume: %s; restore that disk, or " DISCARD_HINT, why.msg);
}

/* Leaves the file at the start of QEMU's stream.  Damage shows in the checksum. */
static json_t *read_guest_state(const json_t *header, struct stream *t)
{
	const size_t len = min_u64(js_number(header, "guest_bytes"), MAX_GUEST_BYTES);
	MEM_AUTO char *text = len ? mem_alloc(len) : NULL;

	if (lseek(t->in, SAVED_MEMORY_HEADER_BYTES, SEEK_SET) < 0 || !text || read(t->in, text, len) != (ssize_t)len)
		return NULL;
	t->crc = crc32c(0, text, len);
	return json_loadb(text, len, 0, NULL);
}

int vmstate_load(struct supervisor *s, int fd, const struct progress *progress, struct err *err)
{
	json_auto_t *header = saved_memory_read_header(fd);
	struct stream t = { .in = fd, .total = js_number(header, "bytes") };
	json_auto_t *guest = read_guest_state(header, &t);
	int r = begin(s, "migrate-incoming", &t.out, err);
	struct hv_exit end;

	if (!r)
		r = copy_stream(&t, "load memory", progress, err);
	fd_close(&t.out);
	if (!r && (t.bytes != t.total || t.crc != js_number(header, "crc32c")))
		r = err_set(err, ERR_CORRUPT, "cannot resume: the saved state is damaged; " DISCARD_HINT);
	if (!r)
		r = wait_for_end(s, err);
	transfer_end(s);
	if (!r)
		r = sv_guest_restore(s, guest, err);
	if (r != -EPIPE && r != -ECONNRESET && r != -ENODEV)
		return r;
	hv_instance_kill(s->qemu);
	(void)hv_engine_qemu()->wait(s->qemu, &end, NULL);
	return err_set(err, ERR_CHILD, "cannot resume: %.400s; undo changes to the VM's hardware, or " DISCARD_HINT,
		       end.detail);
}
