# SPDX-License-Identifier: LGPL-2.1-or-later
# shellcheck shell=bash
# Sourced by the tests of off-site copies.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../api/lib.sh"
command -v restic >/dev/null || skip "no restic"
command -v rclone >/dev/null || skip "no rclone"
echo 'the repository password' >"$T/password"

# expect JQ-FILTER HV-ARGUMENT...
expect()
{
	hv "${@:2}" --json >"$T/result" || fail "hv ${*:2}: $(cat "$T/result")"
	jq -e "$1" "$T/result" >/dev/null || fail "hv ${*:2}: expected $1 in: $(cat "$T/result")"
}

listens()
{
	[ -n "$(ss -Hltn "sport = $1")" ]
}

# serve_rest PORT [OPTION...]: serves $T/remote, and sets SERVER.
serve_rest()
{
	mkdir -p "$T/remote"
	rclone --config /dev/null serve restic --addr "127.0.0.1:$1" --cache-objects=false "${@:2}" "$T/remote" \
		2>>"$T/server.log" &
	# shellcheck disable=SC2034
	SERVER=$!
	await listens "$1"
}

# add_quick_repository NAME [OPTION...]: $T/remote/site, served on port 8000.
add_quick_repository()
{
	"$SRC/tests/lib/quick-repository" "$T/remote/site" >"$T/password"
	hv backup offsite add "$1" rest:http://127.0.0.1:8000/site --password-file "$T/password" "${@:2}"
}

# start_site MIB [JOB-OPTION...]: the VM db with that much data, which $T/db.img mirrors, and the job nightly.
start_site()
{
	start_api 2G
	noise "$1"M >"$T/db.img"
	truncate -s +32M "$T/db.img"
	hv create db --dir ds -i "$T/db.img" -m 16 --register >/dev/null
	hv backup job add nightly "$T/nas" --vms db --schedule manual "${@:2}"
	hv backup run nightly >/dev/null
}

# night BLOCK...: changes these blocks of 64 KiB, and runs the job.
night()
{
	local block

	for block; do
		dd if=<(noise) iflag=fullblock of="$T/db.img" bs=64K seek="$block" count=1 conv=notrunc status=none
	done
	tests/interop/snapwrite "$T/db.img" "$(field db '.drives[0].path')"
	hv backup run nightly >/dev/null
}

# holds TARGET NUMBER IMAGE: that backup of db is intact, and has these contents.
holds()
{
	vmfs backup verify "$1"/nightly/db-* >/dev/null
	qemu-img compare -q -F raw "$1"/nightly/db-*/B000"$2"-*[0-9].vmdk "$3" || fail "backup $2 in $1 differs from $3"
}
