/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The objects that this mount knows, and their attributes.  The IDs of the file API are shorter than those of NFS. */
#include "common/checked.h"
#include "common/clock.h"
#include "common/crc.h"
#include "common/mem.h"
#include "common/mix.h"
#include "common/str.h"
#include "nfs/fs/share.h"

#define ID_SHIFT 6 /* the low bits of all IDs are those of the root's */
#define NUMBERS ((1u << (32 - ID_SHIFT)) - 1)
#define IDLE_NS (60000 * NAS_MS) /* vmfs_iget() finds the entries of a listing for so long */

static unsigned bucket_of(uint64_t key)
{
	return (unsigned)(mix_u64(key) % NAS_BUCKETS);
}

/* ---- the table; its mutex is held ---- */

static struct nas_node *find_id(struct nas_nodes *t, uint32_t id, uint32_t generation)
{
	struct nas_node *n;

	LIST_FOREACH(n, &t->by_id[bucket_of(id)], by_id)
		if (n->id == id && (!generation || n->generation == generation))
			return n;
	return NULL;
}

/* @handle NULL: any. */
static struct nas_node *find_file(struct nas_nodes *t, uint64_t fileid, const struct nas_handle *handle)
{
	struct nas_node *n;

	LIST_FOREACH(n, &t->by_file[bucket_of(fileid)], by_file)
		if (n->fileid == fileid && (!handle || nas_handle_equal(&n->handle, handle)))
			return n;
	return NULL;
}

/* An object has the same ID and generation on all hosts, unless two of them collide. */
static void assign_id(struct nas_share *s, struct nas_node *n)
{
	const struct nas_node *predecessor = find_file(&s->nodes, n->fileid, NULL);

	n->id = predecessor ? predecessor->id : s->root ? 0 : VMFS_ROOT_ID;
	for (uint64_t number = n->fileid; !n->id; number++) {
		const uint32_t id = (uint32_t)(1 + number % NUMBERS) << ID_SHIFT | VMFS_ROOT_ID;

		if (!find_id(&s->nodes, id, 0))
			n->id = id;
	}
	n->generation = crc32c(0, n->handle.data, n->handle.len);
	while (!n->generation || find_id(&s->nodes, n->id, n->generation))
		n->generation++;
}

static struct nas_node *add(struct nas_share *s, const struct nas_handle *handle, const struct nas_attr *attr)
{
	struct nas_node *n = mem_alloc(sizeof(*n));

	if (!n)
		return NULL;
	*n = (struct nas_node){
		.object.backend = s->object.backend,
		.share = s,
		.handle = *handle,
		.fileid = attr->fileid,
		.type = attr->mode & S_IFMT,
		.names = PTHREAD_MUTEX_INITIALIZER,
		.use_mutex = PTHREAD_MUTEX_INITIALIZER,
		.attr_mutex = PTHREAD_MUTEX_INITIALIZER,
		.attr = *attr,
	};
	assign_id(s, n);
	LIST_INSERT_HEAD(&s->nodes.by_file[bucket_of(n->fileid)], n, by_file);
	LIST_INSERT_HEAD(&s->nodes.by_id[bucket_of(n->id)], n, by_id);
	return n;
}

static void release(struct nas_node *n, uint64_t references)
{
	n->references -= references;
	if (!n->references)
		n->idle_ns = clock_boot_ns();
}

static void set_parent(struct nas_node *n, struct nas_node *parent)
{
	if (parent)
		parent->references++;
	if (n->parent)
		release(n->parent, 1);
	n->parent = parent;
}

/* ---- references ---- */

int nas_node_learn(struct nas_share *s, const struct nas_handle *handle, const struct nas_attr *attr,
		   struct nas_node *parent, const char *name, struct nas_node **node, struct err *err)
{
	struct nas_node *n;

	/* Locks are addressed by file ID, which is unique only within one filesystem. */
	if (attr->fsid != s->fsid)
		return err_sys(err, EXDEV, "%s is another filesystem of the server; add it as its own share",
			       name ?: "it");
	if (S_ISFIFO(attr->mode))
		return err_sys(err, EOPNOTSUPP, "%s is a special file", name ?: "it");
	pthread_mutex_lock(&s->nodes.mutex);
	n = s->root && attr->fileid == s->root->fileid ? s->root : find_file(&s->nodes, attr->fileid, handle);
	if (!n)
		n = add(s, handle, attr);
	if (n)
		n->references++;
	if (n && parent && S_ISREG(n->type))
		set_parent(n, parent);
	pthread_mutex_unlock(&s->nodes.mutex);
	if (!n)
		return err_set(err, ERR_NOMEM, "file of a share");
	if (name)
		n->is_disk = str_ends_nocase(name, ".vmdk");
	n->is_gone = false; /* some servers give a new file the handle of a removed one */
	nas_node_note(n, attr, false);
	*node = n;
	return 0;
}

int nas_iget(struct vmfs_fs *fs, uint32_t id, uint32_t generation, struct vmfs_inode **inode, struct err *err)
{
	struct nas_nodes *t = &share_of(fs)->nodes;
	struct nas_node *n;

	pthread_mutex_lock(&t->mutex);
	n = find_id(t, id, generation);
	if (n && n->is_gone)
		n = NULL;
	if (n)
		n->references++;
	pthread_mutex_unlock(&t->mutex);
	if (!n)
		return err_set(err, ERR_STALE, "object %#x is not known any more", id);
	*inode = inode_of(n);
	return 0;
}

void nas_inode_key(struct vmfs_inode *inode, char key[VMFS_KEY_BYTES])
{
	nas_handle_to_text(&node_of(inode)->handle, key);
}

int nas_iget_key(struct vmfs_fs *fs, const char *key, struct vmfs_inode **inode, struct err *err)
{
	struct nas_handle handle;
	struct nas_call call = { .procedure = NAS_GETATTR, .handle = &handle };
	struct nas_node *n = NULL;
	int r;

	if (!nas_handle_from_text(key, &handle))
		return err_set(err, ERR_INVALID, "\"%s\" is not the handle of a file on a share", key);
	r = nas_ask(share_of(fs), &call, "cannot open a file of another host", err);
	if (!r)
		r = nas_node_learn(share_of(fs), &handle, &call.attr, NULL, NULL, &n, err);
	*inode = inode_of(n);
	return r;
}

struct vmfs_inode *nas_igrab(struct vmfs_inode *inode)
{
	struct nas_node *n = node_of(inode);

	pthread_mutex_lock(&n->share->nodes.mutex);
	n->references++;
	pthread_mutex_unlock(&n->share->nodes.mutex);
	return inode;
}

void nas_iput(struct vmfs_inode *inode, uint64_t references)
{
	struct nas_nodes *t = &node_of(inode)->share->nodes;

	pthread_mutex_lock(&t->mutex);
	release(node_of(inode), references);
	pthread_mutex_unlock(&t->mutex);
}

uint32_t nas_inode_id(const struct vmfs_inode *inode)
{
	return node_of(inode)->id;
}

struct nas_node *nas_node_parent(struct nas_node *n)
{
	struct nas_node *parent;

	pthread_mutex_lock(&n->share->nodes.mutex);
	parent = n->parent;
	if (parent)
		parent->references++;
	pthread_mutex_unlock(&n->share->nodes.mutex);
	return parent;
}

void nas_nodes_prune(struct nas_share *s, bool all)
{
	for (unsigned i = 0; i < NAS_BUCKETS; i++) {
		pthread_mutex_lock(&s->nodes.mutex);
		for (struct nas_node *n = LIST_FIRST(&s->nodes.by_id[i]), *next; n; n = next) {
			next = LIST_NEXT(n, by_id);
			if (!all && (n->references || clock_boot_ns() - n->idle_ns < IDLE_NS))
				continue;
			if (!all)
				set_parent(n, NULL);
			LIST_REMOVE(n, by_id);
			LIST_REMOVE(n, by_file);
			mem_free(n);
		}
		pthread_mutex_unlock(&s->nodes.mutex);
	}
}

/* @nodes may be NULL, to count them. */
static size_t collect(struct nas_nodes *t, bool (*wanted)(struct nas_node *n), struct nas_node **nodes, size_t max)
{
	struct nas_node *n;
	size_t count = 0;

	for (unsigned i = 0; i < NAS_BUCKETS; i++) {
		LIST_FOREACH(n, &t->by_id[i], by_id) {
			if (count == max || !wanted(n))
				continue;
			if (nodes) {
				nodes[count] = n;
				n->references++;
			}
			count++;
		}
	}
	return count;
}

struct nas_node **nas_nodes_select(struct nas_share *s, bool (*wanted)(struct nas_node *n), size_t *count)
{
	struct nas_node **nodes;
	size_t max;

	pthread_mutex_lock(&s->nodes.mutex);
	max = collect(&s->nodes, wanted, NULL, SIZE_MAX);
	nodes = max ? mem_calloc(max, sizeof(*nodes)) : NULL;
	*count = nodes ? collect(&s->nodes, wanted, nodes, max) : 0;
	pthread_mutex_unlock(&s->nodes.mutex);
	return nodes;
}

/* ---- attributes ---- */

/* Answers can overtake each other, so only this host's own changes set the length of a file that is tracked. */
void nas_node_note(struct nas_node *n, const struct nas_attr *attr, bool is_own)
{
	if (!attr->mode)
		return;
	pthread_mutex_lock(&n->attr_mutex);
	if (!n->attr_is_current) {
		n->attr = *attr;
	} else if (is_own) {
		n->attr.used = attr->used;
		n->attr.gid = attr->gid;
		n->attr.atime = attr->atime;
		n->attr.mtime = attr->mtime;
	}
	pthread_mutex_unlock(&n->attr_mutex);
}

int nas_node_attr(struct nas_node *n, struct nas_attr *attr, struct err *err)
{
	struct nas_call call = { .procedure = NAS_GETATTR, .handle = &n->handle };
	bool is_known;
	int r;

	pthread_mutex_lock(&n->attr_mutex);
	is_known = (n->attr_is_current && !atomic_exchange(&n->has_new_times, false)) || n->is_gone;
	*attr = n->attr;
	pthread_mutex_unlock(&n->attr_mutex);
	if (is_known)
		return nas_await_lease(n->share, NAS_CANCELLABLE, err);
	r = nas_ask(n->share, &call, "cannot read the attributes", err);
	if (r) {
		n->has_new_times = true;
		return r;
	}
	nas_node_note(n, &call.attr, true);
	pthread_mutex_lock(&n->attr_mutex);
	*attr = n->attr_is_current ? n->attr : call.attr;
	pthread_mutex_unlock(&n->attr_mutex);
	return 0;
}

/* The ctime changes with each lock, so the mtime stands in for it.  The users of hosts show as root. */
static void convert(const struct nas_node *n, const struct nas_attr *from, struct vmfs_attr *to)
{
	*to = (struct vmfs_attr){
		.id = n->id,
		.generation = n->generation,
		.type = S_ISDIR(n->type)   ? VMFS_T_DIR
			: S_ISLNK(n->type) ? VMFS_T_SYMLINK
					   : VMFS_T_FILE,
		.mode = from->mode,
		.nlink = n->is_gone ? 0 : from->nlink,
		.uid = nas_is_host_user(from->uid) ? NAS_ROOT : from->uid,
		.gid = nas_is_host_user(from->gid) ? NAS_ROOT : from->gid,
		.size = from->size,
		.allocated_bytes = from->used,
		.block_bytes = NAS_BLOCK_BYTES,
		.atime = from->atime.s,
		.mtime = from->mtime.s,
		.mtime_ns = from->mtime.ns % 1000000000,
		.ctime = from->mtime.s,
	};
}

int nas_getattr(struct vmfs_inode *inode, struct vmfs_attr *attr, struct err *err)
{
	struct nas_attr found;
	const int r = nas_node_attr(node_of(inode), &found, err);

	if (!r)
		convert(node_of(inode), &found, attr);
	return r;
}

void nas_attr_known(struct vmfs_inode *inode, struct vmfs_attr *attr)
{
	struct nas_node *n = node_of(inode);

	pthread_mutex_lock(&n->attr_mutex);
	convert(n, &n->attr, attr);
	pthread_mutex_unlock(&n->attr_mutex);
}
