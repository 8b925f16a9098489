#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# The users of an Active Directory domain, which Samba serves, own a pool: with govc, and in Chromium.
# shellcheck source=tests/system/api/directory-lib.sh
. "$(dirname "$0")/directory-lib.sh"
lab_require chromium
[ -f tools/console/main.js ] || exit 77
GOVC=$("$SRC/scripts/build-govc") || exit 77
PASSWORD=Secret-123
export T=$LAB no_proxy='*' PASSWORD

prepare_host()
{
	use_packages
	on 1 mount -t tmpfs cache /var/cache
	on 1 ldconfig
	on 1 mkdir -p /etc/samba /var/{lib/samba/private,log/samba,cache/samba} /run/samba
	on 1 rm -f /etc/{hosts,resolv.conf,krb5.conf,samba/smb.conf}
	on 1 sed -i 's/^hosts:.*/hosts: files dns/' /etc/nsswitch.conf
	put /etc/hosts '127.0.0.1 localhost' '192.0.2.1 dc.example.test dc'
	put /etc/resolv.conf 'nameserver 192.0.2.1'
	put /etc/krb5.conf '[libdefaults]' 'default_realm = EXAMPLE.TEST' 'rdns = false'
	on 1 chmod 644 /etc/{hosts,resolv.conf,krb5.conf}
}

samba_tool() { on 1 /usr/bin/python3 /usr/bin/samba-tool "$@" >>"$LAB/samba.log" 2>&1; }

create_domain()
{
	samba_tool domain provision --realm EXAMPLE.TEST --domain EXAMPLE --server-role dc --adminpass $PASSWORD \
		--host-name dc --host-ip 192.0.2.1 --option 'interfaces = lo mgmt' \
		--option 'bind interfaces only = yes' --option 'dns forwarder =' \
		--option 'vfs objects = dfs_samba4 acl_xattr xattr_tdb'
	for user in alice boss nobody1; do samba_tool user create $user $PASSWORD; done
	samba_tool user create newcomer $PASSWORD --must-change-at-next-login
	samba_tool group add 'web team'
	samba_tool group addmembers 'web team' alice,newcomer
	samba_tool group add lunette-admin
	samba_tool group addmembers lunette-admin boss
	on 1 env PATH=/usr/sbin:/usr/bin setsid -f samba -i -M single </dev/null >>"$LAB/samba.log" 2>&1
	await on 1 sh -c "printf $PASSWORD |
		adcli join -D example.test -S dc.example.test -H host1.example.test --stdin-password"
}

# start_sssd [SETTING]: with the settings of "realm join".
start_sssd()
{
	put /etc/sssd/sssd.conf '[sssd]' 'services = nss, pam' 'domains = example.test' '[domain/example.test]' \
		{id,access}'_provider = ad' 'ad_domain = example.test' 'krb5_realm = EXAMPLE.TEST' \
		'ldap_id_mapping = True' 'cache_credentials = True' 'use_fully_qualified_names = True' \
		'ad_server = dc.example.test' 'ad_hostname = host1.example.test' 'dyndns_update = False' "$@"
	# shellcheck disable=SC2016 # the host's shell expands it
	on 1 sh -c '[ ! -e /run/sssd.own ] || kill "$(cat /run/sssd.own)"'
	on 1 flock /run/sssd.lock rm -f /var/lib/sss/pipes/private/pam
	on 1 setsid -f flock -o /run/sssd.lock sh -c 'echo $$ >/run/sssd.own; exec sssd -i' </dev/null \
		>>"$LAB/sssd.log" 2>&1
	await on 1 test -S /var/lib/sss/pipes/private/pam
	await on 1 id alice@example.test
}

# role_of USER [PASSWORD]
role_of()
{
	on 1 curl -sk -H 'Content-Type: application/json' https://127.0.0.1:8443/api/session \
		-d "{\"user\": \"$1@example.test\", \"password\": \"${2:-$PASSWORD}\"}" |
		jq -r 'if .owner then "owner" else .role // "refused" end'
}

# refusal_says PATTERN USER [PASSWORD]
refusal_says()
{
	[ "$(role_of "${@:2}")" = refused ] || fail "$2 has logged in"
	grep 'refused the login' "$LAB/host1.log" | tail -n 1 | grep -E "$2.*$1" || fail "the log lacks \"$1\""
}

govc()
{
	on 1 env GOVC_URL=https://127.0.0.1:8443/sdk GOVC_INSECURE=1 GOVC_PERSIST_SESSION=false \
		GOVC_USERNAME=alice@example.test GOVC_PASSWORD=$PASSWORD "$GOVC" "$@"
}

unpack_packages samba samba-ad-provision samba-{dsdb,vfs}-modules winbind sssd-ad libpam-sss libnss-sss adcli \
	libsasl2-modules-gssapi-mit || { echo "this needs Debian's packages of Samba and SSSD" >&2; exit 77; }
lab_hosts 1
create_domain
tiny_vm gold idle
tiny_vm payroll idle
on 1 hv template gold
on 1 hv api set --mode vcenter

step "logins"
start_sssd
refusal_says ad_gpo_map_network boss
start_sssd 'ad_gpo_map_network = +lunette'
[ "$(role_of boss)" = admin ] || fail "the domain's group lunette-admin does not count"
refusal_says 'password is wrong' boss incorrect
refusal_says 'no role' alice
refusal_says 'no such user' stranger
refusal_says 'password has expired' newcomer

step "an administrator gives the team a pool"
on 1 env -C "$PWD" node "$SRC/tests/system/api/domain.mjs" "$(command -v chromium)" administrator
[ "$(role_of alice) $(role_of nobody1)" = "owner refused" ] || fail "the grant does not follow the group"
mkdir "$LAB/backups"
on 1 hv backup job add nightly "$LAB/backups" --all

step "govc"
[ "$(govc find / -type m | xargs -n 1 basename)" = gold ] || fail "alice sees $(govc find / -type m)"
govc vm.clone -vm gold -pool '*/Resources/teams/web' -on=false -m 32 one
govc vm.change -vm one -c 2 -e guestinfo.role=web
govc snapshot.create -vm one before
govc vm.change -vm one -annotation later
govc snapshot.revert -vm one before
govc vm.power -on one
! govc vm.clone -vm gold -pool '*/Resources/teams/web' -on=false two 2>"$LAB/error" || fail "the quota is ignored"
grep 'quota of vCPUs: it uses 2 of 2' "$LAB/error"
! govc vm.power -on payroll || fail "alice has started payroll"
govc vm.destroy one
govc vm.create -pool '*/Resources/teams/web' -on=false -m 16 -disk 1MB -net.adapter vmxnet3 new
govc vm.destroy new
[ "$(on 1 hv pool usage --json | jq '.pools[-1].cpus')" = 0 ] || fail "the pool still has a charge"

step "the console"
on 1 env -C "$PWD" node "$SRC/tests/system/api/domain.mjs" "$(command -v chromium)" owner
on 1 hv grant remove --group 'web team' --pool teams/web
[ "$(role_of alice)" = refused ] || fail "alice logs in without a grant"
