/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Dictionary files: name = "value" lines.  Every line is kept as it was read until its name is set,
 * so that a rewrite changes nothing else. */
#include "common/dict.h"

#include <stdbool.h>
#include <string.h>
#include <strings.h>

#include "common/encoding.h"
#include "common/mem.h"
#include "common/str.h"

struct line {
	char *raw;              /* without the line end; may hold NUL bytes */
	size_t raw_len;
	char *name;             /* NULL: not an assignment */
	char *value;            /* unescaped */
	bool junk;
	bool cr_only;           /* raw ends with a CR that no LF follows */
};

struct dict {
	struct line *lines;
	size_t n, cap;
	char *encoding;         /* of the lines; NULL: UTF-8 */
};

/* What a rewritten value escapes: see is_plain(). */
static const char hex_upper[] = "0123456789ABCDEF";

static int hex_digit(char c)
{
	if (c >= '0' && c <= '9')
		return c - '0';
	if (c >= 'a' && c <= 'f')
		return c - 'a' + 10;
	if (c >= 'A' && c <= 'F')
		return c - 'A' + 10;
	return -1;
}

static bool is_blank(char c)
{
	return c == ' ' || c == '\t';
}

static bool is_name_byte(char c)
{
	return c != '\0' && c != '#' && c != '=' && !is_blank(c);
}

static bool is_display_name(const char *name)
{
	return strcasecmp(name, "displayName") == 0 || str_ends_nocase(name, ".displayName");
}

/* vSphere escapes only percent signs, slashes and backslashes in names. */
static bool is_percent_escape(const char *s)
{
	return strncmp(s, "%25", 3) == 0 || strncasecmp(s, "%2f", 3) == 0 || strncasecmp(s, "%5c", 3) == 0;
}

/* Undo |XX.  A pipe without two hex digits, and |00, which no string can hold, stay as they are. */
static char *unescape(const char *s, size_t len, bool percent)
{
	char *out = mem_alloc(len + 1);
	size_t i, n = 0;
	int hi, lo;

	if (!out)
		return NULL;
	for (i = 0; i < len; i++) {
		if (len - i > 2 && (s[i] == '|' || (percent && is_percent_escape(s + i)))) {
			hi = hex_digit(s[i + 1]);
			lo = hex_digit(s[i + 2]);
			if (hi >= 0 && lo >= 0 && (hi || lo)) {
				out[n++] = (char)(hi << 4 | lo);
				i += 2;
				continue;
			}
		}
		out[n++] = s[i];
	}
	out[n] = '\0';
	return out;
}

static bool is_plain(unsigned char c, bool escape_percent)
{
	return c != '"' && c != '|' && c != 0x7f && (c >= 0x20 || c == '\t') &&
	       !(escape_percent && c == '%');
}

/* `name = "value"`.  libvirt also undoes %XX in displayName, so a percent sign is escaped there. */
static char *format_line(const char *name, const char *value, size_t *len)
{
	bool pct = strcasecmp(name, "displayName") == 0;
	bool snapshot_name = !pct && is_display_name(name);
	size_t n = strlen(name), cap = n + 3 * strlen(value) + 6;
	char *out = mem_alloc(cap);
	const char *v;

	if (!out)
		return NULL;
	memcpy(out, name, n);
	memcpy(out + n, " = \"", 4);
	n += 4;
	for (v = value; *v; v++) {
		unsigned char c = (unsigned char)*v;

		if (snapshot_name && (c == '%' || c == '/')) {
			memcpy(out + n, c == '%' ? "%25" : "%2f", 3);
			n += 3;
			continue;
		}
		if (is_plain(c, pct)) {
			out[n++] = *v;
			continue;
		}
		out[n++] = '|';
		out[n++] = hex_upper[c >> 4];
		out[n++] = hex_upper[c & 15];
	}
	out[n++] = '"';
	out[n] = '\0';
	*len = n;
	return out;
}

static void line_fini(struct line *l)
{
	mem_free(l->raw);
	mem_free(l->name);
	mem_free(l->value);
}

struct dict *dict_new(void)
{
	return mem_zalloc(sizeof(struct dict));
}

void dict_free(struct dict *d)
{
	size_t i;

	if (!d)
		return;
	for (i = 0; i < d->n; i++)
		line_fini(&d->lines[i]);
	mem_free(d->lines);
	mem_free(d->encoding);
	mem_free(d);
}

/* Takes over what @l owns, also when it fails. */
static int append(struct dict *d, struct line *l, struct err *err)
{
	struct line *grown;

	if (d->n == DICT_MAX_LINES) {
		line_fini(l);
		return err_set(err, ERR_RANGE, "more than %u lines", DICT_MAX_LINES);
	}
	if (d->n == d->cap) {
		grown = mem_realloc(d->lines, (d->cap + 64) * sizeof(*grown));
		if (!grown) {
			line_fini(l);
			return err_set(err, ERR_NOMEM, "dictionary");
		}
		d->lines = grown;
		d->cap += 64;
	}
	d->lines[d->n++] = *l;
	return 0;
}

/* Where the parts of an assignment lie in its line. */
struct span { size_t off, len; };

/* True if @s is an assignment; a quoted value must be closed, and nothing but a comment follow. */
static bool split(const char *s, size_t len, struct span *name, struct span *value)
{
	size_t i = 0;

	while (i < len && is_blank(s[i]))
		i++;
	name->off = i;
	while (i < len && is_name_byte(s[i]))
		i++;
	name->len = i - name->off;
	while (i < len && is_blank(s[i]))
		i++;
	if (name->len == 0 || i == len || s[i] != '=')
		return false;
	i++;
	while (i < len && is_blank(s[i]))
		i++;
	if (i < len && s[i] == '"') {
		value->off = ++i;
		while (i < len && s[i] != '"' && s[i] != '\0')
			i++;
		value->len = i - value->off;
		if (i == len || s[i] != '"')
			return false;
		i++;
	} else {
		value->off = i;
		while (i < len && s[i] != '\0' && s[i] != '#' && !is_blank(s[i]))
			i++;
		value->len = i - value->off;
	}
	while (i < len && is_blank(s[i]))
		i++;
	return i == len || s[i] == '#';
}

static bool is_empty_or_comment(const char *s, size_t len)
{
	size_t i = 0;

	while (i < len && is_blank(s[i]))
		i++;
	return i == len || s[i] == '#';
}

static int parse_line(struct dict *d, const char *s, size_t len, struct err *err)
{
	struct line l = { .raw_len = len };
	struct span name, value;
	size_t body = len && s[len - 1] == '\r' ? len - 1 : len;

	l.raw = mem_alloc(len + 1);
	if (!l.raw)
		return err_set(err, ERR_NOMEM, "dictionary line");
	memcpy(l.raw, s, len);
	l.raw[len] = '\0';
	if (split(s, body, &name, &value)) {
		l.name = mem_zalloc(name.len + 1);
		if (l.name)
			memcpy(l.name, s + name.off, name.len);
		l.value = unescape(s + value.off, value.len, l.name && is_display_name(l.name));
		if (!l.name || !l.value) {
			line_fini(&l);
			return err_set(err, ERR_NOMEM, "dictionary line");
		}
	} else {
		l.junk = !is_empty_or_comment(s, body);
	}
	return append(d, &l, err);
}

/* Values of a file that says that it isn't UTF-8.  What isn't what it says stays as it is. */
static int decode(struct dict *d, struct err *err)
{
	const char *name = dict_get(d, ".encoding");
	char *value;
	int r;

	if (!name || !*name || encoding_is_utf8(name))
		return 0;
	d->encoding = mem_strdup(name);
	if (!d->encoding)
		return err_set(err, ERR_NOMEM, "dictionary");
	for (size_t i = 0; i < d->n; i++) {
		if (!d->lines[i].value || text_is_ascii(d->lines[i].value))
			continue;
		r = text_to_utf8(d->lines[i].value, d->encoding, &value);
		if (r == -ENOMEM)
			return err_set(err, ERR_NOMEM, "dictionary");
		if (r)
			continue;
		mem_free(d->lines[i].value);
		d->lines[i].value = value;
	}
	return 0;
}

/* Length of the first line, with its CR and without its LF.  A lone CR ends a line unless it is in a quoted value. */
static size_t line_length(const char *s, size_t len)
{
	bool quoted = false, comment = false;
	size_t i;

	for (i = 0; i < len && s[i] != '\n'; i++) {
		if (s[i] == '\r' && !quoted)
			return i + 1;
		comment = comment || (s[i] == '#' && !quoted);
		quoted ^= s[i] == '"' && !comment;
	}
	return i;
}

int dict_parse(const char *text, size_t len, struct dict **out, struct err *err)
{
	struct dict *d;
	size_t n;
	int rc;

	*out = NULL;
	if (len > DICT_MAX_BYTES)
		return err_set(err, ERR_RANGE, "%zu bytes, at most %u are read", len,
			       DICT_MAX_BYTES);
	if (text_is_utf16(text, len))
		return err_set(err, ERR_UNSUPPORTED, "the file is encoded in UTF-16; save it as UTF-8");
	if (len >= 3 && memcmp(text, "\xef\xbb\xbf", 3) == 0) {
		text += 3;
		len -= 3;
	}
	d = dict_new();
	if (!d)
		return err_set(err, ERR_NOMEM, "dictionary");
	while (len) {
		n = line_length(text, len);
		rc = parse_line(d, text, n, err);
		if (rc) {
			dict_free(d);
			return rc;
		}
		d->lines[d->n - 1].cr_only = n < len && text[n] != '\n';
		n += n < len && text[n] == '\n';
		text += n;
		len -= n;
	}
	rc = decode(d, err);
	if (rc) {
		dict_free(d);
		return rc;
	}
	*out = d;
	return 0;
}

static struct line *find(const struct dict *d, const char *name)
{
	size_t i;

	for (i = 0; i < d->n; i++)
		if (d->lines[i].name && strcasecmp(d->lines[i].name, name) == 0)
			return &d->lines[i];
	return NULL;
}

const char *dict_get(const struct dict *d, const char *name)
{
	const struct line *l = find(d, name);

	return l ? l->value : NULL;
}

int dict_bool(const char *value)
{
	static const char *const words[] = { "false", "true", "0", "1", "no", "yes", "off", "on" };

	for (size_t i = 0; value && i < sizeof(words) / sizeof(*words); i++)
		if (strcasecmp(value, words[i]) == 0)
			return (int)(i % 2);
	return -1;
}

static bool valid_name(const char *name)
{
	const char *p;

	for (p = name; *p; p++)
		if (!is_name_byte(*p) || (unsigned char)*p < 0x20 || *p == '"')
			return false;
	return p != name;
}

/* *bytes: what stands for @value in the file, NULL if it's itself. */
static int encode(const struct dict *d, const char *value, char **bytes, struct err *err)
{
	int r = d->encoding && !text_is_ascii(value) ? text_from_utf8(value, d->encoding, bytes) : 0;

	if (r == -ENOMEM)
		return err_set(err, ERR_NOMEM, "dictionary line");
	return r ? err_set(err, ERR_INVALID, "'%.100s' can't be written in %.40s, which the file is in", value, d->encoding) : 0;
}

int dict_set(struct dict *d, const char *name, const char *value, struct err *err)
{
	struct line *old = find(d, name), l = { 0 };
	MEM_AUTO char *bytes = NULL;
	int r;

	if (!valid_name(name))
		return err_set(err, ERR_INVALID, "'%s' can't be a name in a dictionary", name);
	if (strcasecmp(name, ".encoding") == 0 && strcasecmp(value, d->encoding ? d->encoding : "UTF-8") != 0)
		return err_set(err, ERR_INVALID, "the file is in %s", d->encoding ? d->encoding : "UTF-8");
	r = encode(d, value, &bytes, err);
	if (r)
		return r;
	l.name = mem_strdup(old ? old->name : name);
	l.value = mem_strdup(value);
	if (l.name)
		l.raw = format_line(l.name, bytes ? bytes : value, &l.raw_len);
	if (!l.name || !l.value || !l.raw) {
		line_fini(&l);
		return err_set(err, ERR_NOMEM, "dictionary line");
	}
	if (!old)
		return append(d, &l, err);
	line_fini(old);
	*old = l;
	return 0;
}

void dict_unset(struct dict *d, const char *name)
{
	size_t i, kept = 0;

	for (i = 0; i < d->n; i++) {
		if (d->lines[i].name && strcasecmp(d->lines[i].name, name) == 0)
			line_fini(&d->lines[i]);
		else
			d->lines[kept++] = d->lines[i];
	}
	d->n = kept;
}

const char *dict_name(const struct dict *d, size_t i)
{
	return i >= d->n ? NULL : d->lines[i].name ? d->lines[i].name : "";
}

size_t dict_junk_lines(const struct dict *d)
{
	size_t i, n = 0;

	for (i = 0; i < d->n; i++)
		n += d->lines[i].junk;
	return n;
}

size_t dict_bytes(const struct dict *d)
{
	size_t n = 0;

	for (size_t i = 0; i < d->n; i++)
		n += d->lines[i].raw_len + 1;
	return n;
}

int dict_text(const struct dict *d, char **text, size_t *len, struct err *err)
{
	size_t i, n = dict_bytes(d);

	*text = NULL;
	if (n > DICT_MAX_BYTES)
		return err_set(err, ERR_RANGE,
			       "the settings would take %zu bytes, and the limit is %u; shorten or remove some",
			       n, DICT_MAX_BYTES);
	*text = mem_alloc(n + 1);
	if (!*text)
		return err_set(err, ERR_NOMEM, "dictionary text");
	n = 0;
	for (i = 0; i < d->n; i++) {
		memcpy(*text + n, d->lines[i].raw, d->lines[i].raw_len);
		n += d->lines[i].raw_len;
		if (!d->lines[i].cr_only)
			(*text)[n++] = '\n';
	}
	(*text)[n] = '\0';
	*len = n;
	return 0;
}
