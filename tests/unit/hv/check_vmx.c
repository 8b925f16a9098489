/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Dictionary syntax, and the model made of a .vmx: the rules and the table of mutations of the format's
 * description (sections 1, 3 and 7). */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/checked.h"
#include "common/mem.h"
#include "hv-core/hv-core.h"
#include "tests/lib/suite.h"

#define BATCH 50         /* random runs in a process: starting one costs more than they do */

static struct err err;

static struct dict *parse(const char *text)
{
	struct dict *d;

	ck_assert_int_eq(dict_parse(text, strlen(text), &d, &err), 0);
	return d;
}

/* One line of input and what `name` then is; NULL: the line is no assignment of it. */
static const struct { const char *text, *value; } lines[] = {
	{ "name = \"value\"\n", "value" },
	{ "name=\"value\"", "value" },
	{ "  name\t=\t\"a b\"  \n", "a b" },
	{ "name = bare\n", "bare" },
	{ "name = bare # comment\n", "bare" },
	{ "name = \"a#b\" # comment\n", "a#b" },
	{ "name = \"value\"\r\n", "value" },
	{ "name =\n", "" },
	{ "name = # nothing\n", "" },
	{ "name = \"\"\n", "" },
	{ "NAME = \"value\"\n", "value" },
	{ "\xef\xbb\xbfname = \"value\"\n", "value" },
	{ "#!/usr/bin/vmware\n\nname = \"value\"\n", "value" },
	{ "name = \"first\"\nName = \"second\"\n", "first" },
	{ "name = \"a|22b|7Cc|0ad\"\n", "a\"b|c\nd" },
	{ "name = \"50|25\"\n", "50%" },
	{ "name = \"a|zzb|2\"\n", "a|zzb|2" },
	{ "name = \"a|00b\"\n", "a|00b" },
	{ "name = 'single'\n", "'single'" },
	{ "name = \"open\n", NULL },
	{ "name = \"value\" junk\n", NULL },
	{ "name = two words\n", NULL },
	{ "na me = \"value\"\n", NULL },
	{ "name \"value\"\n", NULL },
	{ "= \"value\"\n", NULL },
	{ "# name = \"value\"\n", NULL },
	{ "name = \"line\nname2 = \"b\"\n", NULL },
};

START_TEST(line_syntax)
{
	struct dict *d = parse(lines[_i].text);
	const char *v = dict_get(d, "name");

	if (lines[_i].value)
		ck_assert_str_eq(v, lines[_i].value);
	else
		ck_assert_ptr_null(v);
	dict_free(d);
}
END_TEST

static char *text_of(struct dict *d)
{
	size_t len;
	char *text;

	ck_assert_int_eq(dict_text(d, &text, &len, &err), 0);
	ck_assert_uint_eq(strlen(text), len);
	return text;
}

START_TEST(rewriting_changes_only_what_was_set)
{
	static const char in[] = "#!/usr/bin/vmware\n.encoding = \"UTF-8\"\n\n"
				 "junk line\nOdd=bare # why\n memSize =  \"64\"\nlast = \"x\"";
	static const char out[] = "#!/usr/bin/vmware\n.encoding = \"UTF-8\"\n\n"
				  "junk line\nOdd=bare # why\nmemSize = \"128\"\nlast = \"x\"\n"
				  "new.key = \"tab\there\"\n";
	struct dict *d = parse(in);
	char *text;

	ck_assert_uint_eq(dict_junk_lines(d), 1);
	ck_assert_int_eq(dict_set(d, "MEMSIZE", "128", &err), 0);
	ck_assert_int_eq(dict_set(d, "new.key", "tab\there", &err), 0);
	text = text_of(d);
	ck_assert_str_eq(text, out);
	mem_free(text);
	dict_unset(d, "ODD");
	ck_assert_ptr_null(dict_get(d, "odd"));
	ck_assert_str_eq(dict_get(d, "last"), "x");
	dict_free(d);
}
END_TEST

/* What a file says that it's in, "ü", and what can't be said in it. */
static const struct { const char *name, *bytes, *text, *not; } encodings[] = {
	{ "UTF-8", "\xc3\xbc", "\xc3\xbc", NULL },
	{ "windows-1252", "\xfc |22\x80", "\xc3\xbc \"\xe2\x82\xac", "\xe3\x82\xbd" },
	/* the second byte of a character may be a pipe, and a backslash is one */
	{ "Shift_JIS", "\x83|7C\\\x83\x5c", "\xe3\x83\x9d\\\xe3\x82\xbd", "\xc3\xbc" },
	{ "GBK", "\xc4\xe3", "\xe4\xbd\xa0", "\xf0\x9f\x98\x80" },
	/* not what it says, or nothing that is known: as it is */
	{ "Shift_JIS", "\x83", "\x83", "\xc3\xbc" },
	{ "UTF-16", "\xfc", "\xfc", "\xc3\xbc" },
	{ "klingon", "\xfc", "\xfc", "\xc3\xbc" },
};

START_TEST(files_stay_in_their_encoding)
{
	static const char form[] = "old = \"%s\"\n.encoding = \"%s\"\n# %s\nnew = \"%s\"\n";
	char in[256], expected[256];
	struct dict *d;
	char *text;

	snprintf(in, sizeof(in), form, encodings[_i].bytes, encodings[_i].name, encodings[_i].bytes, "x");
	d = parse(in);
	ck_assert_str_eq(dict_get(d, "old"), encodings[_i].text);
	if (encodings[_i].not) {
		ck_assert_int_eq(dict_set(d, "new", encodings[_i].not, &err), -EINVAL);
		ck_assert_ptr_nonnull(strstr(err.msg, encodings[_i].name));
	}
	ck_assert_int_eq(dict_set(d, ".encoding", "latin1", &err), -EINVAL);
	ck_assert_str_eq(dict_get(d, "new"), "x");
	if (dict_set(d, "new", encodings[_i].text, &err))       /* what there was can't be set where nothing can */
		ck_assert_str_eq(encodings[_i].text, encodings[_i].bytes);
	else
		snprintf(expected, sizeof(expected), form, encodings[_i].bytes, encodings[_i].name, encodings[_i].bytes,
			 encodings[_i].bytes);
	text = text_of(d);
	ck_assert_str_eq(text, dict_get(d, "new")[0] == 'x' ? in : expected);
	mem_free(text);
	dict_free(d);
}
END_TEST

START_TEST(values_survive_writing)
{
	static const char value[] = "q\" p| n\n c\x01 d\x7f t\t u\xc3\xa9 100% |22 #=";
	struct dict *d = dict_new(), *e;
	char *text;

	ck_assert_int_eq(dict_set(d, "annotation", value, &err), 0);
	ck_assert_int_eq(dict_set(d, "displayName", "a%20b", &err), 0);
	text = text_of(d);
	ck_assert_ptr_nonnull(strstr(text, "annotation = \"q|22 p|7C n|0A c|01 d|7F t\t u\xc3\xa9 "
					   "100% |7C22 #=\"\n"));
	/* libvirt undoes %XX in a displayName */
	ck_assert_ptr_nonnull(strstr(text, "displayName = \"a|2520b\"\n"));
	e = parse(text);
	ck_assert_str_eq(dict_get(e, "annotation"), value);
	ck_assert_str_eq(dict_get(e, "displayname"), "a%20b");
	mem_free(text);
	dict_free(d);
	dict_free(e);
}
END_TEST

START_TEST(bad_names_are_refused)
{
	static const char *const names[] = { "", "a b", "a=b", "a#b", "a\tb", "a\nb", "a\"b" };
	struct dict *d = dict_new();
	size_t i;

	for (i = 0; i < ARRAY_LEN(names); i++)
		ck_assert_int_eq(dict_set(d, names[i], "x", &err), -EINVAL);
	dict_free(d);
}
END_TEST

START_TEST(sizes_are_bounded)
{
	char *big = malloc(DICT_MAX_BYTES + 1);
	struct dict *d;

	memset(big, '\n', DICT_MAX_BYTES + 1);
	ck_assert_int_eq(dict_parse(big, DICT_MAX_BYTES + 1, &d, &err), -ERANGE);
	ck_assert_int_eq(dict_parse(big, DICT_MAX_LINES + 1, &d, &err), -ERANGE);
	ck_assert_int_eq(dict_parse(big, DICT_MAX_LINES, &d, &err), 0);
	dict_free(d);
	memset(big, 'x', DICT_MAX_BYTES);
	ck_assert_int_eq(dict_parse(big, DICT_MAX_BYTES, &d, &err), 0);
	ck_assert_uint_eq(dict_junk_lines(d), 1);
	dict_free(d);
	free(big);
}
END_TEST

/* What was parsed, written and parsed again is the same; lines with NUL bytes are kept too. */
static void round_trip(unsigned seed)
{
	static const char alphabet[] = "ab.=\"#| \t\n\r%\\\0\x80" "2F";
	char in[400], *t1, *t2;
	struct dict *d, *e;
	size_t n, i, l1, l2;

	srandom(seed);
	n = (size_t)random() % sizeof(in);
	for (i = 0; i < n; i++)
		in[i] = alphabet[(size_t)random() % (sizeof(alphabet) - 1)];
	ck_assert_int_eq(dict_parse(in, n, &d, &err), 0);
	ck_assert_int_eq(dict_text(d, &t1, &l1, &err), 0);
	ck_assert_uint_le(l1, n + 1);
	ck_assert_int_eq(memcmp(t1, in, n), 0);
	ck_assert_int_eq(dict_parse(t1, l1, &e, &err), 0);
	ck_assert_int_eq(dict_text(e, &t2, &l2, &err), 0);
	ck_assert_uint_eq(l1, l2);
	ck_assert_int_eq(memcmp(t1, t2, l1), 0);
	mem_free(t1);
	mem_free(t2);
	dict_free(d);
	dict_free(e);
}

START_TEST(random_bytes_round_trip)
{
	for (unsigned i = 0; i < BATCH; i++)
		round_trip((unsigned)_i * BATCH + i);
}
END_TEST

START_TEST(every_failed_allocation_is_reported)
{
	static const char text[] = "a = \"1\"\n# c\nb = \"2\"\n";
	struct dict *d;
	uint64_t n = 0;
	int rc;

	do {
		mem_fail_nth(++n);
		rc = dict_parse(text, sizeof(text) - 1, &d, &err);
		mem_fail_nth(0);
		ck_assert(rc == 0 || rc == -ENOMEM);
	} while (rc);
	ck_assert_uint_gt(n, 5);
	dict_free(d);
}
END_TEST

static void write_file(const char *path, const char *text)
{
	FILE *f = fopen(path, "w");

	ck_assert_ptr_nonnull(f);
	ck_assert_int_ge(fputs(text, f), 0);
	ck_assert_int_eq(fclose(f), 0);
}

START_TEST(replacing_a_file_keeps_its_mode)
{
	char path[] = "check_vmx_XXXXXX", tmp[40];
	int fd = mkstemp(path);
	struct dict *e;
	struct stat st;

	ck_assert_int_ge(fd, 0);
	close(fd);
	write_file(path, "b = \"c\"\n");
	ck_assert_int_eq(chmod(path, 0751), 0);
	ck_assert_int_eq(hv_dict_set(path, "a", "b", &err), 0);
	ck_assert_int_eq(stat(path, &st), 0);
	ck_assert_uint_eq(st.st_mode & 07777, 0751);
	ck_assert_int_eq(hv_dict_read(path, &e, &err), 0);
	ck_assert_str_eq(dict_get(e, "a"), "b");
	ck_assert_str_eq(dict_get(e, "b"), "c");
	snprintf(tmp, sizeof(tmp), "%s~", path);
	ck_assert_int_eq(access(tmp, F_OK), -1);
	dict_free(e);
	unlink(path);
	ck_assert_int_eq(hv_dict_read(path, &e, &err), -ENOENT);
	ck_assert_ptr_null(e);
	ck_assert_int_eq(hv_dict_set(path, "a", "b", &err), -ENOENT);
}
END_TEST

struct setter { const char *path; atomic_bool end; };

static void *set_again_and_again(void *arg)
{
	struct setter *s = arg;
	struct err why;

	for (unsigned n = 0; !atomic_load(&s->end); n++)
		if (hv_dict_set(s->path, "cleanShutdown", n % 2 ? "TRUE" : "FALSE", &why))
			return arg;
	return NULL;
}

/* Others replace the file, as when a disk gets another name: what they have written last is what stays. */
START_TEST(what_others_change_meanwhile_is_not_lost)
{
	char path[] = "check_vmx_XXXXXX", tmp[40], text[64];
	const struct timespec pause = { .tv_nsec = 300000 };    /* it gets somewhere meanwhile */
	struct setter s = { .path = path };
	int fd = mkstemp(path);
	struct dict *d;
	pthread_t t;
	void *failed;

	ck_assert_int_ge(fd, 0);
	close(fd);
	snprintf(tmp, sizeof(tmp), "%s.new", path);
	for (unsigned i = 0, k = 0; i < 6; i++) {
		write_file(path, "disk = \"old\"\n");
		atomic_store(&s.end, false);
		ck_assert_int_eq(pthread_create(&t, NULL, set_again_and_again, &s), 0);
		for (unsigned n = 0; n < 5; n++) {
			snprintf(text, sizeof(text), "disk = \"%u\"\n", ++k);
			write_file(tmp, text);
			ck_assert_int_eq(rename(tmp, path), 0);
			nanosleep(&pause, NULL);
		}
		atomic_store(&s.end, true);
		ck_assert_int_eq(pthread_join(t, &failed), 0);
		ck_assert_ptr_null(failed);
		ck_assert_int_eq(hv_dict_read(path, &d, &err), 0);
		snprintf(text, sizeof(text), "%u", k);
		ck_assert_str_eq(dict_get(d, "disk"), text);
		dict_free(d);
	}
	unlink(path);
}
END_TEST

/* ---- the model ---------------------------------------------------------------------------- */

static const char good[] =
	".encoding = \"UTF-8\"\nconfig.version = \"8\"\nvirtualHW.version = \"13\"\n"
	"displayName = \"web01\"\nguestOS = \"debian11-64\"\nmemSize = \"2048\"\nnumvcpus = \"2\"\n"
	"uuid.bios = \"56 4d 12 34 56 78 9a bc-de f0 12 34 56 78 9a bc\"\n"
	"scsi0.present = \"TRUE\"\nscsi0.virtualDev = \"pvscsi\"\nscsi0:0.present = \"TRUE\"\n"
	"scsi0:0.fileName = \"web01-000002.vmdk\"\nscsi0:0.deviceType = \"scsi-hardDisk\"\n"
	"scsi0:0.mode = \"persistent\"\n"
	"sata0.present = \"TRUE\"\nsata0:0.present = \"TRUE\"\nsata0:0.deviceType = \"cdrom-raw\"\n"
	"sata0:0.fileName = \"auto detect\"\nsata0:0.clientDevice = \"TRUE\"\n"
	"ethernet0.present = \"TRUE\"\nethernet0.virtualDev = \"vmxnet3\"\n"
	"ethernet0.addressType = \"generated\"\nethernet0.generatedAddress = \"00:0c:29:78:9a:bc\"\n"
	"serial0.present = \"TRUE\"\nserial0.fileType = \"network\"\n"
	"serial0.fileName = \"telnet://0.0.0.0:4001\"\n";

/* The good file with one key set to another value (NULL: removed). */
static int mutate(const char *name, const char *value, struct hv_machine **m)
{
	struct dict *d = parse(good);
	int rc;

	if (name && value)
		ck_assert_int_eq(dict_set(d, name, value, &err), 0);
	else if (name)
		dict_unset(d, name);
	rc = hv_machine_from_dict(d, "/vmfs/volumes/ds/web01/web01.vmx", NULL, m, &err);
	dict_free(d);
	return rc;
}

START_TEST(the_model_of_a_whole_file)
{
	static const uint8_t uuid[16] = { 0x56, 0x4d, 0x12, 0x34, 0x56, 0x78, 0x9a, 0xbc,
					  0xde, 0xf0, 0x12, 0x34, 0x56, 0x78, 0x9a, 0xbc };
	static const uint8_t mac[6] = { 0x00, 0x0c, 0x29, 0x78, 0x9a, 0xbc };
	struct hv_machine *m;

	ck_assert_int_eq(mutate(NULL, NULL, &m), 0);
	ck_assert_str_eq(m->name, "web01");
	ck_assert_str_eq(m->dir, "/vmfs/volumes/ds/web01");
	ck_assert_uint_eq(m->memory_mb, 2048);
	ck_assert_uint_eq(m->cpus, 2);
	ck_assert(m->has_uuid && m->clean_shutdown && !m->suspended);
	ck_assert_mem_eq(m->uuid, uuid, 16);
	ck_assert_uint_eq(m->n_drives, 2);
	ck_assert_int_eq(m->adapter[0], HV_ADAPTER_PVSCSI);
	ck_assert_str_eq(m->drives[0].path, "/vmfs/volumes/ds/web01/web01-000002.vmdk");
	ck_assert_int_eq(m->drives[1].kind, HV_DRIVE_CDROM);
	ck_assert_ptr_null(m->drives[1].path);
	ck_assert_uint_eq(m->n_nics, 1);
	ck_assert_int_eq(m->nics[0].model, HV_NIC_VMXNET3);
	ck_assert_mem_eq(m->nics[0].mac, mac, 6);
	ck_assert_int_eq(m->serials[0].kind, HV_SERIAL_TCP_SERVER);
	ck_assert_str_eq(m->serials[0].target, "0.0.0.0:4001");
	ck_assert(m->serials[0].telnet);
	hv_machine_free(m);
}
END_TEST

static const struct { const char *name, *value; int rc; } mutations[] = {
	{ "config.version", NULL, -EINVAL }, { "config.version", "9", -EINVAL },
	{ "displayName", NULL, 0 }, { "memsize", NULL, 0 },
	{ "memsize", "2047", -EINVAL }, { "memsize", "much", -EINVAL }, { "memsize", "", -EINVAL },
	{ "memsize", "99999999999999999999999", -EINVAL }, { "memsize", "-4", -EINVAL },
	{ "numvcpus", "0", -EINVAL }, { "numvcpus", "two", -EINVAL }, { "numvcpus", "256", -EINVAL },
	{ "cpuid.coresPerSocket", "2", 0 }, { "cpuid.coresPerSocket", "3", -EINVAL },
	{ "firmware", "efi", 0 }, { "firmware", "bios", 0 }, { "firmware", "openfirmware", -EINVAL },
	{ "uuid.bios", "564d1234-5678-9abc-def0-123456789abc", 0 },
	{ "uuid.bios", "56 4d", -EINVAL }, { "uuid.bios", "zz", -EINVAL },
	{ "scsi0.present", "maybe", -EINVAL }, { "scsi0.present", "1", 0 },
	{ "scsi0.present", "true", 0 }, { "scsi0.virtualDev", "lsisas", -EINVAL },
	{ "scsi0.virtualDev", "LSIlogic", 0 }, { "scsi0.virtualDev", NULL, 0 },
	{ "scsi0.sharedBus", "physical", -EOPNOTSUPP }, { "scsi0.sharedBus", "none", 0 },
	{ "scsi0:0.deviceType", "disk", 0 }, { "scsi0:0.deviceType", NULL, 0 },
	{ "scsi0:0.deviceType", "rawDisk", -EOPNOTSUPP },
	{ "scsi0:0.deviceType", "scsi-passthru", -EOPNOTSUPP },
	{ "scsi0:0.fileName", "web01.raw", -EINVAL }, { "scsi0:0.fileName", NULL, -EINVAL },
	{ "scsi0:0.fileName", "/abs/UP.VMDK", 0 },
	{ "scsi0:0.mode", "undoable", -EOPNOTSUPP }, { "scsi0:0.mode", "independent-persistent", 0 },
	{ "scsi0:0.sharing", "multi-writer", 0 }, { "scsi0:0.sharing", "yes", -EOPNOTSUPP },
	{ "ethernet0.virtualDev", "ne2000", 0 },
	{ "ethernet0.generatedAddress", "00:0c:29", -EINVAL },
	{ "serial0.fileName", "telnet://:4001x", 0 },
	{ "serial0.fileName", "telnet://a,b:4001", 0 },
	{ "serial0.fileType", "pipe", 0 }, { "floppy0.present", "FALSE", 0 },
	{ "pciPassthru0.present", "TRUE", -EOPNOTSUPP },
};

START_TEST(mutations_of_a_good_file)
{
	struct hv_machine *m;
	int rc = mutate(mutations[_i].name, mutations[_i].value, &m);

	ck_assert_msg(rc == mutations[_i].rc, "%s = %s: %d, expected %d (%s)", mutations[_i].name,
		      mutations[_i].value ? mutations[_i].value : "(none)", rc, mutations[_i].rc,
		      rc ? err.msg : "");
	if (rc) {
		ck_assert_ptr_null(m);
		ck_assert_ptr_nonnull(strstr(err.msg, "web01.vmx: "));
	}
	hv_machine_free(m);
}
END_TEST

START_TEST(defaults_and_absent_devices)
{
	struct hv_machine *m;

	ck_assert_int_eq(mutate("memsize", NULL, &m), 0);
	ck_assert_uint_eq(m->memory_mb, 32);
	hv_machine_free(m);
	ck_assert_int_eq(mutate("displayName", NULL, &m), 0);
	ck_assert_str_eq(m->name, "web01");
	hv_machine_free(m);
	ck_assert_int_eq(mutate("scsi0.present", "FALSE", &m), 0);
	ck_assert_uint_eq(m->n_drives, 1);      /* hidden with its controller */
	hv_machine_free(m);
	ck_assert_int_eq(mutate("scsi0:7.present", "TRUE", &m), 0);
	ck_assert_uint_eq(m->n_drives, 2);      /* unit 7 is the adapter */
	hv_machine_free(m);
	ck_assert_int_eq(mutate("checkpoint.vmState", "a.vmss", &m), 0);
	ck_assert(m->suspended);
	hv_machine_free(m);
}
END_TEST

START_TEST(serial_files_stay_in_the_directory)
{
	static const struct { const char *file; int rc; } t[] = {
		{ "out.txt", 0 }, { "logs/out.txt", 0 }, { "a..b", 0 }, { "/etc/passwd", -EPERM },
		{ "../other/x", -EPERM }, { "a/../../x", -EPERM }, { "", -EPERM },
		{ "web01.vmx", -EPERM }, { "web01-flat.VMDK", -EPERM } };
	struct hv_machine *m;
	struct dict *d;
	size_t i;
	int rc;

	for (i = 0; i < ARRAY_LEN(t); i++) {
		d = parse(good);
		ck_assert_int_eq(dict_set(d, "serial0.fileType", "file", &err), 0);
		ck_assert_int_eq(dict_set(d, "serial0.fileName", t[i].file, &err), 0);
		rc = hv_machine_from_dict(d, "/d/web01.vmx", NULL, &m, &err);
		ck_assert_int_eq(rc, 0);
		ck_assert_int_eq(m->serials[0].kind, t[i].rc ? HV_SERIAL_NONE : HV_SERIAL_FILE);
		hv_machine_free(m);
		dict_free(d);
	}
}
END_TEST

static bool change(unsigned seed)
{
	char in[sizeof(good)];
	struct hv_machine *m;
	struct dict *d;
	bool accepted;
	int k;

	srandom(seed);
	memcpy(in, good, sizeof(good));
	for (k = 0; k < 6; k++)
		in[(size_t)random() % (sizeof(good) - 1)] = (char)random();
	ck_assert_int_eq(dict_parse(in, sizeof(good) - 1, &d, &err), 0);
	accepted = !hv_machine_from_dict(d, "x.vmx", NULL, &m, &err);
	if (accepted) {
		ck_assert_uint_eq(m->memory_mb % 4, 0);
		ck_assert_uint_eq(m->cpus % m->cores_per_socket, 0);
	} else {
		ck_assert_ptr_null(m);
		ck_assert_ptr_nonnull(strstr(err.msg, "x.vmx: "));
	}
	hv_machine_free(m);
	dict_free(d);
	return accepted;
}

START_TEST(random_changes_never_crash_the_model)
{
	unsigned accepted = 0;

	for (unsigned i = 0; i < BATCH; i++)
		accepted += change((unsigned)_i * BATCH + i);
	ck_assert_uint_gt(accepted, 0);
	ck_assert_uint_lt(accepted, BATCH);
}
END_TEST

int main(void)
{
	Suite *s = suite_create("vmx");
	TCase *t = suite_case(s, "syntax"), *m = suite_case(s, "model");

	tcase_add_loop_test(t, line_syntax, 0, (int)ARRAY_LEN(lines));
	tcase_add_test(t, rewriting_changes_only_what_was_set);
	tcase_add_loop_test(t, files_stay_in_their_encoding, 0, (int)ARRAY_LEN(encodings));
	tcase_add_test(t, values_survive_writing);
	tcase_add_test(t, bad_names_are_refused);
	tcase_add_test(t, sizes_are_bounded);
	tcase_add_loop_test(t, random_bytes_round_trip, 0, 10);
	tcase_add_test(t, every_failed_allocation_is_reported);
	tcase_add_test(t, replacing_a_file_keeps_its_mode);
	tcase_add_test(t, what_others_change_meanwhile_is_not_lost);
	tcase_add_test(t, what_others_change_meanwhile_is_not_lost);
	tcase_add_test(m, the_model_of_a_whole_file);
	tcase_add_loop_test(m, mutations_of_a_good_file, 0, (int)ARRAY_LEN(mutations));
	tcase_add_test(m, defaults_and_absent_devices);
	tcase_add_test(m, serial_files_stay_in_the_directory);
	tcase_add_loop_test(m, random_changes_never_crash_the_model, 0, 10);
	return suite_run(s);
}
