#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Off-site copies to a REST server with TLS and a login, to OpenSSH, and to rclone's S3 server.
# shellcheck source=tests/system/admin/offsite-lib.sh
. "$(dirname "$0")/offsite-lib.sh"
command -v sshd >/dev/null || skip "no sshd"
SECRET='p@ss/w:rd #1%'

add()
{
	hv backup offsite add "$@" --password-file "$T/password"
}

# cannot PATTERN COMMAND...
cannot()
{
	! "${@:2}" 2>"$T/err" || fail "${*:2} has succeeded"
	grep -E "$1" "$T/err" || fail "${*:2}: expected \"$1\" in: $(cat "$T/err")"
	! grep -E 'p@ss|p%40ss|%70%40' "$T/err" || fail "the error has the secret"
}

round_trip()
{
	add "$@"
	hv backup offsite send "$1" nightly
	hv backup offsite fetch "$1" "$T/from-$1"
	holds "$T/from-$1" 2 "$T/db.img"
}

start_site 4
night 1
printf '\xef\xbb\xbf%s\r\n' "$SECRET" >"$T/secret"

echo "== REST"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=server \
	-addext subjectAltName=IP:127.0.0.1 -keyout "$T/tls.key" -out "$T/tls.crt" 2>/dev/null
rest=(rest rest:https://127.0.0.1:8000/site --user me --secret "$T/secret")
cannot 'connection refused' add "${rest[@]}"
serve_rest 8000 --append-only --cert "$T/tls.crt" --key "$T/tls.key" --user me --pass "$SECRET"
cannot 'unknown authority' add "${rest[@]}"
round_trip "${rest[@]}" --ca "$T/tls.crt"
cannot 401 hv backup offsite set rest --user another
hv backup offsite set rest --keep 1
cannot append-only hv backup offsite send rest nightly
expect '[.copies[] | select(.vm)] | length == 2' backup offsite copies rest

echo "== SFTP"
ssh-keygen -q -t ed25519 -N '' -f "$T/host"
ssh-keygen -q -t ed25519 -N '' -f "$T/client"
mkdir -p /run/sshd
printf '%s\n' 'ListenAddress 127.0.0.1:2222' "HostKey $T/host" "AuthorizedKeysFile $T/client.pub" 'StrictModes no' \
	'PidFile none' 'PasswordAuthentication no' 'Subsystem sftp internal-sftp' >"$T/sshd.conf"
"$(command -v sshd)" -D -f "$T/sshd.conf" -E "$T/sshd.log" &
await listens 2222
sftp=(sftp "sftp://127.0.0.1:2222$T/remote-sftp" --user root --secret "$T/client")
cannot 'public host key' add "${sftp[@]}"
cannot 'Host key verification failed' add "${sftp[@]}" --host-key "$T/client.pub"
round_trip "${sftp[@]}" --host-key "$T/host.pub" --keep 1
ssh-keyscan -p 2222 127.0.0.1 2>/dev/null | hv backup offsite set sftp --host-key -

echo "== S3"
rclone=$(PATH=$PWD/rclone/bin:$PATH command -v rclone)
[[ $("$rclone" serve s3 --help 2>&1) = *--auth-key* ]] || skip "S3 needs rclone 1.65; REST and SFTP have passed"
mkdir "$T/remote-s3"
HOME=$T "$rclone" --config /dev/null serve s3 --addr 127.0.0.1:9000 --auth-key "access,$SECRET" "$T/remote-s3" \
	2>"$T/s3.log" &
await listens 9000
round_trip s3 s3:http://127.0.0.1:9000/bucket/site --user access --secret "$T/secret" --keep 1
cannot 'S3 needs the access key' hv backup offsite set s3 --secret /dev/null
cannot '[Aa]ccess [Kk]ey' hv backup offsite set s3 --user another
