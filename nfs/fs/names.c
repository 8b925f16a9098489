/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Directories.  Reading them takes no lock.  A change takes all its locks, or releases them all and starts again. */
#include <limits.h>
#include <string.h>

#include "common/clock.h"
#include "common/mem.h"
#include "nfs/fs/share.h"

/* ---- reading ---- */

static bool is_hidden(const struct nas_node *dir, const char *name)
{
	return dir == dir->share->root && !strcasecmp(name, NAS_DIRECTORY);
}

static bool is_dots(const char *name)
{
	return !strcmp(name, ".") || !strcmp(name, "..");
}

static int check_name(const struct nas_node *dir, const char *name, struct err *err)
{
	if (!S_ISDIR(dir->type))
		return err_set(err, ERR_NOT_DIR, "%s: its parent is not a directory", name);
	if (!*name || strchr(name, '/'))
		return err_set(err, ERR_INVALID, "\"%s\" is not the name of a file", name);
	if (strlen(name) > dir->share->state.name_bytes)
		return err_set(err, ERR_NAME_TOO_LONG, "name of %zu bytes", strlen(name));
	return 0;
}

static int find(struct nas_node *dir, const char *name, struct nas_node **node, struct err *err)
{
	struct nas_retry retry = { .share = dir->share, .operation = name };
	struct nas_handle handle;
	struct nas_attr attr;
	int r;

	do
		r = nas_lookup(dir->share->files, &dir->handle, name, &handle, &attr);
	while (nas_again(&retry, &r, err));
	return r ? r : nas_node_learn(dir->share, &handle, &attr, dir, name, node, err);
}

int nas_lookup_node(struct vmfs_inode *parent, const char *name, struct vmfs_inode **inode, struct err *err)
{
	struct nas_node *dir = node_of(parent), *n = NULL;
	int r = check_name(dir, name, err);

	if (r)
		return r;
	if (is_hidden(dir, name))
		return err_set(err, ERR_NOT_FOUND, "%s: not found", name);
	if (!strcmp(name, ".") || (is_dots(name) && dir == dir->share->root))
		n = node_of(nas_igrab(parent));
	else
		r = find(dir, name, &n, err);
	*inode = inode_of(n);
	return r;
}

/* Consumes the reference to @inode. */
static int list_node(struct vmfs_dirlist **list, const char *name, struct vmfs_inode *inode, struct err *err)
{
	struct vmfs_attr a;

	nas_attr_known(inode, &a);
	nas_iput(inode, 1);
	return vmfs_dirlist_add(list, &(struct vmfs_dirlist_entry){ name, a.id, a.generation, a.type }, err);
}

/* What cannot be used through the mount is left out: special files, and other filesystems. */
static int list_entry(struct nas_node *dir, const struct nas_entry *e, struct vmfs_dirlist **list, struct err *err)
{
	struct nas_node *n = NULL;
	int r;

	if (is_hidden(dir, e->name))
		return 0;
	if (e->has_details)
		r = nas_node_learn(dir->share, &e->handle, &e->attr, dir, e->name, &n, err);
	else
		r = find(dir, e->name, &n, err);
	if (r)
		return r == -ENOENT || r == -EXDEV || r == -EOPNOTSUPP ? 0 : r;
	return list_node(list, e->name, inode_of(n), err);
}

int nas_readdir(struct vmfs_inode *inode, struct vmfs_dirlist **list, struct err *err)
{
	struct nas_node *dir = node_of(inode);
	struct nas_retry retry = { .share = dir->share, .operation = "cannot list the directory" };
	NAS_LISTING_AUTO struct nas_listing names = { 0 };
	struct vmfs_inode *parent;
	int r;

	*list = NULL;
	do
		r = nas_list(dir->share->files, &dir->handle, true, &names);
	while (nas_again(&retry, &r, err));
	if (!r)
		r = list_node(list, ".", nas_igrab(inode), err);
	if (!r)
		r = nas_lookup_node(inode, "..", &parent, err);
	if (!r)
		r = list_node(list, "..", parent, err);
	for (size_t i = 0; !r && i < names.n; i++)
		r = list_entry(dir, &names.entry[i], list, err);
	if (r) {
		vmfs_dirlist_free(*list);
		*list = NULL;
	}
	return r;
}

int nas_readlink(struct vmfs_inode *inode, char **target, struct err *err)
{
	struct nas_node *n = node_of(inode);
	char text[PATH_MAX];
	const int r = nas_ask(
		n->share,
		&(struct nas_call){ .procedure = NAS_READLINK, .handle = &n->handle, .buf = text, .len = sizeof(text) },
		"cannot read the link", err);

	if (r)
		return r;
	*target = mem_strdup(text);
	return *target ? (int)strlen(text) : err_set(err, ERR_NOMEM, "symbolic link");
}

/* ---- the locks of a change ---- */

struct place {
	struct nas_node *dir;
	const char *name;
	bool only_creates;	 /* an object that has the name stays as it is */
	struct nas_node *object; /* what has the name, or NULL */
	bool uses_dir, uses_object;
	enum nas_use use; /* of the object */
};

struct change {
	struct place at[2];
	size_t n;
};

/* The order of the mutexes is that of their addresses. */
static void for_directories(struct change *c, int (*apply)(pthread_mutex_t *mutex))
{
	struct nas_node *a = c->at[0].dir, *b = c->at[c->n - 1].dir;
	const bool a_is_first = (uintptr_t)a < (uintptr_t)b;

	apply(&(a_is_first ? a : b)->names);
	if (a != b)
		apply(&(a_is_first ? b : a)->names);
}

static void end_change(struct change *c)
{
	for (struct place *p = c->at; p < c->at + c->n; p++) {
		if (p->uses_object)
			nas_unuse(p->object, p->use);
		if (p->object)
			nas_iput(inode_of(p->object), 1);
	}
	for (struct place *p = c->at; p < c->at + c->n; p++) {
		if (p->uses_dir)
			nas_unuse(p->dir, NAS_USE_CHANGE);
		*p = (struct place){ .dir = p->dir, .name = p->name, .only_creates = p->only_creates };
	}
	for_directories(c, pthread_mutex_unlock);
}

/* A directory that gets another parent changes too. */
static int use_object(struct change *c, struct place *p, struct err *err)
{
	const bool moves = p == c->at && p->dir != c->at[c->n - 1].dir;
	int r = find(p->dir, p->name, &p->object, err);

	if (r)
		return r == -ENOENT ? 0 : r;
	if (p->only_creates)
		return err_set(err, ERR_EXISTS, "%s exists already", p->name);
	if (p->object->object.pinned)
		return err_set(err, ERR_BUSY, "%s is a disk in use", p->name);
	if (!S_ISREG(p->object->type) && !(S_ISDIR(p->object->type) && moves))
		return 0;
	p->use = S_ISDIR(p->object->type) ? NAS_USE_CHANGE : NAS_USE_NAME;
	r = nas_try_use(p->object, p->use, err);
	p->uses_object = !r;
	return r;
}

static int try_change(struct change *c, struct err *err)
{
	int r = 0;

	for_directories(c, pthread_mutex_lock);
	for (struct place *p = c->at; !r && p < c->at + c->n; p++) {
		r = nas_try_use(p->dir, NAS_USE_CHANGE, err);
		p->uses_dir = !r;
	}
	for (struct place *p = c->at; !r && p < c->at + c->n; p++)
		r = use_object(c, p, err);
	if (r)
		end_change(c);
	return r;
}

static int check_place(const struct change *c, const struct place *p, struct err *err)
{
	const int r = check_name(p->dir, p->name, err);

	if (r)
		return r;
	if (is_dots(p->name))
		return err_set(err, p->only_creates ? ERR_EXISTS : ERR_INVALID, "\"%s\" cannot be changed", p->name);
	if (is_hidden(p->dir, p->name))
		return err_set(err, ERR_NOT_PERMITTED, "%s is reserved for the locks of the share", p->name);
	if (nas_is_esxi_lock(p->name) && c->n == 1 && !p->only_creates)
		return 0;
	return p != c->at && p->dir == c->at->dir ? 0 : nas_esxi_check(p->dir, err);
}

/* After a success, end_change() follows. */
static int begin_change(struct change *c, struct err *err)
{
	const uint64_t since_ns = clock_boot_ns();
	int r = 0;

	for (const struct place *p = c->at; !r && p < c->at + c->n; p++)
		r = check_place(c, p, err);
	while (!r && (r = try_change(c, err)) == -EAGAIN)
		r = nas_await_lock(c->at->dir->share, since_ns, err);
	return r;
}

/* ---- creating ---- */

/* A new object belongs to this host's user.  A late chown only makes a later owner renew. */
static int give_to_creator(struct nas_node *n, const struct vmfs_cred *cred, struct err *err)
{
	struct nas_retry retry = { .share = n->share, .operation = "cannot set the owner", .patience = NAS_UNTIL_OUT };
	struct nas_call chown = { .procedure = NAS_SETATTR,
				  .handle = &n->handle,
				  .set = VMFS_SET_UID | VMFS_SET_GID,
				  .to.uid = cred->uid,
				  .to.gid = cred->gid };
	int r;

	do
		r = nas_call(n->share->files, &chown);
	while (nas_again(&retry, &r, err));
	nas_node_note(n, &chown.attr, false);
	return S_ISLNK(n->type) ? 0 : r;
}

static int make(struct nas_node *dir, struct nas_call call, const struct vmfs_cred *cred, struct vmfs_inode **inode,
		struct err *err)
{
	struct change c = { { { .dir = dir, .name = call.name, .only_creates = true } }, 1 };
	struct nas_node *n = NULL;
	int r = begin_change(&c, err);

	if (r)
		return r;
	call.handle = &dir->handle;
	r = nas_change(dir->share, &call, 1, call.name, err);
	if (!r && call.found.len && call.attr.mode)
		r = nas_node_learn(dir->share, &call.found, &call.attr, dir, call.name, &n, err);
	else if (!r)
		r = find(dir, call.name, &n, err);
	if (!r)
		r = give_to_creator(n, cred, err);
	end_change(&c);
	if (!r)
		*inode = inode_of(n);
	else if (n)
		nas_iput(inode_of(n), 1);
	return r;
}

int nas_create(struct vmfs_inode *dir, const char *name, uint32_t mode, const struct vmfs_cred *cred,
	       struct vmfs_inode **inode, struct err *err)
{
	const struct nas_call call = { .procedure = NAS_CREATE, .name = name, .to.mode = mode & ~NAS_OTHERS_WRITE };

	return make(node_of(dir), call, cred, inode, err);
}

int nas_create_held(struct vmfs_inode *dir, const char *name, uint32_t mode, const struct vmfs_cred *cred,
		    struct vmfs_inode **inode, struct err *err)
{
	int r = nas_create(dir, name, mode, cred, inode, err);

	if (r)
		return r;
	r = nas_hold(*inode, err);
	if (r)
		nas_iput(*inode, 1);
	return r;
}

int nas_mkdir(struct vmfs_inode *dir, const char *name, uint32_t mode, const struct vmfs_cred *cred,
	      struct vmfs_inode **inode, struct err *err)
{
	const struct nas_call call = { .procedure = NAS_MKDIR, .name = name, .to.mode = mode & ~NAS_OTHERS_WRITE };

	return make(node_of(dir), call, cred, inode, err);
}

int nas_symlink(struct vmfs_inode *dir, const char *name, const char *target, const struct vmfs_cred *cred,
		struct vmfs_inode **inode, struct err *err)
{
	const struct nas_call call = { .procedure = NAS_SYMLINK, .name = name, .to_name = target, .to.mode = 0777 };

	return make(node_of(dir), call, cred, inode, err);
}

/* ---- removing and renaming ---- */

static bool has_other_names(struct nas_node *n)
{
	struct vmfs_attr attr;

	nas_attr_known(inode_of(n), &attr);
	return !S_ISDIR(n->type) && attr.nlink > 1;
}

static int remove_name(struct nas_node *dir, const char *name, enum nas_procedure procedure, struct err *err)
{
	struct change c = { { { .dir = dir, .name = name } }, 1 };
	struct nas_call call = { .procedure = procedure, .handle = &dir->handle, .name = name };
	struct vmfs_inode *seen;
	struct nas_node *victim;
	int r = nas_lookup_node(inode_of(dir), name, &seen, err); /* an absent name needs no lock */

	if (r)
		return r;
	nas_iput(seen, 1);
	r = begin_change(&c, err);
	if (r)
		return r;
	victim = c.at->object;
	if (!victim)
		r = err_set(err, ERR_NOT_FOUND, "%s: not found", name);
	else if (S_ISDIR(victim->type) && procedure == NAS_REMOVE)
		r = err_set(err, ERR_IS_DIR, "%s is a directory", name);
	else
		r = nas_change(dir->share, &call, 1, name, err);
	if (!r && victim && !has_other_names(victim))
		nas_forget(victim);
	end_change(&c);
	return r;
}

int nas_unlink(struct vmfs_inode *dir, const char *name, struct err *err)
{
	return remove_name(node_of(dir), name, NAS_REMOVE, err);
}

int nas_rmdir(struct vmfs_inode *dir, const char *name, struct err *err)
{
	return remove_name(node_of(dir), name, NAS_RMDIR, err);
}

static int rename_locked(const struct place *from, const struct place *to, struct err *err)
{
	struct nas_call call = { .procedure = NAS_RENAME,
				 .handle = &from->dir->handle,
				 .name = from->name,
				 .to_dir = &to->dir->handle,
				 .to_name = to->name };
	struct nas_node *moved;
	int r;

	if (!from->object)
		return err_set(err, ERR_NOT_FOUND, "%s: not found", from->name);
	r = nas_change(from->dir->share, &call, 1, from->name, err);
	if (r)
		return r;
	if (to->object && to->object != from->object && !has_other_names(to->object))
		nas_forget(to->object);
	/* The node learns its new directory and name. */
	if (!find(to->dir, to->name, &moved, NULL))
		nas_iput(inode_of(moved), 1);
	return 0;
}

int nas_rename(struct vmfs_inode *from, const char *name, struct vmfs_inode *to, const char *newname, unsigned flags,
	       struct err *err)
{
	struct change c = { { { .dir = node_of(from), .name = name },
			      { .dir = node_of(to), .name = newname, .only_creates = flags & VMFS_RENAME_NOREPLACE } },
			    2 };
	int r;

	if (flags & VMFS_RENAME_EXCHANGE)
		return err_set(err, ERR_INVALID, "NFS cannot exchange two names");
	r = begin_change(&c, err);
	if (r)
		return r;
	r = rename_locked(&c.at[0], &c.at[1], err);
	end_change(&c);
	return r;
}
