/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The hidden directory.  It is prepared under another name, so that it appears complete. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "common/checked.h"
#include "common/number.h"
#include "nfs/state/state.h"

#define IDENTITY "identity" /* a symbolic link to "VERSION UUID FILE-ID PATH", of the directory and the share */
#define IDENTITY_BYTES 1100

static const char *const subdirectories[] = { "sectors", "contents", "lists", "temporary" };

int nas_state_init(struct nas_state *s, struct nas_connection *c, const char *path, uint32_t name_bytes,
		   struct err *err)
{
	uint64_t first_id;

	if (getrandom(&first_id, sizeof(first_id), 0) != sizeof(first_id))
		return err_sys(err, errno, "cannot get a random number");
	s->connection = c;
	s->path = path;
	s->name_bytes = (uint32_t)min_u64(name_bytes, NAS_NAME_BYTES - 1);
	s->next_id = first_id;
	s->known_mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
	return 0;
}

int nas_state_make(struct nas_state *s, enum nas_procedure procedure, const struct nas_handle *dir, const char *name,
		   struct nas_handle *made)
{
	const uint32_t mode = procedure == NAS_MKDIR ? 0711 : 0600;
	struct nas_call call = { .procedure = procedure, .handle = dir, .name = name, .to.mode = mode };
	const int r = nas_state_call(s, &call);

	if (r || !made)
		return r;
	*made = call.found;
	return made->len ? 0 : nas_lookup(s->connection, dir, name, made, NULL);
}

int nas_state_remove(struct nas_state *s, enum nas_procedure procedure, const struct nas_handle *dir, const char *name)
{
	return nas_call(s->connection, &(struct nas_call){ .procedure = procedure, .handle = dir, .name = name });
}

/* A copy of the files has other file IDs, and a clone of the filesystem has another path. */
static bool parse_place(struct nas_state *s, const char *text, uint64_t fileid)
{
	uint64_t original_id;

	if (*text++ != ' ' || !number_scan(&text, 0, UINT64_MAX, &original_id) || strncmp(text++, " /", 2) != 0)
		return false;
	if (original_id != fileid || strcmp(text, s->path) != 0)
		snprintf(s->original, sizeof(s->original), "%s", text);
	return true;
}

static bool parse_identity(struct nas_state *s, const char *text, uint64_t fileid)
{
	char uuid[VUUID_TEXT_LEN + 1];
	uint64_t version;

	if (!number_scan(&text, 1, UINT32_MAX, &version) || *text != ' ')
		return false;
	s->version = (unsigned)version;
	snprintf(uuid, sizeof(uuid), "%.*s", VUUID_TEXT_LEN, text + 1);
	if (vuuid_parse(uuid, &s->uuid))
		return false;
	return s->version != NAS_VERSION || parse_place(s, text + 1 + VUUID_TEXT_LEN, fileid);
}

static int read_identity(struct nas_state *s, uint64_t fileid)
{
	struct nas_handle link;
	char text[IDENTITY_BYTES];
	int r = nas_lookup(s->connection, &s->top, IDENTITY, &link, NULL);

	if (!r)
		r = nas_call(s->connection,
			     &(struct nas_call){
				     .procedure = NAS_READLINK, .handle = &link, .buf = text, .len = sizeof(text) });
	if (!r && !parse_identity(s, text, fileid))
		r = -EUCLEAN;
	return r;
}

int nas_state_load(struct nas_state *s, const struct nas_handle *root, struct err *err)
{
	struct nas_handle *const handles[] = { &s->sectors, &s->contents, &s->lists, &s->temporary };
	struct nas_attr top;
	int r = nas_lookup(s->connection, root, NAS_DIRECTORY, &s->top, &top);

	if (r == -ENOENT)
		return 0;
	if (!r)
		r = read_identity(s, top.fileid);
	if (!r && *s->original)
		return 0;
	for (size_t i = 0; !r && s->version == NAS_VERSION && i < ARRAY_LEN(handles); i++)
		r = nas_lookup(s->connection, &s->top, subdirectories[i], handles[i], NULL);
	if (r == -ENOENT || r == -EUCLEAN)
		return err_set(err, ERR_CORRUPT,
			       "the directory " NAS_DIRECTORY
			       " of the share is damaged; unmount the share on all hosts, "
			       "delete that directory on the server, and adopt the share again");
	if (r)
		return nas_explain(s->connection, r, "cannot read " NAS_DIRECTORY " on the share", err);
	s->exists = true;
	return 0;
}

static int fill(struct nas_state *s, const struct nas_handle *top, const struct vuuid *uuid)
{
	char uuid_text[VUUID_TEXT_LEN + 1], identity[IDENTITY_BYTES];
	struct nas_call attributes = { .procedure = NAS_GETATTR, .handle = top };
	int r = nas_call(s->connection, &attributes);

	for (size_t i = 0; !r && i < ARRAY_LEN(subdirectories); i++)
		r = nas_state_make(s, NAS_MKDIR, top, subdirectories[i], NULL);
	if (r)
		return r;
	vuuid_format(uuid, uuid_text);
	snprintf(identity, sizeof(identity), "%u %s %" PRIu64 " %s", NAS_VERSION, uuid_text, attributes.attr.fileid,
		 s->path);
	return nas_call(s->connection, &(struct nas_call){ .procedure = NAS_SYMLINK,
							   .handle = top,
							   .name = IDENTITY,
							   .to_name = identity,
							   .to.mode = 0777 });
}

static void discard(struct nas_state *s, const struct nas_handle *root, const char *name, const struct nas_handle *top)
{
	for (size_t i = 0; i < ARRAY_LEN(subdirectories); i++)
		(void)nas_state_remove(s, NAS_RMDIR, top, subdirectories[i]);
	(void)nas_state_remove(s, NAS_REMOVE, top, IDENTITY);
	(void)nas_state_remove(s, NAS_RMDIR, root, name);
}

void nas_state_discard(struct nas_state *s, const struct nas_handle *root)
{
	/* This fails if a host has joined. */
	if (!nas_state_remove(s, NAS_RMDIR, &s->top, subdirectories[0]))
		discard(s, root, NAS_DIRECTORY, &s->top);
	s->exists = false;
}

int nas_state_create(struct nas_state *s, const struct nas_handle *root, const struct vuuid *uuid, struct err *err)
{
	struct nas_handle top = { 0 };
	char name[40];
	int r;

	snprintf(name, sizeof(name), NAS_DIRECTORY "-%016" PRIx64, (uint64_t)s->next_id++);
	r = nas_state_make(s, NAS_MKDIR, root, name, &top);
	if (!r)
		r = fill(s, &top, uuid);
	if (!r)
		r = nas_call(s->connection, &(struct nas_call){ .procedure = NAS_RENAME,
								.handle = root,
								.name = name,
								.to_dir = root,
								.to_name = NAS_DIRECTORY });
	/* After a lost answer, the handle may be that of the directory in use. */
	if (r && r != NAS_LOST && top.len)
		discard(s, root, name, &top);
	if (r && r != -ENOTEMPTY && r != -EEXIST)
		return nas_explain(s->connection, r, "cannot create " NAS_DIRECTORY " on the share", err);
	return nas_state_load(s, root, err);
}
