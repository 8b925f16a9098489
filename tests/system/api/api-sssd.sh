#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# M9 with SSSD and OpenLDAP, which run in the namespaces of one host.
# shellcheck source=tests/system/api/directory-lib.sh
. "$(dirname "$0")/directory-lib.sh"
lab_require oathtool
BASE=dc=example,dc=org
HASH=$(openssl passwd -6 secret)

entries()
{
	local user uid=50000

	printf '%s\n' "dn: $BASE" 'objectClass: domain' ''
	for user in alice bob carol dave erin guest user{0..23}; do
		printf '%s\n' "dn: uid=$user,$BASE" 'objectClass: '{inetOrgPerson,posixAccount} {cn,sn}": $user" \
			"uidNumber: $((++uid))" 'gidNumber: 50000' 'homeDirectory: /' 'userPassword: secret' \
			"mail: staff.$user@mail.example" ''
	done
	printf '%s\n' "dn: cn=lunette-admin,$BASE" 'objectClass: posixGroup' 'gidNumber: 50001' \
		'memberUid: '{alice,carol,dave,erin,user{0..23}} ''
	printf '%s\n' "dn: cn=lunette-readonly,$BASE" 'objectClass: posixGroup' 'gidNumber: 50002' 'memberUid: bob'
}

prepare_host()
{
	use_packages
	on 1 mkdir /run/ldap
	put /etc/shadow "root:$HASH:19000:0:99999:7:::"
	put /run/slapd.conf "include $LAB/root/etc/ldap/schema/"{core,cosine,nis,inetorgperson}.schema \
		'pidfile /run/slapd.pid' 'modulepath /usr/lib/ldap' 'moduleload back_mdb' 'database mdb' \
		"suffix $BASE" 'directory /run/ldap'
	# It takes the spellings of Active Directory, and outwaits a hung server.
	put /etc/sssd/sssd.conf '[sssd]' 'services = nss, pam' 'domains = example.org' '[domain/example.org]' \
		'id_provider = ldap' 'ldap_uri = ldap://127.0.0.1' "ldap_search_base = $BASE" 'case_sensitive = false' \
		're_expression = ^((?P<domain>[^\\]+)\\(?P<name>.+)|(?P<name>[^@]+)(@(?P<domain>.+))?)$' \
		'ldap_id_use_start_tls = false' 'ldap_auth_disable_tls_never_use_in_production = true' \
		ldap_{opt,search,network}'_timeout = 600'
	entries | on 1 slapadd -f /run/slapd.conf
	on 1 prlimit --nofile=1024 slapd -f /run/slapd.conf -h ldap://127.0.0.1
	on 1 setsid -f sssd -i </dev/null >>"$LAB/host1.log" 2>&1
	await on 1 getent passwd alice
	await on 1 test -S /var/lib/sss/pipes/pam
}

unpack_packages slapd sssd-ldap libpam-sss libnss-sss ||
	{ echo "this needs Debian's packages of SSSD and slapd" >&2; exit 77; }
lab_hosts 1
on 1 hv api set --mode vcenter
on 1 hv user add own --role admin --password-file - <<<long-enough
on 1 touch /run/ds/file.iso
on 1 python3 -B "$SRC/tests/system/api/sssd.py" -v Accounts
# The daemon forgets the failed logins.
stop_hostd 1
start_hostd 1
on 1 python3 -B "$SRC/tests/system/api/sssd.py" -v Outage
