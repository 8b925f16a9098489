#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# Notifications through SMTP, in the formats of chat services, and to Alertmanager; reports and pings.
# shellcheck source=tests/system/api/lib.sh
. "$(dirname "$0")/../api/lib.sh"
/usr/bin/python3 -c 'import aiosmtpd' || skip "no python3-aiosmtpd"
HOOK=http://127.0.0.1:8000
ALERTS=http://127.0.0.1:9093/api/v2/alerts
VM='<!here> & ü'

# received NAME JQ-FILTER: of the array of its messages.
received()
{
	jq -es "$2" "$T/$1.received" >/dev/null 2>&1
}

# undeliverable PATTERN ADDRESS OPTION...
undeliverable()
{
	hv alarm target add wrong "${@:2}"
	refused 1 "$1" hv alarm target test wrong
	hv alarm target remove wrong
}

start_alertmanager()
{
	echo '{global: {resolve_timeout: 1h}, route: {receiver: none}, receivers: [{name: none}]}' \
		>"$T/alertmanager.yml"
	prometheus-alertmanager --config.file "$T/alertmanager.yml" --storage.path "$T/alertmanager" --log.level warn \
		--web.listen-address 127.0.0.1:9093 --cluster.listen-address '' &
	ALERTMANAGER=$!
	await curl -sfo /dev/null $ALERTS
}

# space_alerts N
space_alerts()
{
	[ "$(curl -sf $ALERTS | jq '[.[].labels | select(.alertname == "datastore-space")] | length')" = "$1" ]
}

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=server \
	-addext subjectAltName=IP:127.0.0.1 -keyout "$T/tls.key" -out "$T/tls.crt" 2>/dev/null
/usr/bin/python3 "$SRC/tests/system/admin/notification_servers.py" "$T" 2>"$T/servers.log" &
start_api 2G
await curl -so /dev/null $HOOK
echo 'mail secret' >"$T/password"
login=(--user me@example.org --password-file "$T/password")

echo "== settings that cannot work"
refused 1 'need TLS' hv alarm target add x x@example.org --smtp smtp://127.0.0.1 --tls off "${login[@]}"
refused 1 'must be smtp://' hv alarm target add x x@example.org --smtp 127.0.0.1:587
refused 1 'with a domain' hv alarm target add x x@example.org --smtp 'smtp://[::1]:25' --from $'a@b\nBcc: c@d'
refused 1 'only to an SMTP server' hv alarm target add x $HOOK/x "${login[@]}"
refused 1 'only to a URL' hv alarm target add x x@example.org --format slack
refused 1 'no reports' hv alarm target add x $HOOK/x --format ping --reports
undeliverable 'CA certificate' x@example.org --smtp smtp://127.0.0.1:587 "${login[@]}"
undeliverable 'user and the password' x@example.org --smtp smtp://127.0.0.1:587 --ca "$T/tls.crt" \
	--user another --password-file "$T/password"
undeliverable 'port with TLS' x@example.org --smtp smtp://127.0.0.1
undeliverable 'status 400' $HOOK/slack --format teams
if ! command -v sendmail >/dev/null; then
	refused 0 'no mail will arrive' hv alarm target add x x@example.org
	hv alarm target remove x
fi

echo "== an alarm in each format"
hv alarm target add ops ops@example.org --smtp smtp://127.0.0.1:587 --ca "$T/tls.crt" "${login[@]}" --reports
hv alarm target add tls tls@example.org --smtp smtps://127.0.0.1 --ca "$T/tls.crt" --from site@example.org
hv alarm target add relay relay@example.org --smtp smtp://127.0.0.1/site.example.org --tls off
hv alarm target add slack $HOOK/slack --format slack
hv alarm target add teams $HOOK/teams --format teams
hv alarm target add json $HOOK/json --reports
hv alarm target add ping $HOOK/ping --format ping --interval 1
hv rename web "$VM"
hv start "$VM"
kill -KILL "$(field "$VM" .pid)"
await received ops "any(.sender == \"me@example.org\" and .Date and (.body | contains(\"$VM\")))"
await received tls 'any(.From == "Lunette <site@example.org>")'
await received relay 'any((.body | contains("vm-crashed")) and .greeting == "site.example.org")'
await received slack 'any(.mrkdwn == false and (.text | contains("&lt;!here&gt; &amp; ü")))'
await received json 'any(.type == "vm-crashed" and (.text | contains("&lt;!here&gt;")))'
await received teams "any(.attachments[0].content.body[0].inlines[0].text | endswith(\"$VM\"))"
await received ping 'length >= 3 and all(.event == "ping")'
hv alarm target list --json >"$T/list"
! grep -rl 'mail secret' --exclude host.json "$T/state" "$T/hostd.log" "$T/list" || fail "the password was recorded"

echo "== each report arrives once, also after an outage and a restart"
hv backup job add nightly "$T/nas" --all --schedule manual
hv backup run nightly
await received json 'any(.event == "report")'
await received ops 'any(.body | contains("1 of 1 VMs"))'
touch "$T/outage"
hv backup run nightly
kill "$HOSTD"
wait "$HOSTD"
rm "$T/outage"
start_hostd
await received json 'map(select(.event == "report").notice) | length == 2 and .[0] < .[1]'
received slack 'all(.text | contains("report:") | not)'

if ! command -v prometheus-alertmanager >/dev/null; then
	echo "Alertmanager is not tested: no prometheus-alertmanager"
	exit 0
fi
echo "== Alertmanager"
start_alertmanager
refused 0 'needs the format alertmanager' hv alarm target add x $ALERTS
hv alarm target remove x
hv alarm target add manager $ALERTS --format alertmanager --interval 2
hv alarm target test manager
hv alarm rule set datastore-space --threshold 1
await space_alerts 1
kill "$ALERTMANAGER"
wait "$ALERTMANAGER"
start_alertmanager
await space_alerts 1
hv alarm rule set datastore-space --threshold 99
await space_alerts 0
