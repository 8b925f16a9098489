/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Lets places and jobs follow a label that is renamed or removed. */
#include <string.h>

#include "vmops/registry/labels.h"

struct move {
	const struct vm_section *kind;
	const char *name, *new_name;
};

void vm_label_insert(json_t *names, const char *name)
{
	size_t at = json_array_size(names);

	if (string_index(names, name) >= 0)
		return;
	while (at && strcmp(json_string_value(json_array_get(names, at - 1)) ?: "", name) > 0)
		at--;
	json_array_insert_new(names, at, json_string(name));
}

/* Returns what becomes of @tag; NULL if it is removed. */
static const char *moved_tag(const struct move *m, const char *tag, char buffer[PATH_MAX])
{
	if (!vm_label_covers(m->kind, m->name, tag))
		return tag;
	return m->new_name ? path_format(buffer, "%s%s", m->new_name, tag + strlen(m->name)) : NULL;
}

static void move_member(json_t *object, const char *key, const char *new_key)
{
	if (new_key && !json_object_get(object, new_key))
		json_object_set(object, new_key, json_object_get(object, key));
	if (!str_equal(key, new_key))
		json_object_del(object, key);
}

/* Returns a changed copy of a place or a job. */
static json_t *moved_entry(const struct move *m, const json_t *entry)
{
	json_t *copy = json_deep_copy(entry), *tags = json_object_get(copy, "tags"), *tag;
	char buffer[PATH_MAX];
	size_t i;

	if (m->kind == &vm_attribute_section)
		move_member(json_object_get(copy, "attributes"), m->name, m->new_name);
	json_array_clear(tags);
	json_array_foreach(json_object_get(entry, "tags"), i, tag) {
		const char *name = moved_tag(m, json_string_value(tag), buffer);

		if (name)
			vm_label_insert(tags, name);
	}
	return copy;
}

void vm_label_move(json_t *owner, const struct vm_section *kind, const char *name, const char *new_name)
{
	char old_name[PATH_MAX], buffer[PATH_MAX]; /* @name may be the key that is removed */
	const struct move m = { kind, path_format(old_name, "%s", name), new_name };
	json_t *tags = vm_label_entries(owner, &vm_tag_section), *section, *entry;
	json_auto_t *tags_before = json_copy(tags);
	const char *section_name, *key;

	json_object_foreach(json_object_get(owner, VM_SITE_SECTIONS), section_name, section)
		json_object_foreach(section, key, entry)
			if (json_object_get(entry, "tags") || json_object_get(entry, "attributes"))
				json_object_iter_set_new(section, json_object_key_to_iter(key), moved_entry(&m, entry));
	move_member(vm_label_entries(owner, kind), m.name, new_name);
	if (kind == &vm_category_section)
		json_object_foreach(tags_before, key, entry)
			move_member(tags, key, moved_tag(&m, key, buffer));
}

/* An entry that was just added comes last. */
static void merge_twins(json_t *owner, const struct vm_section *kind)
{
	json_auto_t *entries = json_copy(vm_label_entries(owner, kind)), *names_by_id = json_object();
	const char *name;
	json_t *entry;

	json_object_foreach(entries, name, entry) {
		const char *id = js_string(entry, "id"), *first = js_string(names_by_id, id);

		if (first)
			vm_label_move(owner, kind, name, first);
		else
			json_object_set_new(names_by_id, id, json_string(name));
	}
}

void vm_label_merge_twins(json_t *owner)
{
	merge_twins(owner, &vm_category_section);
	merge_twins(owner, &vm_tag_section);
	merge_twins(owner, &vm_attribute_section);
	for (size_t i = 0; i < VM_TREES; i++)
		while (vm_tree_merge_twin(vm_trees[i], owner))
			continue;
}
