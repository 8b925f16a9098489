# SPDX-License-Identifier: LGPL-2.1-or-later
# One non-recursive makefile; each directory adds its part in module.am.
ACLOCAL_AMFLAGS = -I m4
AM_CPPFLAGS = -I$(top_srcdir) -D_GNU_SOURCE
AM_CFLAGS = -std=gnu23 -pthread $(WARN_CFLAGS)
LIB_CFLAGS = $(AM_CFLAGS) $(LUNETTE_CONV_CFLAGS) $(PIC_CFLAGS)
AM_LDFLAGS = -pthread

noinst_LIBRARIES =
bin_PROGRAMS =
sbin_PROGRAMS =
check_PROGRAMS =
check_LIBRARIES =
dist_check_SCRIPTS = scripts/check-deps scripts/check-headers
dist_man_MANS =
# Each test names its tier; scripts/list-tests selects by that.
TESTS = scripts/check-deps scripts/check-headers
LOG_COMPILER = tests/lib/run-test
AM_LOG_FLAGS = $(top_srcdir)/tests/lib/end-hung
AM_TESTS_ENVIRONMENT = CC='$(CC)'; HEADER_CFLAGS='$(FUSE_CFLAGS) $(JANSSON_CFLAGS) $(URING_CFLAGS) $(XML_CFLAGS)'; \
	PATH="$(PYTHON_PATH)$$PATH"; export CC HEADER_CFLAGS PATH;
EXTRA_DIST = autogen.sh LICENSE README.md doc/HACKING.md quickstart ci/build.sh .ci/run \
	.clang-format .clang-tidy biome.jsonc scripts/lint scripts/bootstrap-debian scripts/build-debian-guest \
	scripts/build-guest-image scripts/deps.sh scripts/guest-init scripts/guest-kernel.sh scripts/main-job.sh \
	scripts/install-toolchain scripts/list-tests
EXTRA_DIST += NEWS doc/api-results.md doc/format/esxi-journal.md doc/host-procedures.md doc/windows.md
EXTRA_DIST += doc/limits.md doc/nfs.md doc/tutorial.md
CLEANFILES = test-times
# Second names of programs, NAME:PROGRAM (both without tools/); they go to sbin, where the system
# looks for them.
PROGRAM_LINKS =

include common/module.am
include blockio/module.am
include lockmgr/module.am
include vmfs/module.am
include nfs/module.am
include fsck/module.am
include snapshot/module.am
include virtio/module.am
include mount/module.am
include qualify/module.am
include san/module.am
include tools/module.am
include tools/version.am
include tools/install.am
include tests/module.am
include tests/array/module.am
include tests/nfs/module.am
include bench/module.am

if HYPERVISOR
include vmtools/module.am
include hv-core/module.am
include service/module.am
include vmops/module.am
include hostd/module.am
include cluster/module.am
include backup/module.am
include backup/offsite/module.am
include monitor/module.am
include import/module.am
include api/module.am
include web/module.am
include update/module.am
include appliance/module.am
include tools/hypervisor.am
include tests/fuzz/module.am
include tests/sim/module.am
include tests/system/admin/module.am
include tests/system/import/module.am
include tests/system/api/module.am
include tests/torture/module.am
endif

all-local:
	@$(MKDIR_P) tools
	@for l in $(PROGRAM_LINKS); do ln -sf "$${l#*:}" "tools/$${l%%:*}" || exit 1; done

install-exec-hook:
	@$(MKDIR_P) "$(DESTDIR)$(sbindir)"
	@for l in $(PROGRAM_LINKS); do \
		t=$${l#*:}; \
		case " $(sbin_PROGRAMS) " in *" tools/$$t "*) ;; *) t="$(bindir)/$$t" ;; esac; \
		ln -sf "$$t" "$(DESTDIR)$(sbindir)/$${l%%:*}" || exit 1; \
	done

uninstall-hook:
	@for l in $(PROGRAM_LINKS); do rm -f "$(DESTDIR)$(sbindir)/$${l%%:*}"; done

clean-local:
	rm -rf guest seeded testdata tmp tools/console web/work
	@for l in $(PROGRAM_LINKS); do rm -f "tools/$${l%%:*}"; done
