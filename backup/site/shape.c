/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "backup/site/shape.h"

#include <yaml.h>

#include "common/number.h"

#define MAX_FILE_BYTES (16u << 20)
#define NO_BREAK_SPACE "\xc2\xa0"
#define MAX_VALUES 2000000u /* aliases can multiply a small document */

/* A reference or a record, which is checked at the end. */
struct pending {
	const struct shape *shape;
	size_t line;
	const char *text;
	const json_t *record;
};

struct reader {
	yaml_document_t document;
	size_t values;
	struct pending *pending;
	size_t n_pending, capacity;
	size_t line; /* of the error */
	struct err *err;
};

static yaml_node_t *node_at(struct reader *r, int index)
{
	yaml_node_t *node = yaml_document_get_node(&r->document, index);

	r->line = node->start_mark.line + 1;
	return node;
}

/* NULL if it is no scalar. */
static const char *text_of(const yaml_node_t *node)
{
	const char *text = node->type == YAML_SCALAR_NODE ? (const char *)node->data.scalar.value : NULL;

	return text && strlen(text) == node->data.scalar.length ? text : NULL;
}

static bool is_empty(const yaml_node_t *node)
{
	const char *text = text_of(node);

	if (!text || !*text)
		return text;
	return node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE && (str_equal(text, "~") || str_equal(text, "null"));
}

static int defer(struct reader *r, struct pending pending)
{
	if (r->n_pending == r->capacity) {
		struct pending *more = mem_realloc(r->pending, (2 * r->capacity + 64) * sizeof(*more));

		if (!more)
			return err_set(r->err, ERR_NOMEM, "the file");
		r->pending = more;
		r->capacity = 2 * r->capacity + 64;
	}
	r->pending[r->n_pending++] = pending;
	return 0;
}

/* ---- values.  @what names one in a message. ---- */

static bool is_choice(const char *choices, const char *text)
{
	for (size_t n; *choices; choices += n + !!choices[n]) {
		n = strcspn(choices, "|");
		if (strlen(text) == n && strncmp(choices, text, n) == 0)
			return true;
	}
	return false;
}

static int check_text(struct reader *r, const struct shape *shape, const char *what, const char *text)
{
	const int status = shape->check_text ? shape->check_text(text, r->err) : 0;

	if (status)
		return status;
	if (shape->choices && !is_choice(shape->choices, text))
		return err_set(r->err, ERR_INVALID, "\"%.200s\" is not valid for \"%s\"; expected %s", text, what,
			       shape->choices);
	return shape->refers ? defer(r, (struct pending){ shape, r->line, text, NULL }) : 0;
}

static int read_scalar(struct reader *r, const struct shape *shape, const char *what, const char *text, json_t **value)
{
	uint64_t number;

	if (shape->kind == SHAPE_NUMBER && !number_parse(text, 0, shape->max, &number))
		return err_set(r->err, ERR_INVALID, "\"%s\" must be a whole number from 0 to %llu", what,
			       (unsigned long long)shape->max);
	if (shape->kind == SHAPE_FLAG && (!text || dict_bool(text) < 0))
		return err_set(r->err, ERR_INVALID, "\"%s\" must be true or false", what);
	if (!text || !*text)
		return err_set(r->err, ERR_INVALID, "\"%s\" must be one text; put it in quotes if it has punctuation",
			       what);
	if (shape->kind == SHAPE_NUMBER)
		*value = json_integer((json_int_t)number);
	else if (shape->kind == SHAPE_FLAG)
		*value = json_boolean(dict_bool(text));
	else
		*value = json_string(text);
	return check_text(r, shape, what, text);
}

static int read_value(struct reader *r, const struct shape *shape, const char *what, const yaml_node_t *node,
		      json_t **value);

static int read_list(struct reader *r, const struct shape *shape, const char *what, const yaml_node_t *node,
		     json_t *list)
{
	int status = 0;

	if (node->type != YAML_SEQUENCE_NODE)
		return err_set(r->err, ERR_INVALID, "\"%s\" must be a list, such as [a, b]", what);
	for (const int *at = node->data.sequence.items.start; !status && at < node->data.sequence.items.top; at++) {
		json_t *item = NULL;

		status = read_value(r, shape->of, what, node_at(r, *at), &item);
		json_array_append_new(list, item);
	}
	return status;
}

static int find_member(struct reader *r, const struct shape *record, const char *key, const struct shape **member)
{
	char known[PATH_MAX] = "", before[PATH_MAX];

	for (*member = record->of; (*member)->name; ++*member)
		if (strcmp((*member)->name, key) == 0)
			return 0;
	for (const struct shape *m = record->of; m->name; m++)
		path_format(known, "%s%s%s", path_format(before, "%s", known), m == record->of ? "" : ", ", m->name);
	return err_set(r->err, ERR_INVALID,
		       "the key \"%.200s\" is not known here; check its indentation, or use one of: %s", key, known);
}

static int read_pair(struct reader *r, const struct shape *shape, const yaml_node_pair_t *pair, json_t *keys,
		     json_t *object)
{
	const char *key = text_of(node_at(r, pair->key));
	const yaml_node_t *node = yaml_document_get_node(&r->document, pair->value);
	const struct shape *member = shape->of;
	json_t *value = NULL;
	int status;

	if (!key || !*key)
		return err_set(r->err, ERR_INVALID, "a key must be one text");
	if (json_object_get(keys, key))
		return err_set(r->err, ERR_INVALID, "\"%.200s\" is also in line %llu; remove or rename one", key,
			       (unsigned long long)js_number(keys, key));
	js_u64(keys, key, r->line);
	status = shape->kind == SHAPE_MAP ? check_text(r, shape, key, key) : find_member(r, shape, key, &member);
	if (status || (is_empty(node) && (shape->kind != SHAPE_MAP || member->kind != SHAPE_RECORD)))
		return status;
	status = read_value(r, member, key, node, &value);
	json_object_set_new(object, key, value);
	return status;
}

static int read_object(struct reader *r, const struct shape *shape, const char *what, const yaml_node_t *node,
		       json_t *object)
{
	const bool has_pairs = node->type == YAML_MAPPING_NODE;
	json_auto_t *keys = json_object();
	const size_t line = r->line;
	int status = 0;

	if (!has_pairs && !is_empty(node))
		return err_set(r->err, ERR_INVALID, "\"%s\" must have lines of the form KEY: VALUE, indented below it",
			       what);
	for (const yaml_node_pair_t *pair = node->data.mapping.pairs.start;
	     has_pairs && !status && pair < node->data.mapping.pairs.top; pair++)
		status = read_pair(r, shape, pair, keys, object);
	if (status || shape->kind == SHAPE_MAP)
		return status;
	r->line = line;
	for (const struct shape *member = shape->of; member->name; member++)
		if (member->required && !json_object_get(object, member->name))
			return err_set(r->err, ERR_INVALID, "\"%s\" needs the key \"%s\"", what, member->name);
	return shape->check_record ? defer(r, (struct pending){ shape, line, what, object }) : 0;
}

/* The caller owns *@value, also after a failure. */
static int read_value(struct reader *r, const struct shape *shape, const char *what, const yaml_node_t *node,
		      json_t **value)
{
	if (++r->values > MAX_VALUES)
		return err_set(r->err, ERR_RANGE, "the file has too many values; split it");
	if (shape->kind == SHAPE_LIST) {
		*value = json_array();
		return read_list(r, shape, what, node, *value);
	}
	if (shape->kind == SHAPE_RECORD || shape->kind == SHAPE_MAP) {
		*value = json_object();
		return read_object(r, shape, what, node, *value);
	}
	return read_scalar(r, shape, what, text_of(node), value);
}

/* ---- the whole file ---- */

static int check_pending(struct reader *r, const json_t *file)
{
	json_auto_t *seen = json_object();
	int status = 0;

	for (size_t i = 0; !status && i < r->n_pending; i++) {
		const struct pending *p = &r->pending[i];

		r->line = p->line;
		if (p->record)
			status = p->shape->check_record(file, p->text, p->record, seen, r->err);
		else if (!json_object_get(json_object_get(file, p->shape->refers), p->text))
			status = err_set(r->err, ERR_NOT_FOUND,
					 "\"%.200s\" is not in the section \"%s\"; correct the name, or add it there",
					 p->text, p->shape->refers);
	}
	return status;
}

/* It comes first, because a later version has other keys. */
static int check_version(struct reader *r, const yaml_node_t *root, unsigned version)
{
	const bool has_pairs = root && root->type == YAML_MAPPING_NODE;

	for (const yaml_node_pair_t *pair = has_pairs ? root->data.mapping.pairs.start : NULL;
	     pair && pair < root->data.mapping.pairs.top; pair++) {
		if (!str_equal(text_of(node_at(r, pair->key)), "version"))
			continue;
		if (number_or(text_of(node_at(r, pair->value)) ?: "", 0) == version)
			return 0;
		return err_set(r->err, ERR_UNSUPPORTED, "this release reads only version %u; export the site with it",
			       version);
	}
	r->line = 1;
	return err_set(r->err, ERR_INVALID, "the file has no key \"version\"; is it from 'hv site export'?");
}

/* The parser may stumble only in the line after a no-break space.  Returns its line, or 0. */
static size_t find_no_break_space(const char *text, size_t failed_line)
{
	for (size_t line = 1; *text && line <= failed_line; line += *text++ == '\n')
		if (line + 1 >= failed_line && strncmp(text, NO_BREAK_SPACE, strlen(NO_BREAK_SPACE)) == 0)
			return line;
	return 0;
}

static int refuse_syntax(struct reader *r, const yaml_parser_t *parser, const char *text)
{
	const size_t suspect = find_no_break_space(text, parser->problem_mark.line + 1);

	r->line = parser->problem_mark.line + 1;
	if (parser->error == YAML_READER_ERROR) {
		r->line = 1;
		for (size_t i = 0; i < parser->problem_offset; i++)
			r->line += text[i] == '\n';
		return err_set(r->err, ERR_INVALID, "%s; save the file as UTF-8", parser->problem);
	}
	if (parser->problem && strstr(parser->problem, "Unicode character escape"))
		return err_set(r->err, ERR_INVALID, "%s; write the character itself, not a surrogate pair",
			       parser->problem);
	if (suspect)
		return err_set(r->err, ERR_INVALID, "not valid YAML: %s; replace the no-break space in line %zu",
			       parser->problem ?: "no reason given", suspect);
	if (parser->context && parser->context_mark.line != parser->problem_mark.line)
		return err_set(r->err, ERR_INVALID, "not valid YAML: %s %s that begins in line %zu", parser->problem,
			       parser->context, parser->context_mark.line + 1);
	return err_set(r->err, ERR_INVALID,
		       "not valid YAML: %s; indent with spaces, and put texts with punctuation in quotes",
		       parser->problem ?: "no reason given");
}

static int check_end(struct reader *r, yaml_parser_t *parser, const char *text)
{
	yaml_document_t next;
	const yaml_node_t *root;
	int status = 0;

	if (!yaml_parser_load(parser, &next))
		return refuse_syntax(r, parser, text);
	root = yaml_document_get_root_node(&next);
	r->line = next.start_mark.line + 1;
	if (root && !is_empty(root))
		status = err_set(r->err, ERR_INVALID, "a second document begins; apply one file after the other");
	yaml_document_delete(&next);
	return status;
}

static int read_document(struct reader *r, yaml_parser_t *parser, const char *text, unsigned version,
			 const struct shape *shape, json_t **file)
{
	int status;

	if (!yaml_parser_load(parser, &r->document))
		return refuse_syntax(r, parser, text);
	status = check_end(r, parser, text);
	if (!status)
		status = check_version(r, yaml_document_get_root_node(&r->document), version);
	if (!status)
		status = read_value(r, shape, "the file", node_at(r, 1), file);
	if (!status)
		status = check_pending(r, *file);
	yaml_document_delete(&r->document);
	return status;
}

int shape_read(const char *path, unsigned version, const struct shape *shape, json_t **file, struct err *err)
{
	struct reader r = { .err = err };
	MEM_AUTO char *text = NULL;
	yaml_parser_t parser;
	size_t len;
	int status = hv_read_file(path, MAX_FILE_BYTES, &text, &len, err);

	*file = NULL;
	if (status)
		return status;
	if (!yaml_parser_initialize(&parser))
		return err_set(err, ERR_NOMEM, "%s", path);
	yaml_parser_set_input_string(&parser, (const unsigned char *)text, len);
	status = read_document(&r, &parser, text, version, shape, file);
	yaml_parser_delete(&parser);
	mem_free(r.pending);
	if (status)
		err_wrap(err, "%s, line %zu", path, r.line);
	return status;
}
