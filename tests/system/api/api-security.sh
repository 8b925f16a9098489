#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The HTTPS port: roles, paths, limits, transfers, PAM and the unprivileged process.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/lib.sh"

refused 1 'expected ADDRESS:PORT' lunette-hostd -f --listen 443
refused 1 'expected NAME:admin:HASH' lunette-hostd -f --users "$0"
refused 1 'not a matching PEM' lunette-hostd -f --certificate "$0"
start_api
hv start web

echo "the server is unprivileged, and is restarted"
server=$(pgrep -P "$HOSTD" -x lunette-api)
shows '^Uid:(.[1-9][0-9]*){4}$' cat "/proc/$server/status"
shows '^CapPrm:.0+$' cat "/proc/$server/status"
kill -KILL "$server"
await gone "$server"
# Access searches the audit log for the word "secret", which an error message in Accounts contains.
python3 "$HERE/security.py" -v Access Files Accounts Limits
server=$(pgrep -P "$HOSTD" -x lunette-api)
shows '^1$' grep -c api.failed "$T/hostd.log"
kill "$HOSTD"
wait "$HOSTD"
await gone "$server"

echo "PAM, with accounts that only this daemon sees"
mkdir "$T/etc"
uid=0
for user in root alice bob carol nobody; do
	echo "$user:x:$uid:$uid::/:/bin/false" >>"$T/etc/passwd"
	echo "$user:$(openssl passwd -6 secret):19000:0:99999:7:::" >>"$T/etc/shadow"
	uid=$((uid + 10000))
done
printf 'lunette-admin:x:901:alice\nlunette-readonly:x:902:bob\n' >"$T/etc/group"
mkdir "$T/etc/pam.d"
printf '%s\n' "auth optional pam_exec.so quiet $T/network-module" 'auth required pam_unix.so' \
	'account required pam_unix.so' >"$T/etc/pam.d/lunette"
cat >"$T/network-module" <<END
#!/bin/sh
[ "\$PAM_USER" != remote ] || { : >"$T/pam-waits"; exec flock "$T/pam-server" true; }
END
chmod +x "$T/network-module"
# shellcheck disable=SC2016
unshare --mount sh -ec 'for f in passwd shadow group pam.d; do mount --bind "$T/etc/$f" /etc/$f; done
	exec lunette-hostd -f --session-timeout 1' 2>>"$T/hostd.log" &
HOSTD=$!
await hv host status >/dev/null 2>&1
python3 "$HERE/security.py" -v Pam
