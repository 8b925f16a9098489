#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Builds the Debian packages, or takes them from the directory $LUNETTE_DEBS, and tests them in a clean chroot.
# shellcheck source=tests/system/fuse-lib.sh
. "$(dirname "$0")/../fuse-lib.sh"
need_fuse
for program in mmdebstrap dh lintian; do
	command -v "$program" >/dev/null || skip "no $program"
done

"$SRC/scripts/build-guest-image" "$PWD/guest"
mkdir -p "$T/job/guest"
if [ -n "${LUNETTE_DEBS:-}" ]; then
	cp "$LUNETTE_DEBS"/lunette-*.deb "$T/job"
else
	env -u MAKEFLAGS -u MAKELEVEL "$SRC/scripts/build-deb" "$T/job"
fi
cp guest/guest.img "$T/job/guest"
cp "$SRC/scripts/main-job.sh" "$SRC/tests/system/install/in-chroot.sh" "$T/job"

JOB=$T/job "$SRC/scripts/bootstrap-debian" /dev/null --variant=apt --include=e2fsprogs,systemd \
	--dpkgopt=force-unsafe-io \
	--customize-hook='cp -a "$JOB" "$1/job" && cp -a /dev/fuse "$1/dev/" &&
		env -i PATH=/usr/sbin:/usr/bin chroot "$1" /job/in-chroot.sh'
