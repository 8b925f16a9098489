/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* vmfs-fsck, also called fsck.vmfs: check a volume.  Exit status as fsck(8). */
#include <ctype.h>
#include <errno.h>
#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "common/number.h"
#include "config.h"
#include "common/checked.h"
#include "common/clock.h"
#include "common/log.h"
#include "common/units.h"
#include "fsck/fsck.h"
#include "tools/fsck/fsck_out.h"
#include "tools/lib/version.h"
#include "vmfs/admin/clear_hosts.h"
#include "vmfs/lvm/unused.h"

enum exit_status {
	EXIT_CLEAN = 0,
	EXIT_REPAIRED = 1,
	EXIT_ERRORS_LEFT = 4,
	EXIT_OPERATIONAL = 8,
	EXIT_USAGE = 16,
	EXIT_CANCELLED = 32,
};

enum progress_mode { PROGRESS_NONE, PROGRESS_BAR, PROGRESS_JSON };

struct options {
	bool json, verbose, repair_asked, force_live, release_hosts, accept_lost_journals;
	bool repair, yes, preen, dry_run, esxi;
	const char *undo, *undo_file;
	enum progress_mode progress;
	size_t max_problems;
	char *const *devs;
	const char *offset, *partition;
	struct vmfs_source source;
};

static volatile sig_atomic_t stopped;

static void on_signal(int sig)
{
	(void)sig;
	stopped = 1;
}

static void usage(FILE *f)
{
	fprintf(f, "Usage: vmfs-fsck [OPTION]... DEVICE...\n"
		"Check a VMFS-3, 5 or 6 volume, or repair a VMFS-5 or 6 volume. Only --repair, --undo\n"
		"and --release-hosts write to it. One extent is enough if the others can be found.\n"
		"\n"
		"  --esxi                  also check whether the volume is ready to go back to ESXi\n"
		"\n"
		"Repair:\n"
		"  --repair                show the planned repairs and ask before writing them\n"
		"  -y                      with --repair: do not ask\n"
		"  -p, -a                  with --repair: write only if every repair is safe\n"
		"  -n                      check only (default); with --repair, show the plan\n"
		"  --undo-file FILE        save the old contents here (default: ./vmfs-fsck-TIME-PID.undo)\n"
		"  --undo FILE             revert a repair, unless the volume has changed since\n"
		"  --release-hosts         first release the heartbeats and locks of hosts that are\n"
		"                          permanently off, and repair damaged heartbeat slots\n"
		"  --accept-lost-journals  continue if a Lunette journal cannot be found or replayed\n"
		"\n"
		"Volume:\n"
		"  --offset BYTES          start of the volume on each device (suffixes K, M, G, T)\n"
		"  --partition N           partition that holds the volume\n"
		"  --partial               check even if extents are missing\n"
		"  --force-live            check even if this host has the volume mounted\n"
		"\n"
		"Output:\n"
		"  -C, --progress[=json]   show progress on standard error\n"
		"  --json                  print the result as one JSON object\n"
		"  --max-problems N        list at most N problems (default: 1000)\n"
		"  --explain CODE          describe a problem and its repair (\"all\" for every code)\n"
		"  -v, --verbose           print resource usage and problem counts\n"
		"  -V, --version           print the version\n"
		"  --help                  print this help\n"
		"  -f, -r, -t, -T          accepted for fsck(8)\n"
		"\n"
		"Exit status is the sum of: 1 repaired, 4 problems left, 8 operational error,\n"
		"16 usage error, 32 cancelled.\n");
}

/* ---- progress ---- */

struct bar {
	enum progress_mode mode;
	uint64_t last_ns;
	bool shown;
};

static bool report_progress(void *ctx, const char *what, uint64_t done, uint64_t total,
			    const char *unit)
{
	struct bar *b = ctx;
	uint64_t now;

	(void)unit;
	if (stopped)
		return false;
	if (b->mode == PROGRESS_NONE)
		return true;
	now = clock_boot_ns();
	if (b->shown && now - b->last_ns < 100000000u)
		return true;
	b->last_ns = now;
	b->shown = true;
	if (b->mode == PROGRESS_JSON)
		fprintf(stderr, "{\"what\":\"%s\",\"done\":%llu,\"total\":%llu}\n", what,
			(unsigned long long)done, (unsigned long long)total);
	else
		fprintf(stderr, "\r\033[K%s: %u%%", what,
			total ? (unsigned)(done / (total / 100 + 1)) : 0);
	return true;
}

static void end_progress(const struct bar *b)
{
	if (b->mode == PROGRESS_BAR && b->shown)
		fputs("\r\033[K", stderr);
}

/* ---- options ---- */

static int explain(const char *name)
{
	enum fsck_code code;

	if (!strcmp(name, "all")) {
		fsck_out_explain(NULL);
		return EXIT_CLEAN;
	}
	if (fsck_code_parse(name, &code)) {
		fprintf(stderr, "vmfs-fsck: no problem is called \"%s\"\n", name);
		return EXIT_USAGE;
	}
	fsck_out_explain(&code);
	return EXIT_CLEAN;
}

static int parse_max(const char *arg, size_t *max)
{
	uint64_t v;

	if (!number_parse(arg, 1, 10000000, &v)) {
		fprintf(stderr, "vmfs-fsck: --max-problems %s: expected 1 to 10000000\n", arg);
		return EXIT_USAGE;
	}
	*max = v;
	return -1;
}

static int parse_progress(const char *arg, enum progress_mode *mode)
{
	if (!arg || !strcmp(arg, "bar")) {
		*mode = isatty(STDERR_FILENO) ? PROGRESS_BAR : PROGRESS_NONE;
	} else if (!strcmp(arg, "json")) {
		*mode = PROGRESS_JSON;
	} else {
		fprintf(stderr, "vmfs-fsck: --progress=%s: expected bar or json\n", arg);
		return EXIT_USAGE;
	}
	return -1;
}

static int parse_place(struct options *o)
{
	struct vmfs_place *p = &o->source.place;
	uint64_t partition = 0;

	if (o->offset && (units_parse_size(o->offset, 1, &p->offset) || p->offset % 512)) {
		fprintf(stderr, "vmfs-fsck: --offset %s: not a number of bytes, in sectors of 512\n",
			o->offset);
		return EXIT_USAGE;
	}
	p->at_offset = o->offset;
	if (o->partition && !number_parse(o->partition, 1, 1024, &partition)) {
		fprintf(stderr, "vmfs-fsck: --partition %s: not the number of a partition\n",
			o->partition);
		return EXIT_USAGE;
	}
	p->partition = (unsigned)partition;
	return -1;
}

static const char *option_conflict(const struct options *o)
{
	const int modes = o->yes + o->preen + o->dry_run;

	if (o->accept_lost_journals && !o->release_hosts && !o->repair)
		return "--accept-lost-journals requires --release-hosts or --repair";
	if (o->undo_file && !o->repair)
		return "--undo-file needs --repair; to revert a repair, use --undo";
	if (o->undo && (o->repair || o->release_hosts || o->dry_run || o->esxi))
		return "--undo cannot be combined with --repair, --release-hosts, --esxi or -n";
	if (!o->repair)
		return NULL;
	if (o->release_hosts)
		return "--release-hosts cannot be undone; run it separately, after --repair";
	if (o->force_live || o->source.flags & VMFS_SOURCE_PARTIAL)
		return "--repair needs a complete, unmounted volume; omit --force-live and --partial";
	if (modes > 1)
		return "use only one of -y, -p and -n";
	if (!modes && (o->json || !isatty(STDIN_FILENO)))
		return "--repair cannot ask for confirmation here; add -y, -p or -n";
	return NULL;
}

/* -1: go on; otherwise the exit status. */
static int parse(int argc, char **argv, struct options *o)
{
	enum { JSON = 256, PROGRESS, FORCE_LIVE, MAX_PROBLEMS, EXPLAIN, OFFSET, PARTITION, PARTIAL, HELP,
	       RELEASE_HOSTS, ACCEPT_LOST_JOURNALS, REPAIR, UNDO, UNDO_FILE, ESXI };
	static const struct option longs[] = {
		{ "json", no_argument, NULL, JSON },
		{ "progress", optional_argument, NULL, PROGRESS },
		{ "force-live", no_argument, NULL, FORCE_LIVE },
		{ "max-problems", required_argument, NULL, MAX_PROBLEMS },
		{ "explain", required_argument, NULL, EXPLAIN },
		{ "offset", required_argument, NULL, OFFSET },
		{ "partial", no_argument, NULL, PARTIAL },
		{ "partition", required_argument, NULL, PARTITION },
		{ "release-hosts", no_argument, NULL, RELEASE_HOSTS },
		{ "accept-lost-journals", no_argument, NULL, ACCEPT_LOST_JOURNALS },
		{ "repair", no_argument, NULL, REPAIR },
		{ "esxi", no_argument, NULL, ESXI },
		{ "undo", required_argument, NULL, UNDO },
		{ "undo-file", required_argument, NULL, UNDO_FILE },
		{ "help", no_argument, NULL, HELP },
		{ "version", no_argument, NULL, 'V' },
		{ "verbose", no_argument, NULL, 'v' },
		{ NULL, 0, NULL, 0 },
	};
	int c, r = -1;

	while (r < 0 && (c = getopt_long(argc, argv, "napyrfC::tTVv", longs, NULL)) != -1) {
		switch (c) {
		case REPAIR:
			o->repair = true;
			break;
		case ESXI:
			o->esxi = true;
			break;
		case UNDO:
			o->undo = optarg;
			break;
		case UNDO_FILE:
			o->undo_file = optarg;
			break;
		case 'n':
			o->dry_run = true;
			break;
		case 'f':
		case 't':
		case 'T':
			break;
		case 'a':
		case 'p':
		case 'y':
		case 'r':
			o->repair_asked = true;
			o->yes |= c == 'y';
			o->preen |= c == 'a' || c == 'p';
			break;
		case 'C':
			r = parse_progress(NULL, &o->progress);
			break;
		case PROGRESS:
			r = parse_progress(optarg, &o->progress);
			break;
		case JSON:
			o->json = true;
			break;
		case FORCE_LIVE:
			o->force_live = true;
			break;
		case MAX_PROBLEMS:
			r = parse_max(optarg, &o->max_problems);
			break;
		case EXPLAIN:
			return explain(optarg);
		case OFFSET:
			o->offset = optarg;
			break;
		case PARTIAL:
			o->source.flags |= VMFS_SOURCE_PARTIAL;
			break;
		case PARTITION:
			o->partition = optarg;
			break;
		case RELEASE_HOSTS:
			o->release_hosts = true;
			break;
		case ACCEPT_LOST_JOURNALS:
			o->accept_lost_journals = true;
			break;
		case 'v':
			o->verbose = true;
			break;
		case 'V':
			printf("vmfs-fsck (%s) %s\n", PACKAGE_NAME, lunette_version);
			return EXIT_CLEAN;
		case HELP:
			usage(stdout);
			return EXIT_CLEAN;
		default:
			usage(stderr);
			return EXIT_USAGE;
		}
	}
	if (r < 0 && optind == argc) {
		usage(stderr);
		return EXIT_USAGE;
	}
	if (r < 0 && option_conflict(o)) {
		fprintf(stderr, "vmfs-fsck: %s\n", option_conflict(o));
		return EXIT_USAGE;
	}
	if (r < 0)
		r = parse_place(o);
	o->devs = argv + optind;
	o->source.paths = (const char *const *)o->devs;
	o->source.npaths = argc - optind;
	o->source.root = getenv("LUNETTE_SYSROOT");
	return r;
}

/* ---- the check ---- */

static void warn(void *ctx, enum log_level level, const char *module, const char *line)
{
	(void)ctx;
	if (strcmp(module, "volume") == 0)
		fprintf(stderr, "vmfs-fsck: %s: %s\n", log_level_to_str(level), line);
}

static int check(const struct options *o, struct fsck_report *rep, struct err *err)
{
	struct bar bar = { .mode = o->progress };
	struct progress progress = { .report = report_progress, .ctx = &bar };
	struct fsck_params params = {
		.force_live = o->force_live, .max_problems = o->max_problems, .progress = &progress,
		.root = o->source.root,
	};
	int r = fsck_check_source(&o->source, &params, rep, err);

	end_progress(&bar);
	return r;
}

/* ---- hosts that are gone ---- */

static int release_hosts(const struct options *o, struct err *err)
{
	struct bar bar = { .mode = o->progress };
	struct progress progress = { .report = report_progress, .ctx = &bar };
	const struct vmfs_clear_params p = {
		.progress = &progress, .accept_lost_journals = o->accept_lost_journals,
	};
	struct vmfs_source source = o->source;
	struct vmfs_cleared done;
	struct vmfs_volume *vol;
	int r;

	source.flags |= VMFS_SOURCE_WRITE;
	r = vmfs_source_open(&source, &vol, err);
	if (r)
		return r;
	r = vmfs_volume_check_writable(vol, err);
	if (!r)
		r = vmfs_clear_hosts(vol, &p, &done, err);
	vmfs_volume_close(vol);
	end_progress(&bar);
	if (!r)
		fprintf(stderr, "vmfs-fsck: %s: %u host%s released, %u lock%s freed\n", o->devs[0], done.hosts,
			done.hosts == 1 ? "" : "s", done.locks, done.locks == 1 ? "" : "s");
	return r;
}

/* ---- a volume that was just unmounted ---- */

/* umount(8) returns before the volume's process has written its last things. */
#define ENDING_WAIT_MS 10000
#define ENDING_STEP_MS 100

static int check_when_ended(const struct options *o, struct fsck_report *rep, struct err *err)
{
	const struct timespec step = { .tv_nsec = ENDING_STEP_MS * 1000000L };
	int r = check(o, rep, err);

	for (int waited = 0; r && err->cause == ERR_BUSY && waited < ENDING_WAIT_MS &&
	     !vmfs_is_mounted(o->devs[0], o->source.root); waited += ENDING_STEP_MS) {
		fsck_report_fini(rep);
		nanosleep(&step, NULL);
		err_clear(err);
		r = check(o, rep, err);
	}
	return r;
}

static int exit_status(const struct options *o, int r, const struct fsck_report *rep)
{
	int status = fsck_report_clean(rep) ? EXIT_CLEAN : EXIT_ERRORS_LEFT;

	if (r == -EINTR)
		return EXIT_CANCELLED;
	if (r)
		return EXIT_OPERATIONAL;
	if (rep->suspects.n && !o->source.place.at_offset && !o->source.place.partition)
		status = EXIT_ERRORS_LEFT;
	return status | (rep->unreadable ? EXIT_OPERATIONAL : 0);
}

/* ---- the way back to ESXi ---- */

/* Returns @esxi, or NULL if there is no verdict.  Adds to *@status. */
static const struct fsck_esxi_report *judge_for_esxi(const struct options *o, const struct fsck_report *rep,
						     struct fsck_esxi_report *esxi, int *status)
{
	struct err err = { 0 };

	if (!o->esxi || (*status & (EXIT_OPERATIONAL | EXIT_CANCELLED)))
		return NULL;
	if (fsck_esxi_judge(&o->source, rep, esxi, &err)) {
		fprintf(stderr, "vmfs-fsck: cannot judge the volume for ESXi: %s\n", err.msg);
		*status |= EXIT_ERRORS_LEFT;
		return NULL;
	}
	if (!fsck_esxi_is_ready(esxi))
		*status |= EXIT_ERRORS_LEFT;
	return esxi;
}

static bool ask(const char *question)
{
	char answer[16];

	fputs(question, stderr);
	return fgets(answer, sizeof(answer), stdin) && tolower((unsigned char)answer[0]) == 'y';
}

/* A damaged volume is left to the repair, which replays journals with more care.  *@released: something was written. */
static int release_for_esxi(const struct options *o, bool *released, struct err *err)
{
	struct fsck_esxi_report esxi;
	struct fsck_report rep = { 0 };
	bool is_due = !check(o, &rep, NULL) && !fsck_esxi_judge(&o->source, &rep, &esxi, NULL) &&
		      fsck_esxi_needs_release(&esxi);
	int r;

	is_due = is_due && rep.complete && (!rep.by_severity[FSCK_ERROR] || rep.by_code[FSCK_JOURNAL_CONTENT]);
	fsck_report_fini(&rep);
	if (!is_due || o->dry_run)
		return 0;
	if (!o->yes && !o->preen && !ask("Recover the dead Lunette hosts, and remove their reservations? [y/N] "))
		return 0;
	r = fsck_esxi_release(&o->source, err);
	*released = !r;
	return r;
}

/* ---- repair and undo ---- */

struct dialog {
	const struct options *o;
	struct bar bar;
};

static bool confirm(void *user, const struct fsck_result *plan)
{
	const struct dialog *d = user;

	end_progress(&d->bar);
	if (!d->o->json)
		fsck_out_plan(plan);
	fflush(stdout);
	if (d->o->preen && !plan->safe)
		fprintf(stderr, "vmfs-fsck: these repairs need confirmation; run --repair without -p\n");
	if (d->o->yes || d->o->preen || d->o->dry_run)
		return d->o->yes || (d->o->preen && plan->safe);
	return ask("Write these repairs? [y/N] ");
}

static int open_devices(const struct options *o, struct fsck_devices *devs, struct err *err)
{
	struct vmfs_source source = o->source;

	if (!o->dry_run)
		source.flags |= VMFS_SOURCE_WRITE;
	return fsck_devices_open(&source, devs, err);
}

/* Some messages begin with the device already. */
static void print_error(const char *device, const struct err *err)
{
	const size_t len = strlen(device);
	const bool named = strncmp(err->msg, device, len) == 0 && strncmp(err->msg + len, ": ", 2) == 0;

	fprintf(stderr, "vmfs-fsck: %s: %s\n", device, err->msg + (named ? len + 2 : 0));
}

static int report_repair(const struct options *o, const struct fsck_result *res, bool released, int r,
			 const struct err *err)
{
	const struct fsck_report *now = res->written ? &res->after : &res->before;
	int status = exit_status(o, r, now) | (released ? EXIT_REPAIRED : 0);
	const struct fsck_esxi_report *verdict;
	struct fsck_esxi_report esxi;

	if (res->written)
		status |= EXIT_REPAIRED | (res->overwritten ? EXIT_ERRORS_LEFT : 0);
	else if (stopped)
		status = EXIT_CANCELLED;
	else if (res->num_actions || !fsck_report_clean(now))
		status |= EXIT_ERRORS_LEFT;
	verdict = judge_for_esxi(o, now, &esxi, &status);
	if (o->json && fsck_out_json(now, res, verdict, o->devs[0], r ? err->msg : NULL, status))
		status |= EXIT_OPERATIONAL;
	if (!o->json && res->undo_file)
		printf("%s: %s; undo file: %s\n", o->devs[0],
		       res->written ? "REPAIRED" : "repair not finished", res->undo_file);
	if (!o->json && !r && res->written && res->overwritten && fsck_report_clean(now))
		printf("%s: the metadata is consistent, but file data may have been overwritten; "
		       "check the files listed above\n", o->devs[0]);
	else if (!o->json && !r && (res->written || !res->planned))
		fsck_out_text(now, o->devs[0], o->verbose);
	else if (!o->json && !res->undo_file && !released)
		printf("%s: nothing was written\n", o->devs[0]);
	if (!o->json && verdict)
		fsck_out_esxi(verdict, o->devs[0]);
	if (fflush(stdout))
		status |= EXIT_OPERATIONAL;
	if (r)
		print_error(o->devs[0], err);
	return status;
}

static int repair(const struct options *o)
{
	char name[64];
	struct dialog d = { .o = o, .bar.mode = o->progress };
	const struct progress progress = { .report = report_progress, .ctx = &d.bar };
	const struct fsck_repair_params params = {
		.check = { .max_problems = o->max_problems, .progress = &progress },
		.undo_file = o->undo_file ? o->undo_file : name,
		.accept_lost_journals = o->accept_lost_journals, .confirm = confirm, .user = &d,
	};
	const time_t now = time(NULL);
	struct fsck_result res = { 0 };
	struct fsck_devices devs = { 0 };
	struct err err = { 0 };
	bool released = false;
	size_t n = strftime(name, sizeof(name), "vmfs-fsck-%Y%m%d-%H%M%S", localtime(&now));
	int r = o->esxi ? release_for_esxi(o, &released, &err) : 0;

	snprintf(name + n, sizeof(name) - n, "-%d.undo", (int)getpid());
	if (!r)
		r = open_devices(o, &devs, &err);
	if (!r)
		r = fsck_repair(&devs, &params, &res, &err);
	fsck_devices_close(&devs);
	end_progress(&d.bar);
	if (!r && res.written) {        /* report what the next check will find */
		fsck_report_fini(&res.after);
		r = check(o, &res.after, &err);
	}
	r = report_repair(o, &res, released, r, &err);
	fsck_result_fini(&res);
	return r;
}

static int undo(const struct options *o)
{
	struct fsck_devices devs;
	struct err err = { 0 };
	int r = open_devices(o, &devs, &err);

	if (!r)
		r = fsck_undo(&devs, o->undo, &err);
	fsck_devices_close(&devs);
	if (r)
		print_error(o->devs[0], &err);
	if (o->json)
		printf("{\"schema\": 1, \"undone\": %s}\n", r ? "false" : "true");
	else if (!r)
		printf("%s: the repair was undone\n", o->devs[0]);
	return r ? EXIT_OPERATIONAL : EXIT_CLEAN;
}

int main(int argc, char **argv)
{
	struct options o = { 0 };
	struct sigaction sa = { .sa_handler = on_signal };
	const struct fsck_esxi_report *verdict;
	struct fsck_esxi_report esxi;
	struct fsck_report rep = { 0 };
	struct err err = { 0 };
	int r, status;

	bio_hide_secrets(argc, argv);
	r = parse(argc, argv, &o);
	if (r >= 0)
		return r;
	log_init(warn, NULL, LOG_LVL_WARN);
	sigaction(SIGINT, &sa, NULL);
	sigaction(SIGTERM, &sa, NULL);
	if (o.repair || o.undo)
		return o.repair ? repair(&o) : undo(&o);
	if (o.repair_asked)
		fprintf(stderr, "vmfs-fsck: this option alone does not repair; add --repair. Checking only\n");
	r = o.release_hosts ? release_hosts(&o, &err) : 0;
	if (!r)
		r = check_when_ended(&o, &rep, &err);
	status = exit_status(&o, r, &rep);
	verdict = judge_for_esxi(&o, &rep, &esxi, &status);
	if (o.json && fsck_out_json(&rep, NULL, verdict, o.devs[0], r ? err.msg : NULL, status))
		status |= EXIT_OPERATIONAL;
	if (!o.json && !r)
		fsck_out_text(&rep, o.devs[0], o.verbose);
	if (!o.json && verdict)
		fsck_out_esxi(verdict, o.devs[0]);
	if (r)
		print_error(o.devs[0], &err);
	if (!o.json && !rep.displaced && (r ? r == -EUCLEAN : !fsck_report_clean(&rep)) && !fflush(stdout))
		fprintf(stderr, "vmfs-fsck: to see what can be repaired, run: vmfs-fsck --repair -n %s\n",
			bio_is_url(o.devs[0]) ? "URL" : o.devs[0]);
	fsck_report_fini(&rep);
	if (fflush(stdout))
		status |= EXIT_OPERATIONAL;
	return status;
}
