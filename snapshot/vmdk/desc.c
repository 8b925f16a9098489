/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Reading a descriptor. */
#include "snapshot/vmdk/desc.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/checked.h"
#include "common/encoding.h"
#include "common/mem.h"
#include "snapshot/vmdk/desc_priv.h"

static const struct { const char *name; enum vmdk_type type; } types[] = {
	{ "vmfs", VMDK_T_VMFS }, { "vmfsSparse", VMDK_T_VMFS_SPARSE },
	{ "seSparse", VMDK_T_SESPARSE }, { "vmfsRawDeviceMap", VMDK_T_RDM },
	{ "vmfsPassthroughRawDeviceMap", VMDK_T_RDMP }, { "vmfsRaw", VMDK_T_RAW },
	{ "monolithicSparse", VMDK_T_MONO_SPARSE }, { "monolithicFlat", VMDK_T_MONO_FLAT },
	{ "twoGbMaxExtentSparse", VMDK_T_2GB_SPARSE }, { "twoGbMaxExtentFlat", VMDK_T_2GB_FLAT },
	{ "streamOptimized", VMDK_T_STREAM }, { "fullDevice", VMDK_T_FULL_DEVICE },
	{ "partitionedDevice", VMDK_T_PARTITIONED }, { "custom", VMDK_T_CUSTOM },
	/* other names: read, never written */
	{ "vmfsRDM", VMDK_T_RDM }, { "vmfsRDMP", VMDK_T_RDMP }, { "vmfsThin", VMDK_T_VMFS },
	{ "vmfsPreallocated", VMDK_T_VMFS }, { "vmfsEagerZeroedThick", VMDK_T_VMFS },
	{ "vmfsThick", VMDK_T_VMFS }, { "2GbMaxExtentSparse", VMDK_T_2GB_SPARSE },
	{ "2GbMaxExtentFlat", VMDK_T_2GB_FLAT },
};

static const struct { const char *name; enum vmdk_ext_type type; } ext_types[] = {
	{ "FLAT", VMDK_X_FLAT }, { "SPARSE", VMDK_X_SPARSE }, { "ZERO", VMDK_X_ZERO },
	{ "VMFS", VMDK_X_VMFS }, { "VMFSSPARSE", VMDK_X_VMFS_SPARSE },
	{ "SESPARSE", VMDK_X_SESPARSE }, { "VMFSRDM", VMDK_X_RDM }, { "VMFSRAW", VMDK_X_RAW },
	{ "LUNETTEBACKUP", VMDK_X_BACKUP },
};

const char *const vmdk_access_names[3] = { "RW", "RDONLY", "NOACCESS" };

const char *vmdk_type_to_str(enum vmdk_type t)
{
	for (size_t i = 0; i < ARRAY_LEN(types); i++)
		if (types[i].type == t)
			return types[i].name;
	return "?";
}

const char *vmdk_ext_type_to_str(enum vmdk_ext_type t)
{
	return t < ARRAY_LEN(ext_types) ? ext_types[t].name : "?";
}

bool vmdk_path_stays_inside(const char *path)
{
	const char *s = path;

	if (!*path || *path == '/')
		return false;
	while (*s) {
		size_t n = strcspn(s, "/");

		if (n == 2 && s[0] == '.' && s[1] == '.')
			return false;
		s += n;
		s += strspn(s, "/");
	}
	return true;
}

struct parser {
	struct vmdk_desc *d;
	struct err *err;
	unsigned line;
	unsigned seen;
};
enum { SEEN_VERSION = 1, SEEN_CID = 2, SEEN_PARENT = 4, SEEN_TYPE = 8 };

__attribute__((format(printf, 3, 4)))
static int fail(struct parser *p, enum err_cause cause, const char *fmt, ...)
{
	char msg[256];
	va_list ap;

	va_start(ap, fmt);
	(void)vsnprintf(msg, sizeof(msg), fmt, ap);
	va_end(ap);
	return err_set(p->err, cause, "disk descriptor, line %u: %s", p->line, msg);
}

static bool parse_hex32(const char *s, uint32_t *out)
{
	uint64_t v = 0;
	size_t n;

	for (n = 0; isxdigit((unsigned char)s[n]); n++) {
		char c = (char)tolower((unsigned char)s[n]);

		if (n == 8)
			return false;
		v = v << 4 | (uint64_t)(c <= '9' ? c - '0' : c - 'a' + 10);
	}
	*out = (uint32_t)v;
	return n > 0 && s[n] == '\0';
}

static bool parse_u64(const char *s, uint64_t max, uint64_t *out)
{
	uint64_t v = 0;

	if (!isdigit((unsigned char)*s))
		return false;
	for (; isdigit((unsigned char)*s); s++)
		if (mul_overflow(v, 10u, &v) || add_overflow(v, (uint64_t)(*s - '0'), &v))
			return false;
	*out = v;
	return *s == '\0' && v <= max;
}

/* ---- facts ---- */

static int once(struct parser *p, unsigned bit, const char *key)
{
	if (p->seen & bit)
		return fail(p, ERR_CORRUPT, "%s appears twice", key);
	p->seen |= bit;
	return 0;
}

static int fact_version(struct parser *p, const char *value)
{
	uint64_t v;

	if (!parse_u64(value, 1000, &v))
		return fail(p, ERR_CORRUPT, "version '%.40s' is not a number", value);
	if (v < 1 || v > 6)
		return fail(p, ERR_UNSUPPORTED, "version %u, expected 1 to 6", (unsigned)v);
	p->d->version = (unsigned)v;
	p->d->filtered |= v != 1 && v != 3;
	return once(p, SEEN_VERSION, "version");
}

static int fact_type(struct parser *p, const char *value)
{
	for (size_t i = 0; i < ARRAY_LEN(types); i++) {
		if (strcasecmp(types[i].name, value) == 0) {
			p->d->type = types[i].type;
			return once(p, SEEN_TYPE, "createType");
		}
	}
	return fail(p, ERR_UNSUPPORTED, "createType '%.60s' isn't known", value);
}

static bool means_encrypted(const char *key, const char *value)
{
	if (strcasecmp(key, "ddb.iofilters") == 0)
		return strcasestr(value, "crypt") != NULL;
	if (strcasecmp(key, "ddb.sidecars") == 0)
		return strcasestr(value, "vmwarevmcrypt") != NULL;
	return strcasestr(key, "encryption") || strcasestr(key, "keySafe");
}

static int take_fact(struct parser *p, const char *key, const char *value)
{
	if (strcasecmp(key, "version") == 0)
		return fact_version(p, value);
	if (strcasecmp(key, "createType") == 0)
		return fact_type(p, value);
	if (strcasecmp(key, "CID") == 0) {
		if (!parse_hex32(value, &p->d->cid))
			return fail(p, ERR_CORRUPT, "CID '%.40s' is not a 32-bit hex number", value);
		return once(p, SEEN_CID, "CID");
	}
	if (strcasecmp(key, "parentCID") == 0) {
		if (!parse_hex32(value, &p->d->parent_cid))
			return fail(p, ERR_CORRUPT, "parentCID '%.40s' is not a 32-bit hex number",
				    value);
		return once(p, SEEN_PARENT, "parentCID");
	}
	if (strcasecmp(key, "ddb.thinProvisioned") == 0)
		p->d->thin = strcmp(value, "1") == 0;
	if (*value && means_encrypted(key, value))
		return fail(p, ERR_UNSUPPORTED, "the disk is encrypted (%.60s); decrypt it with the VMware product that created it", key);
	if (*value && (strcasecmp(key, "ddb.iofilters") == 0 || strcasecmp(key, "ddb.sidecars") == 0))
		p->d->filtered = true;
	return 0;
}

/* ---- extents ---- */

/* Cuts the next word off *s; NULL: none. */
static char *word(char **s)
{
	char *w = *s + strspn(*s, " \t"), *end = w + strcspn(w, " \t");

	if (!*w)
		return NULL;
	*s = *end ? end + 1 : end;
	*end = '\0';
	return w;
}

/* What a file of an extent may be called: inside the descriptor's directory; a device where the type
 * says that it is one. */
static int check_name(struct parser *p, const struct vmdk_extent *x)
{
	for (const char *c = x->file; *c; c++)
		if ((unsigned char)*c < 0x20 || *c == 0x7f)
			return fail(p, ERR_CORRUPT, "control character in the extent's name");
	if (x->type == VMDK_X_RAW || vmdk_path_stays_inside(x->file) ||
	    (strncmp(x->file, "/vmfs/volumes/", 14) == 0 && vmdk_path_stays_inside(x->file + 14)))
		return 0;
	return fail(p, ERR_CORRUPT, "extent '%.100s' leads out of the directory", x->file);
}

static int extent_file(struct parser *p, struct vmdk_extent *x, char *s)
{
	char *end, *off;

	s += strspn(s, " \t");
	if (x->type == VMDK_X_ZERO)
		return *s ? fail(p, ERR_CORRUPT, "ZERO extent with '%.40s'", s) : 0;
	if (*s != '"')
		return fail(p, ERR_CORRUPT, "extent without a quoted file name");
	end = strchr(++s, '"');
	if (!end)
		return fail(p, ERR_CORRUPT, "extent: quotes don't match");
	*end++ = '\0';
	off = word(&end);
	if (off && !parse_u64(off, x->type == VMDK_X_FLAT ? VMDK_MAX_SECTORS * 2 : 0, &x->offset))
		return fail(p, ERR_CORRUPT, "extent with offset '%.40s'", off);
	x->file = mem_strdup(s);
	if (!x->file)
		return err_set(p->err, ERR_NOMEM, "disk descriptor");
	return check_name(p, x);
}

static int extent_line(struct parser *p, enum vmdk_access access, char *rest)
{
	struct vmdk_desc *d = p->d;
	char *size = word(&rest), *type = size ? word(&rest) : NULL;
	struct vmdk_extent *x;

	if (!type)
		return fail(p, ERR_CORRUPT, "extent without size and type");
	x = mem_realloc(d->ext, (d->next + 1) * sizeof(*x));
	if (!x)
		return err_set(p->err, ERR_NOMEM, "disk descriptor");
	d->ext = x;
	x += d->next++;
	*x = (struct vmdk_extent){ .access = access, .type = (enum vmdk_ext_type)ARRAY_LEN(ext_types) };
	for (size_t i = 0; i < ARRAY_LEN(ext_types); i++)
		if (strcasecmp(ext_types[i].name, type) == 0)
			x->type = ext_types[i].type;
	if ((size_t)x->type == ARRAY_LEN(ext_types))
		return fail(p, ERR_UNSUPPORTED, "extent of type '%.40s'", type);
	if (!parse_u64(size, VMDK_MAX_SECTORS, &x->sectors) || !x->sectors)
		return fail(p, ERR_CORRUPT, "extent of '%.40s' sectors, expected 1 to %llu", size,
			    (unsigned long long)VMDK_MAX_SECTORS);
	d->sectors += x->sectors;
	if (d->sectors > VMDK_MAX_SECTORS)
		return fail(p, ERR_RANGE, "more than 62 TiB");
	return extent_file(p, x, rest);
}

/* ---- lines ---- */

struct vmdk_line *vmdk_line_insert(struct vmdk_desc *d, size_t at)
{
	struct vmdk_line *l;

	if (d->nline == d->cap) {
		size_t cap = d->cap ? d->cap * 2 : 32;

		l = mem_realloc(d->line, cap * sizeof(*l));
		if (!l)
			return NULL;
		d->line = l;
		d->cap = cap;
	}
	l = d->line + at;
	memmove(l + 1, l, (d->nline - at) * sizeof(*l));
	d->nline++;
	*l = (struct vmdk_line){ 0 };
	return l;
}

/* key = value, the value bare or quoted. */
static int assignment(struct parser *p, struct vmdk_line *l, char *s)
{
	char *eq = strchr(s, '='), *value, *end;

	if (!eq)
		return fail(p, ERR_CORRUPT, "'%.60s' is neither an extent nor an assignment", s);
	value = eq + 1 + strspn(eq + 1, " \t");
	for (end = eq; end > s && (end[-1] == ' ' || end[-1] == '\t'); end--)
		;
	*end = '\0';
	if (*value == '"') {
		end = strchr(++value, '"');
		if (!end || end[1 + strspn(end + 1, " \t")])
			return fail(p, ERR_CORRUPT, "%.60s: quotes don't match", s);
	} else {
		for (end = value + strlen(value);
		     end > value && (end[-1] == ' ' || end[-1] == '\t'); end--)
			;
	}
	*end = '\0';
	if (!*s)
		return fail(p, ERR_CORRUPT, "a value without a name");
	l->key = mem_strdup(s);
	l->value = mem_strdup(value);
	if (!l->key || !l->value)
		return err_set(p->err, ERR_NOMEM, "disk descriptor");
	return take_fact(p, l->key, l->value);
}

static int one_line(struct parser *p, struct vmdk_line *l)
{
	MEM_AUTO char *copy = mem_strdup(l->text);
	char *s;
	size_t n;

	if (!copy)
		return err_set(p->err, ERR_NOMEM, "disk descriptor");
	s = copy + strspn(copy, " \t");
	if (*s == '\0' || *s == '#')
		return 0;
	n = strcspn(s, " \t");
	for (unsigned i = 0; s[n] && i < ARRAY_LEN(vmdk_access_names); i++) {
		if (strlen(vmdk_access_names[i]) == n &&
		    strncasecmp(s, vmdk_access_names[i], n) == 0) {
			l->is_extent = true;
			return extent_line(p, (enum vmdk_access)i, s + n);
		}
	}
	return assignment(p, l, s);
}

/* A leftover hint is harmless on a flat disk, which never reads from a parent. */
static bool hint_applies(const struct vmdk_desc *d)
{
	const char *hint = vmdk_desc_get(d, "parentFileNameHint");

	for (size_t i = 0; hint && *hint && i < d->next; i++)
		if (d->ext[i].type == VMDK_X_SPARSE || d->ext[i].type == VMDK_X_VMFS_SPARSE || d->ext[i].type == VMDK_X_SESPARSE)
			return true;
	return false;
}

/* Lines that are there already: what do they say? */
int vmdk_desc_decode(struct vmdk_desc *d, struct err *err)
{
	struct parser p = { .d = d, .err = err };
	int r = 0;

	d->parent_cid = VMDK_NO_PARENT;
	for (size_t i = 0; i < d->nline && !r; i++) {
		p.line++;
		r = one_line(&p, &d->line[i]);
	}
	if (r)
		return r;
	if (~p.seen & (SEEN_VERSION | SEEN_CID | SEEN_TYPE))
		return err_set(err, ERR_CORRUPT, "disk descriptor without %s",
			       !(p.seen & SEEN_VERSION) ? "version" :
			       !(p.seen & SEEN_CID) ? "CID" : "createType");
	if (!d->next)
		return err_set(err, ERR_CORRUPT, "disk descriptor without an extent");
	if (d->parent_cid != VMDK_NO_PARENT && !vmdk_desc_get(d, "parentFileNameHint"))
		return err_set(err, ERR_CORRUPT, "disk descriptor with parentCID %08x, without "
			       "parentFileNameHint", d->parent_cid);
	d->has_parent = d->parent_cid != VMDK_NO_PARENT || hint_applies(d);
	return 0;
}

static size_t line_length(const char *text, size_t len)
{
	size_t n = 0;

	while (n < len && text[n] != '\r' && text[n] != '\n')
		n++;
	return n;
}

/* Writers vary the header comment or omit it, so a characteristic key is enough. */
static bool looks_like_descriptor(const char *text, size_t len)
{
	static const char *const marks[] = { "# Disk DescriptorFile", "createType", "parentCID" };

	for (size_t at = 0; at < len; at += line_length(text + at, len - at) + 1) {
		while (at < len && isblank((unsigned char)text[at]))
			at++;
		for (size_t i = 0; i < ARRAY_LEN(marks); i++)
			if (len - at >= strlen(marks[i]) && strncasecmp(text + at, marks[i], strlen(marks[i])) == 0)
				return true;
	}
	return false;
}

/* QEMU writes a CID without leading zeroes.  If that shortens the text, its last bytes remain after the NUL. */
static size_t without_old_end(const char *text, size_t len)
{
	const size_t end = len ? strnlen(text, len) : 0, rest = len - end - 1;

	if (end == len || rest > 6 || rest > end)
		return len;
	return memcmp(text + end - rest, text + end + 1, rest) == 0 ? end : len;
}

int vmdk_desc_parse(const char *text, size_t len, struct vmdk_desc *d, struct err *err)
{
	size_t at = 0;
	int r = 0;

	memset(d, 0, sizeof(*d));
	while (len && text[len - 1] == '\0')
		len--;
	len = without_old_end(text, len);
	if (len > VMDK_DESC_MAX)
		return err_set(err, ERR_RANGE, "disk descriptor of %zu bytes, at most %zu", len,
			       VMDK_DESC_MAX);
	if (len >= 3 && memcmp(text, "\xef\xbb\xbf", 3) == 0)
		at = 3;
	if (text_is_utf16(text, len))
		return err_set(err, ERR_BAD_MAGIC, "not a disk descriptor: the file is encoded in UTF-16; save it as UTF-8");
	if (!len)
		return err_set(err, ERR_BAD_MAGIC, "not a disk descriptor: the file is empty");
	if (memchr(text, '\0', len))
		return err_set(err, ERR_BAD_MAGIC, "not a disk descriptor: the file contains NUL bytes");
	if (!looks_like_descriptor(text + at, len - at))
		return err_set(err, ERR_BAD_MAGIC, "not a disk descriptor: expected text with a createType line");
	while (at < len && !r) {
		size_t n = line_length(text + at, len - at), end = at + n;
		struct vmdk_line *l = vmdk_line_insert(d, d->nline);

		if (end + 1 < len && text[end] == '\r' && text[end + 1] == '\n')
			end++;
		if (l)
			l->text = mem_alloc(n + 1);
		if (!l || !l->text) {
			r = err_set(err, ERR_NOMEM, "disk descriptor");
			break;
		}
		memcpy(l->text, text + at, n);
		l->text[n] = '\0';
		at = end + 1;
	}
	if (!r)
		r = vmdk_lines_to_utf8(d, err);
	if (!r)
		r = vmdk_desc_decode(d, err);
	if (r)
		vmdk_desc_fini(d);
	return r;
}

static void free_facts(struct vmdk_desc *d)
{
	for (size_t i = 0; i < d->next; i++)
		mem_free(d->ext[i].file);
	mem_free(d->ext);
}

void vmdk_line_clear(struct vmdk_line *l)
{
	mem_free(l->text);
	mem_free(l->key);
	mem_free(l->value);
}

void vmdk_desc_fini(struct vmdk_desc *d)
{
	free_facts(d);
	for (size_t i = 0; i < d->nline; i++)
		vmdk_line_clear(&d->line[i]);
	mem_free(d->line);
	memset(d, 0, sizeof(*d));
}

const char *vmdk_desc_get(const struct vmdk_desc *d, const char *key)
{
	for (size_t i = 0; i < d->nline; i++)
		if (d->line[i].key && strcasecmp(d->line[i].key, key) == 0)
			return d->line[i].value;
	return NULL;
}
