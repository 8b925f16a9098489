/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The settings store.  A section has named entries of one kind, such as users.  Its owner defines a record
 * (service/codec.h) and a descriptor; the store does the rest.  Included by vmops.h.
 */
#ifndef LUNETTE_VMOPS_SECTION_H
#define LUNETTE_VMOPS_SECTION_H

#include "vmops/settings/capability.h"

struct vm_call;
struct vm_place;

enum vm_scope {
	VM_SCOPE_SITE,	  /* belongs to the cluster, or to a single host */
	VM_SCOPE_STORAGE, /* the same, but a host that joins or leaves keeps the entries that its datastores use */
	VM_SCOPE_HOST,
};

/* An entry cannot be removed while another one refers to it. */
struct vm_reference {
	const struct vm_section *from;
	/* Returns the name among @entries that the record @user refers to, or NULL. */
	const char *(*resolve)(const void *user, json_t *entries);
	enum err_cause cause; /* of the refusal */
};

struct vm_section {
	const char *name;    /* in the files */
	const char *noun;    /* for one entry */
	const char *listing; /* the hv command that lists them */
	enum vm_scope scope;
	const struct codec *codec; /* with a secret field, the section is saved only in encrypted form */
	size_t max_entries;	   /* 0: no limit */
	const char *unique;	   /* a field in which no two entries may agree; may be NULL */
	bool outward;		   /* its entries name servers, which a rehearsal must leave alone */
	struct vm_reference used_by;
	/* The rest may be NULL.  What all hosts must be able to do for this entry: */
	enum vm_capability (*needs)(const void *record);
	/* Returns what a message calls an entry whose name is internal. */
	const char *(*title)(const json_t *entry);
	/* Adapts the copy of an entry that another site may still use. */
	void (*cloned)(void *record);
	/* Does a VM with this place need the entry?  It then follows the VM to another site. */
	bool (*labels)(const struct vm_place *place, const char *name);
	/* Does this entry protect something that a host takes along when it joins or leaves?  The host then keeps it.
	 */
	bool (*stays_with_host)(const char *name);
};

#define VM_REGISTER_SECTION(section)                                      \
	static void __attribute__((constructor)) register_##section(void) \
	{                                                                 \
		vm_section_register(&(section));                          \
	}

void vm_section_register(const struct vm_section *section);
/* The sections that are linked into the program.  NULL after the last, or if there is none of that name. */
const struct vm_section *vm_section_at(size_t i);
const struct vm_section *vm_section_named(const char *name);

/* ---- store.c: reading never waits for a datastore ---- */

/* The entries of a section at one moment. */
struct vm_settings {
	json_t *entries; /* by name; must not be changed */
	const struct vm_section *section;
	void *position;
};
#define VM_SETTINGS_AUTO CODEC_AUTO

struct vm_settings vm_settings_read(const struct vm_env *env, const struct vm_section *section);
/* Decodes the next entry.  Returns false after the last one, and then starts over. */
bool vm_settings_next(struct vm_settings *all, void *record);
/* Returns whether the entry exists.  @name and @record may be NULL. */
bool vm_settings_get(const struct vm_env *env, const struct vm_section *section, const char *name, void *record);
/* The same, but a missing one is an error. */
int vm_settings_find(struct vm_call *c, const struct vm_section *section, const char *name, void *record);
/* Returns the names of the entries that refer to this one. */
json_t *vm_settings_users(const struct vm_env *env, const struct vm_section *section, const char *name);
/* Returns a section of @config with an entry that needs more than a host's @capabilities, or NULL. */
const struct vm_section *vm_settings_unsupported(const json_t *config, const char *capabilities);

enum vm_settings_mode { VM_SETTINGS_ADD, VM_SETTINGS_CHANGE, VM_SETTINGS_ADD_OR_CHANGE };

struct vm_settings_change {
	const struct vm_section *section;
	const char *name;
	enum vm_settings_mode mode;
	/* Either the new record, with the one that it was made from if no other change may have come between, */
	const void *record, *before;
	/* or a function that changes the current one under the lock.  That of a new entry is zeroed. */
	int (*edit)(struct vm_call *c, void *record, void *ctx);
	void *ctx;
};

/* Durable, and sent to the cluster's hosts. */
int vm_settings_change(struct vm_call *c, const struct vm_settings_change *change);
/* The same without saving, to find errors before other work is done. */
int vm_settings_try(struct vm_call *c, const struct vm_settings_change *change);
int vm_settings_remove(struct vm_call *c, const struct vm_section *section, const char *name);
/* The rule for the names that users choose. */
int vm_settings_check_name(struct vm_call *c, const struct vm_section *section, const char *name);

/* Returns the cluster's hosts by name, also without the host daemon; NULL outside a cluster. */
json_t *vm_settings_hosts(const struct vm_env *env);

/* What the layers below the cluster need of its options.  A single host has the defaults. */
struct vm_cluster_options {
	bool ha_default;
	unsigned overcommit_percent; /* 100: none */
};

struct vm_cluster_options vm_cluster_options(const struct vm_env *env);
#define VM_MAX_OVERCOMMIT 4u
/* Parses "1.5", "1,5", "1.5:1" or "150%".  Returns 0 if it is not valid. */
unsigned vm_overcommit_percent(const char *ratio);

/* ---- scope.c: moves sections between a host and a cluster's @config, and between sites ---- */

#define VM_SITE_ID_TEXT 13 /* hex digits, and a NUL */
/* In the state directory: what the host had before it entered a cluster.  Nothing reads it. */
#define VM_FORMER_SETTINGS_FILE "former-settings.json"

/* A site keeps its ID when it becomes a cluster, or a single host again.  "" before the daemon's first start. */
char *vm_site_id(const struct vm_env *env, char id[VM_SITE_ID_TEXT]);
/* At the daemon's start. */
int vm_settings_prepare(const struct vm_env *env, struct err *err);
/* Gives this host's site to the cluster that it creates. */
void vm_settings_found_cluster(const struct vm_env *env, json_t *config);
/* The host is a member: removes its own copies, and warns of those that are not in the cluster. */
int vm_settings_enter_cluster(struct vm_call *c, const json_t *config);

enum vm_departure {
	VM_DEPARTURE_PLAIN,  /* it has left or was removed, and the cluster goes on */
	VM_DEPARTURE_LAST,   /* it was the last host, and keeps the site */
	VM_DEPARTURE_FORCED, /* it keeps a copy, although the cluster may go on */
};

struct vm_leaving {
	enum vm_departure departure;
	const json_t *member; /* this host's name, and its copy of the configuration */
	const json_t *latest; /* the configuration that no longer has the host; may be NULL */
};

int vm_settings_leave_cluster(const struct vm_env *env, const struct vm_leaving *how, struct err *err);

/* Adds the site's sections to the object @saved. */
void vm_settings_save(const struct vm_env *env, json_t *saved);
/* An entry in such an object, or NULL. */
json_t *vm_settings_saved_entry(const json_t *saved, const char *section, const char *name);
/* Returns @saved without the sections that are unknown or can hold secrets, and names those in "omitted". */
json_t *vm_settings_without_secrets(json_t *saved);

struct vm_settings_recovery {
	bool dry_run;
	bool same_site;
	/* Returns whether to add @entry, unless @entries has its name.  May change both. */
	bool (*review)(void *ctx, const char *section, const char *name, json_t *entry, json_t *entries);
	void *ctx;
};

/* Adds the entries of @saved that this site lacks. */
int vm_settings_recover(struct vm_call *c, const json_t *saved, const struct vm_settings_recovery *how);

#endif
