/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "nfs/client/procedures.h"

#include <string.h>
#include <sys/stat.h>

#include <nfsc/libnfs-raw-mount.h>
#include <nfsc/libnfs-raw-nfs.h>

#include "common/checked.h"
#include "common/mem.h"

#define LISTING_BYTES 32768u
#define CHANGES (ACCESS3_MODIFY | ACCESS3_EXTEND | ACCESS3_DELETE)
/* The member of a successful reply. */
#define OK(procedure, reply) (&(((const procedure##3res *)(reply))->procedure##3res_u).resok)

/* ---- requests ---- */

/* libnfs has the same types for both directions, and so no const. */
static char *unconst(const void *p)
{
	return (char *)(uintptr_t)p; /* NOLINT(performance-no-int-to-ptr) */
}

static nfs_fh3 handle_of(const struct nas_handle *h)
{
	return h ? (nfs_fh3){ { h->len, unconst(h->data) } } : (nfs_fh3){ 0 };
}

static sattr3 changes_of(unsigned set, const struct nas_attr *to)
{
	return (sattr3){
		.mode = { !!(set & VMFS_SET_MODE), { to->mode & 07777 } },
		.uid = { !!(set & VMFS_SET_UID), { to->uid } },
		.gid = { !!(set & VMFS_SET_GID), { to->gid } },
		.size = { !!(set & VMFS_SET_SIZE), { to->size } },
		.atime = { set & VMFS_SET_ATIME ? SET_TO_CLIENT_TIME : DONT_CHANGE, { { to->atime.s, to->atime.ns } } },
		.mtime = { set & VMFS_SET_MTIME ? SET_TO_CLIENT_TIME : DONT_CHANGE, { { to->mtime.s, to->mtime.ns } } },
	};
}

static int encode_setattr(struct rpc_context *rpc, struct nas_call *c, rpc_cb answered)
{
	SETATTR3args args = { .object = handle_of(c->handle), .new_attributes = changes_of(c->set, &c->to) };

	if (c->guard)
		args.guard = (sattrguard3){ 1, { { c->guard->s, c->guard->ns } } };
	return rpc_nfs3_setattr_async(rpc, answered, &args, c);
}

static int encode_listing(struct rpc_context *rpc, struct nas_call *c, rpc_cb answered)
{
	const struct nas_listing *l = c->buf;
	READDIRPLUS3args plus = { handle_of(c->handle), l->cookie, { 0 }, LISTING_BYTES, LISTING_BYTES };
	READDIR3args names = { handle_of(c->handle), l->cookie, { 0 }, LISTING_BYTES };

	memcpy(plus.cookieverf, l->verifier, sizeof(l->verifier));
	memcpy(names.cookieverf, l->verifier, sizeof(l->verifier));
	if (c->procedure == NAS_READDIR)
		return rpc_nfs3_readdir_async(rpc, answered, &names, c);
	return rpc_nfs3_readdirplus_async(rpc, answered, &plus, c);
}

int nas_encode(struct rpc_context *rpc, struct nas_call *c, rpc_cb answered)
{
	const nfs_fh3 handle = handle_of(c->handle);
	const diropargs3 name = { handle, unconst(c->name) };
	const diropargs3 to_name = { handle_of(c->to_dir), unconst(c->to_name) };
	const sattr3 mode = changes_of(VMFS_SET_MODE, &c->to);
	const stable_how stability = c->may_be_unstable ? UNSTABLE : FILE_SYNC;

	/* The group is the user's own, so that it gives no rights. */
	rpc_set_uid(rpc, (int)c->user);
	rpc_set_gid(rpc, (int)c->user);
	switch (c->procedure) {
	case NAS_MOUNT:
		return rpc_mount3_mnt_async(rpc, answered, unconst(c->name), c);
	case NAS_GETATTR:
		return rpc_nfs3_getattr_async(rpc, answered, &(GETATTR3args){ handle }, c);
	case NAS_SETATTR:
		return encode_setattr(rpc, c, answered);
	case NAS_LOOKUP:
		return rpc_nfs3_lookup_async(rpc, answered, &(LOOKUP3args){ name }, c);
	case NAS_ACCESS:
		return rpc_nfs3_access_async(rpc, answered, &(ACCESS3args){ handle, CHANGES }, c);
	case NAS_READLINK:
		return rpc_nfs3_readlink_async(rpc, answered, &(READLINK3args){ handle }, c);
	case NAS_READ:
		return rpc_nfs3_read_async(rpc, answered, &(READ3args){ handle, c->off, c->len }, c);
	case NAS_WRITE:
		return rpc_nfs3_write_async(rpc, answered,
					    &(WRITE3args){ handle, c->off, c->len, stability, { c->len, c->buf } }, c);
	case NAS_COMMIT:
		return rpc_nfs3_commit_async(rpc, answered, &(COMMIT3args){ handle, 0, 0 }, c);
	case NAS_CREATE:
		return rpc_nfs3_create_async(rpc, answered, &(CREATE3args){ name, { GUARDED, { mode } } }, c);
	case NAS_MKDIR:
		return rpc_nfs3_mkdir_async(rpc, answered, &(MKDIR3args){ name, mode }, c);
	case NAS_SYMLINK:
		return rpc_nfs3_symlink_async(rpc, answered, &(SYMLINK3args){ name, { mode, to_name.name } }, c);
	case NAS_REMOVE:
		return rpc_nfs3_remove_async(rpc, answered, &(REMOVE3args){ name }, c);
	case NAS_RMDIR:
		return rpc_nfs3_rmdir_async(rpc, answered, &(RMDIR3args){ name }, c);
	case NAS_RENAME:
		return rpc_nfs3_rename_async(rpc, answered, &(RENAME3args){ name, to_name }, c);
	case NAS_READDIR:
	case NAS_READDIRPLUS:
		return encode_listing(rpc, c, answered);
	case NAS_FSSTAT:
		return rpc_nfs3_fsstat_async(rpc, answered, &(FSSTAT3args){ handle }, c);
	case NAS_FSINFO:
		return rpc_nfs3_fsinfo_async(rpc, answered, &(FSINFO3args){ handle }, c);
	case NAS_PATHCONF:
		return rpc_nfs3_pathconf_async(rpc, answered, &(PATHCONF3args){ handle }, c);
	}
	return -1;
}

/* ---- replies ---- */

static int result_of(nfsstat3 status)
{
	switch (status) {
	case NFS3ERR_JUKEBOX:
		return NAS_LATER;
	case NFS3ERR_NOT_SYNC:
		return NAS_NOT_SYNC;
	case NFS3ERR_BAD_COOKIE:
		return -ERESTART;
	case NFS3ERR_DQUOT:
		return -ENOSPC;
	case NFS3ERR_BADHANDLE:
		return -ESTALE;
	default:
		return nfsstat3_to_errno((int)status) == -ERANGE ? -EIO : nfsstat3_to_errno((int)status);
	}
}

static void take_handle(struct nas_handle *to, const char *data, u_int len)
{
	to->len = len <= sizeof(to->data) ? len : 0;
	if (to->len)
		memcpy(to->data, data, len);
}

static void take_optional_handle(struct nas_handle *to, const post_op_fh3 *from)
{
	if (from->handle_follows)
		take_handle(to, from->post_op_fh3_u.handle.data.data_val, from->post_op_fh3_u.handle.data.data_len);
}

static void take_attr(struct nas_attr *to, const fattr3 *a)
{
	static const uint32_t types[] = { [NF3REG] = S_IFREG, [NF3DIR] = S_IFDIR, [NF3LNK] = S_IFLNK };
	const uint32_t type = (size_t)a->type < ARRAY_LEN(types) ? types[a->type] : 0;

	*to = (struct nas_attr){
		.mode = (type ?: S_IFIFO) | (a->mode & 07777),
		.nlink = a->nlink,
		.uid = a->uid,
		.gid = a->gid,
		.size = a->size,
		.used = a->used,
		.fsid = a->fsid,
		.fileid = a->fileid,
		.atime = { a->atime.seconds, a->atime.nseconds },
		.mtime = { a->mtime.seconds, a->mtime.nseconds },
		.ctime = { a->ctime.seconds, a->ctime.nseconds },
	};
}

static void take_optional_attr(struct nas_attr *to, const post_op_attr *from)
{
	if (from->attributes_follow)
		take_attr(to, &from->post_op_attr_u.attributes);
}

static int take_new(struct nas_call *c, const post_op_fh3 *handle, const post_op_attr *attr)
{
	take_optional_handle(&c->found, handle);
	take_optional_attr(&c->attr, attr);
	return 0;
}

static int take_link(struct nas_call *c, const char *target)
{
	if (strlen(target) >= c->len)
		return -ENAMETOOLONG;
	strcpy(c->buf, target);
	return 0;
}

static void scatter(const struct iovec *iov, const char *data, size_t len)
{
	for (size_t at = 0; at < len; at += iov++->iov_len)
		memcpy(iov->iov_base, data + at, min_u64(iov->iov_len, len - at));
}

static int take_data(struct nas_call *c, const READ3resok *r)
{
	if (r->count > c->len || r->count != r->data.data_len || (!r->count && !r->eof))
		return -EPROTO;
	scatter(c->iov ?: &(struct iovec){ c->buf, c->len }, r->data.data_val, r->count);
	c->count = r->count;
	c->eof = r->eof;
	take_optional_attr(&c->attr, &r->file_attributes);
	return 0;
}

static int take_written(struct nas_call *c, const WRITE3resok *r)
{
	c->count = r->count;
	take_optional_attr(&c->attr, &r->file_wcc.after);
	c->is_unstable = r->committed != FILE_SYNC;
	memcpy(&c->verifier, r->verf, sizeof(c->verifier));
	if (c->is_unstable && !c->may_be_unstable)
		return -EPROTO;
	return r->count && r->count <= c->len ? 0 : -EPROTO;
}

/* *@entry stays NULL for "." and "..". */
static int add_entry(struct nas_listing *l, const char *name, uint64_t cookie, struct nas_entry **entry)
{
	l->cookie = cookie;
	if (!strcmp(name, ".") || !strcmp(name, ".."))
		return 0;
	if (!*name || strchr(name, '/'))
		return -EPROTO;
	if (l->n == l->room) {
		const size_t room = l->room ? 2 * l->room : 4;
		struct nas_entry *more = mem_realloc(l->entry, room * sizeof(*more));

		if (!more)
			return -ENOMEM;
		l->entry = more;
		l->room = room;
	}
	l->entry[l->n] = (struct nas_entry){ .name = mem_strdup(name) };
	if (!l->entry[l->n].name)
		return -ENOMEM;
	*entry = &l->entry[l->n++];
	return 0;
}

/* libnfs aligns the nodes of a list only to four bytes, so they are copied. */
static int take_names(struct nas_call *c, const READDIR3resok *reply)
{
	struct nas_listing *l = c->buf;
	entry3 e = { .nextentry = reply->reply.entries };
	int r = e.nextentry || reply->reply.eof ? 0 : -EPROTO;

	while (e.nextentry && !r) {
		struct nas_entry *added = NULL;

		memcpy(&e, unconst(e.nextentry), sizeof(e));
		r = add_entry(l, e.name, e.cookie, &added);
	}
	memcpy(l->verifier, reply->cookieverf, sizeof(l->verifier));
	c->eof = reply->reply.eof;
	return r;
}

static int take_entries(struct nas_call *c, const READDIRPLUS3resok *reply)
{
	struct nas_listing *l = c->buf;
	entryplus3 e = { .nextentry = reply->reply.entries };
	int r = e.nextentry || reply->reply.eof ? 0 : -EPROTO;

	while (e.nextentry && !r) {
		struct nas_entry *added = NULL;

		memcpy(&e, unconst(e.nextentry), sizeof(e));
		r = add_entry(l, e.name, e.cookie, &added);
		if (!added)
			continue;
		take_optional_handle(&added->handle, &e.name_handle);
		take_optional_attr(&added->attr, &e.name_attributes);
		added->has_details = added->handle.len && added->attr.mode;
	}
	memcpy(l->verifier, reply->cookieverf, sizeof(l->verifier));
	c->eof = reply->reply.eof;
	return r;
}

static int take_space(struct nas_space *space, const FSSTAT3resok *r)
{
	*space = (struct nas_space){ r->tbytes, r->abytes, r->tfiles, r->afiles };
	return 0;
}

static int take_limits(struct nas_limits *limits, const FSINFO3resok *r)
{
	limits->read_bytes = r->rtmax;
	limits->write_bytes = r->wtmax;
	limits->file_bytes = r->maxfilesize;
	return r->rtmax && r->wtmax ? 0 : -EPROTO;
}

static int decode_mount(struct nas_call *c, const mountres3 *reply)
{
	const fhandle3 *root = &reply->mountres3_u.mountinfo.fhandle;

	if (reply->fhs_status != MNT3_OK)
		return mountstat3_to_errno((int)reply->fhs_status);
	take_handle(&c->found, root->fhandle3_val, root->fhandle3_len);
	return c->found.len ? 0 : -EPROTO;
}

int nas_decode(struct nas_call *c, const void *reply)
{
	const nfsstat3 *status = reply;

	if (c->procedure == NAS_MOUNT)
		return decode_mount(c, reply);
	if (*status != NFS3_OK)
		return result_of(*status);
	switch (c->procedure) {
	case NAS_GETATTR:
		take_attr(&c->attr, &OK(GETATTR, reply)->obj_attributes);
		return 0;
	case NAS_SETATTR:
		take_optional_attr(&c->attr, &OK(SETATTR, reply)->obj_wcc.after);
		return 0;
	case NAS_LOOKUP:
		take_handle(&c->found, OK(LOOKUP, reply)->object.data.data_val,
			    OK(LOOKUP, reply)->object.data.data_len);
		take_optional_attr(&c->attr, &OK(LOOKUP, reply)->obj_attributes);
		return c->found.len ? 0 : -EPROTO;
	case NAS_ACCESS:
		c->count = OK(ACCESS, reply)->access & CHANGES;
		take_optional_attr(&c->attr, &OK(ACCESS, reply)->obj_attributes);
		return 0;
	case NAS_READLINK:
		return take_link(c, OK(READLINK, reply)->data);
	case NAS_READ:
		return take_data(c, OK(READ, reply));
	case NAS_WRITE:
		return take_written(c, OK(WRITE, reply));
	case NAS_COMMIT:
		memcpy(&c->verifier, OK(COMMIT, reply)->verf, sizeof(c->verifier));
		return 0;
	case NAS_CREATE:
		return take_new(c, &OK(CREATE, reply)->obj, &OK(CREATE, reply)->obj_attributes);
	case NAS_MKDIR:
		return take_new(c, &OK(MKDIR, reply)->obj, &OK(MKDIR, reply)->obj_attributes);
	case NAS_SYMLINK:
		return take_new(c, &OK(SYMLINK, reply)->obj, &OK(SYMLINK, reply)->obj_attributes);
	case NAS_READDIR:
		return take_names(c, OK(READDIR, reply));
	case NAS_READDIRPLUS:
		return take_entries(c, OK(READDIRPLUS, reply));
	case NAS_FSSTAT:
		return take_space(c->buf, OK(FSSTAT, reply));
	case NAS_FSINFO:
		return take_limits(c->buf, OK(FSINFO, reply));
	case NAS_PATHCONF:
		((struct nas_limits *)c->buf)->name_bytes = OK(PATHCONF, reply)->name_max;
		return 0;
	default:
		return 0;
	}
}

void nas_listing_free(struct nas_listing *l)
{
	for (size_t i = 0; i < l->n; i++)
		mem_free(l->entry[i].name);
	mem_free(l->entry);
	*l = (struct nas_listing){ 0 };
}
