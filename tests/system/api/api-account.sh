#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# In Chromium: the default for HA, folders, the audit log, a user's own password, one-time codes and the certificate.
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../cluster/lib.sh"
lab_require chromium oathtool
[ -f tools/console/main.js ] || exit 77
export T=$LAB no_proxy='*'

echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
LAB_OPTIONS=(--users "$LAB/users")
lab_hosts 1
tiny_vm web idle
tiny_vm secret idle
for name in site other; do
	openssl req -x509 -newkey rsa:2048 -nodes -subj "/CN=$name.example.org" -keyout "$T/$name.key" \
		-out "$T/$name.pem" 2>/dev/null
done
refused 1 key host certificate set --certificate "$T/site.pem" --key "$T/other.key"
on 1 env -C "$PWD" node "$SRC/tests/system/api/account.mjs" "$(command -v chromium)"
