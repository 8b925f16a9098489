#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The builds that aren't the default one: clang, sanitizers, distcheck; and shellcheck.
# Usage: ci/build.sh [clang | asan-build | asan | distcheck | shell | lint]...
# Without arguments, all but clang and distcheck run: asan-build covers most of both.  asan needs asan-build first.
# shell and lint check what has changed since the last release, or with LUNETTE_LINT_ALL=1 everything.
# asan and lint need "./quickstart build" first.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
SRC=$PWD
OUT=${LUNETTE_CI_DIR:-$SRC/build/ci}
JOBS=$(nproc)
export LUNETTE_DATA=${LUNETTE_DATA:-$SRC/../shared/data}
LINTED=17d5c2a3 # the last release, all of which has passed the linters
passed=0 failed=0 skipped=0

# The tests of lunette-hostd that run under the sanitizers, whatever their tier.  The longest start first.
DAEMON_TESTS=(tests/system/cluster/cluster-ops.sh tests/system/hv/hv-failures.sh
	tests/system/api/api-{security,logins}.sh tests/system/admin/{alarms,backup-jobs,storage}.sh
	tests/system/hv/hv-{guards,hostd,inventory}.sh tests/system/update/update-host.sh)
[ -z "${LUNETTE_SLOW:-}" ] || DAEMON_TESTS+=(tests/system/import/import.sh tests/system/api/api-clients.sh)

# The ESXi samples are not part of the project and cannot be installed, so their tests run only where they exist.
unit_tests()
{
	local f

	for f in "$SRC"/tests/unit/*/check_*.c; do
		if [ ! -d "$LUNETTE_DATA" ] && grep -q testdata_need "$f"; then
			echo "${f#"$SRC"/} does not run: it needs the ESXi samples; set LUNETTE_DATA" >&2
			continue
		fi
		[[ $f != */check_vmfs_grow.c || ${LUNETTE_SLOW:-} ]] || continue # a minute with the sanitizers
		f=${f#"$SRC"/}
		printf '%s ' "${f%.c}"
	done
}

configured()
{
	[ -x "$SRC/configure" ] || "$SRC/autogen.sh"
	mkdir -p "$OUT/$1" && cd "$OUT/$1" && shift && "$SRC/configure" -q --without-web "$@"
}

step_clang()
{
	configured clang CC=clang-22 CFLAGS=-O1 --enable-werror &&
		make -s -j"$JOBS" all && make -s -j"$JOBS" check TESTS="$(unit_tests)"
}

# Some tests write to disks with nbdkit, which hangs with a sanitized plugin.  They get that of the default build.
wrap_nbdkit()
{
	mkdir -p wrappers
	cat >wrappers/nbdkit <<-END
		#!/bin/bash
		exec $(command -v nbdkit) "\${@/#tools/$SRC/build/obj/tools}"
	END
	chmod +x wrappers/nbdkit
	PATH=$PWD/wrappers:$PATH
}

# One build shows that the tarball is complete, that clang accepts it, and that it can be installed and removed.
step_asan_build()
{
	local tarball=$OUT/tarball root=$OUT/root

	configured dist --disable-dependency-tracking || return
	make -s distdir distdir="$tarball" || return
	mkdir -p "$OUT/asan" && cd "$OUT/asan" || return
	# clang's check of pointers objects to NULL + 0, the end of an empty array.
	"$tarball/configure" -q --without-web --enable-werror --enable-sanitizers=address,undefined \
		CC=clang-22 CFLAGS='-O0 -gline-tables-only -fno-sanitize=pointer-overflow' || return
	make -s -j"$JOBS" check TESTS= || return
	make -s install DESTDIR="$root" || return
	make -s uninstall DESTDIR="$root" || return
	! find "$root" ! -type d -printf 'still installed: %p\n' | grep . || return
	"$tarball/scripts/build-guest-image" guest
}

# Reports go to files, because a test may not notice that a daemon has failed and was restarted.
# While other tests keep the CPUs busy, these run two at a time.
step_asan()
{
	local reports=$OUT/asan-reports rc=0

	cd "$OUT/asan" || return
	wrap_nbdkit
	rm -rf "$reports"
	mkdir "$reports"
	ASAN_OPTIONS=log_path=$reports/asan UBSAN_OPTIONS=log_path=$reports/ubsan:print_stacktrace=1 \
		LUNETTE_ANY_TIER=1 LUNETTE_TEST_SLOTS=2 make -s -j4 check VERBOSE=1 \
		TESTS="${DAEMON_TESTS[*]} $(unit_tests)" || rc=1
	if grep -rh -m 40 . "$reports"; then
		rc=1
	fi
	if grep -A 8 '^SKIP: tests/' test-suite.log; then
		echo "every test must run under the sanitizers; provide what the skipped ones need"
		rc=1
	fi
	return $rc
}

# Builds every program and test from the tarball with clang, and runs one test to see that it can.
step_distcheck()
{
	configured dist --disable-dependency-tracking &&
		XZ_OPT=-0 make -s -j"$JOBS" distcheck TESTS=tests/unit/common/check_common \
			DISTCHECK_CONFIGURE_FLAGS='CC=clang-22 CFLAGS=-O0 --enable-werror --disable-dependency-tracking'
}

# A change of the linters' rules concerns every file.
files_to_lint()
{
	if [ -z "${LUNETTE_LINT_ALL:-}" ] && git diff --quiet $LINTED -- scripts/lint .clang-tidy biome.jsonc; then
		git diff --name-only --diff-filter=d $LINTED
		git ls-files --others --exclude-standard
	else
		git ls-files --cached --others --exclude-standard
	fi
}

step_lint()
{
	local files

	mapfile -t files < <(files_to_lint)
	[ ${#files[@]} = 0 ] || scripts/lint "${files[@]}"
}

step_shell()
{
	if git grep -nE '(^|[^|])\| *grep -[a-zA-Z]*q' -- 'tests/*.sh'; then
		echo "grep -q can end the writer with SIGPIPE, which fails under pipefail; use grep >/dev/null"
		return 1
	fi
	git grep -lIE '^#!/bin/(ba)?sh|^# shellcheck shell=' | sort -u - <(git ls-files '*.sh' '*.bash') |
		grep -vx tests/system/fsck-lib.sh | # of the first release
		grep -xFf <(files_to_lint) | xargs -r -P "$JOBS" -n 20 shellcheck -x -S info -f gcc >"$OUT/shellcheck" 2>&1
	# Of the notes, only SC2251 counts: set -e ignores "! command", so such a check cannot fail.
	! grep -vP ': note: (?!.*SC2251)' "$OUT/shellcheck"
}

run()
{
	local name=$1 log=$OUT/$1.log t0=$SECONDS

	if ("step_${name//-/_}") >"$log" 2>&1; then
		echo "PASS: $name ($((SECONDS - t0)) s)"
	else
		tail -n 60 "$log"
		echo "FAIL: $name ($((SECONDS - t0)) s), log in $log"
		return 1
	fi
}

count()
{
	if "$@"; then
		passed=$((passed + 1))
	else
		failed=$((failed + 1))
	fi
}

mkdir -p "$OUT"
[ $# -gt 0 ] || set -- shell lint asan-build asan
linters=()
for s in "$@"; do
	case $s in
	shell | lint) # they use the CPU time that the other steps leave
		(renice -n 19 -p $BASHPID >/dev/null; run "$s") &
		linters+=($!)
		;;
	clang | asan-build | asan | distcheck) count run "$s" ;;
	*) echo "ci/build.sh: no such step: $s" >&2; exit 2 ;;
	esac
done
for pid in "${linters[@]}"; do
	count wait "$pid"
done
echo "$passed passed, $failed failed, $skipped skipped"
[ "$failed" = 0 ]
