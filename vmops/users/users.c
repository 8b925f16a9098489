/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Collects the users of a thing from the finders, and words a refusal. */
#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "vmops/private.h"

#define MAX_FINDERS 16u
#define COUNT_BYTES 32u /* for " and 1000 more" */

static vm_user_finder *finders[MAX_FINDERS];
static size_t n_finders;

void vm_users_register(vm_user_finder *finder)
{
	assert(n_finders < MAX_FINDERS);
	finders[n_finders++] = finder;
}

static const char *copy_text(struct vm_users *users, const char *text)
{
	const char *copy = text ? mem_strdup(text) : NULL;

	users->out_of_memory |= text && !copy;
	return copy;
}

static void free_user(struct vm_user *user)
{
	mem_free((char *)user->noun);
	mem_free((char *)user->name);
	mem_free((char *)user->remedy);
	mem_free((char *)user->path);
	mem_free((char *)user->vmx);
	mem_free((char *)user->uid);
}

void vm_users_add(struct vm_users *users, const struct vm_user *user)
{
	struct vm_user *grown = mem_realloc(users->user, (users->n + 1) * sizeof(*grown)), *added;

	if (!grown) {
		users->out_of_memory = true;
		return;
	}
	users->user = grown;
	added = &grown[users->n++];
	*added = *user;
	added->json = NULL;
	added->noun = copy_text(users, user->noun ?: "");
	added->name = copy_text(users, user->name ?: "");
	added->remedy = copy_text(users, user->remedy);
	added->path = copy_text(users, user->path);
	added->vmx = copy_text(users, user->vmx);
	added->uid = copy_text(users, user->uid);
}

void vm_users_filter(struct vm_users *users, bool (*counts)(const struct vm_user *user, const void *ctx),
		     const void *ctx)
{
	size_t kept = 0;

	for (size_t i = 0; i < users->n; i++) {
		if (counts(&users->user[i], ctx))
			users->user[kept++] = users->user[i];
		else
			free_user(&users->user[i]);
	}
	users->n = kept;
}

void vm_users_free(struct vm_users *users)
{
	for (size_t i = 0; i < users->n; i++)
		free_user(&users->user[i]);
	mem_free(users->user);
	*users = (struct vm_users){ 0 };
}

bool vm_path_is_within(const char *path, const char *dir)
{
	return path && dir && (str_equal(path, dir) || path_below(path, dir));
}

bool vm_thing_has(const struct vm_thing *thing, const char *path)
{
	return path && (json_object_get(thing->paths, path) || vm_path_is_within(path, thing->mountpoint));
}

const char *vm_thing_within(const struct vm_thing *thing, const char *dir)
{
	const char *path;
	json_t *unused;

	if (vm_thing_has(thing, dir))
		return dir;
	json_object_foreach(thing->paths, path, unused)
		if (vm_path_is_within(path, dir))
			return path;
	return NULL;
}

int vm_users_find(struct vm_call *c, const struct vm_thing *thing, struct vm_users *users)
{
	int r = vm_find_using_vms(c, thing, users);

	for (size_t i = 0; !r && i < n_finders; i++)
		r = finders[i](c, thing, users);
	if (!r && users->out_of_memory)
		return err_set(c->err, ERR_NOMEM, "the list of users");
	return r;
}

char *vm_users_text(const struct vm_users *users, char *text, size_t size)
{
	json_auto_t *seen = json_object();
	char one[PATH_MAX];
	size_t omitted = 0, length = 0;

	*text = '\0';
	for (const struct vm_user *u = users->user; u < users->user + users->n; u++) {
		path_format(one, "%s%s%s%s", u->noun, *u->name ? " " : "", u->name, u->running ? " (running)" : "");
		if (json_object_get(seen, one))
			continue;
		json_object_set_nocheck(seen, one, json_true());
		if (length && (omitted || length + strlen(one) + COUNT_BYTES > size))
			omitted++;
		else
			snprintf(text + length, size - length, "%s%s", length ? ", " : "", one);
		length = strlen(text);
	}
	if (omitted)
		snprintf(text + length, size - length, " and %zu more", omitted);
	return text;
}

int vm_users_refuse(struct vm_call *c, const struct vm_users *users, const char *format, ...)
{
	char names[ERR_MSG_MAX / 3], remedies[ERR_MSG_MAX / 3] = "";
	MEM_AUTO char *what = NULL;
	bool running = false;
	va_list ap;

	if (!users->n)
		return 0;
	for (const struct vm_user *u = users->user; u < users->user + users->n; u++) {
		const size_t length = strlen(remedies);

		running |= u->running;
		if (u->remedy && !strstr(remedies, u->remedy) && length + strlen(u->remedy) + 3 <= sizeof(remedies))
			snprintf(remedies + length, sizeof(remedies) - length, "; %s", u->remedy);
	}
	va_start(ap, format);
	what = str_vfmt(format, ap);
	va_end(ap);
	return err_set(c->err, running ? ERR_BUSY : ERR_REFUSED, "%s: it is in use by %s%s", what ?: format,
		       vm_users_text(users, names, sizeof(names)), remedies);
}

static bool is_essential(const struct vm_user *user, const void *unused)
{
	(void)unused;
	return user->essential;
}

int vm_thing_check_unused(struct vm_call *c, const struct vm_thing *thing, const char *what)
{
	VM_USERS_AUTO struct vm_users users = { 0 };
	int r = vm_users_find(c, thing, &users);
	bool can_force = vm_arg_named(c->op, "force");
	size_t length;

	if (r)
		return r;
	if (js_flag(c->args, "force"))
		vm_users_filter(&users, is_essential, NULL);
	for (size_t i = 0; i < users.n; i++)
		can_force &= !users.user[i].essential;
	r = vm_users_refuse(c, &users, "%s", what);
	if (!r || !can_force)
		return r;
	length = strlen(c->err->msg);
	snprintf(c->err->msg + length, sizeof(c->err->msg) - length, "; --force removes it anyway");
	return r;
}
