#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# Follows doc/leaving-esxi.md from vcsim to the last host.  govc must then read the same inventory from both.
GOVC=$("$(dirname "$0")/../../../scripts/build-govc") || exit 77
# shellcheck source=tests/system/cluster/lib.sh
. "$(dirname "$0")/../cluster/lib.sh"

VMS=${VMS:-6}
PATH=${GOVC%/*}:$PATH
POOLS=/DC0/host/DC0_C0/Resources
FILE=$LAB/site.yaml
APPLY=(site apply "$FILE" --map-switch 'DVS0=br0,vSwitch0=br0' --map-host DC0_C0_H1=host2)
export GOVC_URL=https://admin:secret@127.0.0.1:8989/sdk GOVC_INSECURE=1 GOVMOMI_HOME=$LAB/govmomi no_proxy='*'

vc() { on 1 govc "$@" >/dev/null; }
inventory() { on 1 python3 -B "$SRC/tests/system/import/vcenter.py" "$@"; }
name() { echo "DC0_C0_RP0_VM$1"; }

# soap METHOD TYPE BODY [ID]
soap()
{
	on 1 curl -fsSk -o /dev/null -b "$LAB/cookies" -c "$LAB/cookies" https://127.0.0.1:8989/sdk -d "<Envelope
		xmlns='http://schemas.xmlsoap.org/soap/envelope/'><Body><$1 xmlns='urn:vim25'>
		<_this type='$2'>${4:-$2}</_this>$3</$1></Body></Envelope>"
}

id_of() { on 1 govc find -i -maxdepth 0 "$1"; }

# permit PATH PRINCIPAL IS-GROUP ROLE.  With govc, vcsim would not note the object in the permission.
declare -A PERMISSIONS=()
permit()
{
	local id entity

	id=$(id_of "$1")
	entity="<entity type='${id%:*}'>${id#*:}</entity>"
	PERMISSIONS[$1]+="<permission>$entity<principal>$2</principal><group>$3</group><roleId>$4</roleId>
		<propagate>true</propagate></permission>"
	soap SetEntityPermissions AuthorizationManager "$entity${PERMISSIONS[$1]}"
}

# follow HOST BLOCK: runs that block of commands from the guide.
follow()
{
	awk -v n="$2" '/^```/ { on = /bash/ && ++seen == n; next } on' "$SRC/doc/leaving-esxi.md" | sed "
		s|vc.example.com|127.0.0.1:8989|; s|3F:A2:\.\.\.|$FINGERPRINT --password-file password|
		s|^hv trial [^ ]*|& small|; s|DSwitch=br0,vSwitch0=br0|${APPLY[4]} ${APPLY[*]:5}|" >"$LAB/block"
	[ -s "$LAB/block" ] || fail "the guide has no block $2"
	cat "$LAB/block" >>"$LAB/commands"
	on "$1" env -C "$LAB" bash -ex block
}

echo "admin:admin:$(openssl passwd -6 secret)" >"$LAB/users"
echo secret >"$LAB/password"
LAB_OPTIONS=(--users "$LAB/users")
lab_hosts 2
vmfs format --size 2G -L lun1 "$LAB/lun1.img" >/dev/null

step "a vCenter with $VMS VMs"
mkdir "$LAB/vcsim"
on 1 env TMPDIR="$LAB/vcsim" setsid -f vcsim -l 127.0.0.1:8989 -vm "$VMS" -host 2 -standalone-host 0 -autostart=false \
	</dev/null >"$LAB/vcsim.log" 2>&1
await on 1 govc about
FINGERPRINT=$(on 1 govc about.cert -thumbprint | cut -d' ' -f2)
vc dvs.portgroup.add -dvs DVS0 -vlan 30 dmz
vc dvs.portgroup.add -dvs DVS0 nested
vc dvs.portgroup.add -dvs DVS0 -vlan 4095 'all VLANs'
for folder in prod prod/shop test 'no: #1 Büro'; do vc folder.create "/DC0/vm/$folder"; done
vc pool.create -cpu.shares high -mem.reservation 64 -cpu.limit 5000 $POOLS/gold
vc pool.create -cpu.shares 1234 -mem.expandable=false $POOLS/gold/007
for folder in prod test; do
	vc vm.create -on=false -folder /DC0/vm/$folder -pool $POOLS/gold/007 -net 'all VLANs' "web-of-$folder"
	vc vm.change -vm "web-of-$folder" -name web
done
vc vm.create -on=false -pool $POOLS/gold -net 'VM Network' small
vc vm.create -on=false -pool $POOLS -net 'VM Network' vCLS-1
mapfile -t moved < <(for n in $(seq 1 2 $((VMS - 1))); do echo "/DC0/vm/$(name "$n")"; done)
vc object.mv "${moved[@]}" /DC0/vm/prod/shop
vc tags.category.create -m app
vc tags.category.create tier
vc tags.create -c app -d 'CI: "builds"' ci/cd
vc tags.create -c tier gold
for vm in "${moved[@]##*/}"; do vc tags.attach gold "/DC0/vm/prod/shop/$vm"; done
vc tags.attach ci/cd /DC0/vm/test/web
vc fields.add owner
vc fields.set owner $'0755 & <no>' /DC0/vm/prod/web
vc cluster.rule.create -cluster DC0_C0 -name apart -enable -anti-affinity "$(name 0)" "$(name 1)"
vc cluster.rule.create -cluster DC0_C0 -name disabled -affinity "$(name 2)" "$(name 3)"
vc cluster.group.create -cluster DC0_C0 -name licensed -vm "$(name 4)"
vc cluster.group.create -cluster DC0_C0 -name second -host DC0_C0_H1
vc cluster.rule.create -cluster DC0_C0 -name licence -enable -mandatory -vm-host -vm-group licensed \
	-host-affine-group second
soap Login SessionManager '<userName>admin</userName><password>secret</password>'
vc role.create helpdesk VirtualMachine.Interact.{PowerOn,PowerOff,Reset,ConsoleInteract}
permit / 'CORP\admins' true -1
permit $POOLS/gold 'CORP\desk' true "$(on 1 govc role.ls -json helpdesk | jq .RoleId)"
permit /DC0/vm/prod 'CORP\shop' true -1
permit /DC0/vm/test 'CORP\olga' false -1
permit /DC0/vm/test 'CORP\all' true -2
permit /DC0/vm/prod 'CORP\contractors' true -1
permit /DC0/vm/prod/shop 'CORP\contractors' true -5
soap ReconfigureDVPortgroup_Task DistributedVirtualPortgroup "<spec><name>nested</name><defaultPortConfig
	xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance' xsi:type='VMwareDVSPortSetting'>
	<securityPolicy><forgedTransmits><value>false</value></forgedTransmits></securityPolicy>
	<macManagementPolicy><forgedTransmits>true</forgedTransmits></macManagementPolicy>
	</defaultPortConfig></spec>" "$(id_of /DC0/network/nested | cut -d: -f2)"
vc vm.power -on "$(name 0)"

# Prints a login prompt on COM1.
printf '\xbe\x12\x7c\xba\xf8\x03\xb9\x0d\x00\x31\xc0\x8e\xd8\xf3\x6e\xf4\xeb\xfd\r\nweb login: ' >"$LAB/small.img"
truncate -s 510 "$LAB/small.img"
printf '\x55\xaa' >>"$LAB/small.img"
truncate -s 1M "$LAB/small.img"
on 1 hv create small --dir "$LAB" -m 16 -i "$LAB/small.img" >/dev/null
for file in "$LAB"/small/*.vm{x,dk}; do vc datastore.upload "$file" "small/${file##*/}"; done
inventory describe >"$LAB/before"

step "the trial and the export"
SOURCE=(vcenter://127.0.0.1:8989 --fingerprint "$FINGERPRINT" --password-file "$LAB/password")
follow 1 1
follow 1 2
refused 1 'may have been edited' site export "${SOURCE[@]}" "$FILE"
refused 1 'not signed by a trusted' site export vcenter://127.0.0.1:8989 "$LAB/other" --password-file "$LAB/password"
inventory describe | diff "$LAB/before" -
grep -A3 '^  dmz:' "$FILE" | grep 'vlan: 30'
grep -A3 '^  nested:' "$FILE" | grep 'allow_macs: any'
for difference in 'vCLS-1' 'is disabled' 'only groups' 'fewer rights' 'called web-prod'; do
	grep -q "$difference" "$FILE"
done

step "an edit: the LUN is an image, and the bridges may be unable to filter VLANs"
sed -i "s|^  LocalDS_0: {}|  lun1: {device: $LAB/lun1.img, mountpoint: /run/lun1, options: '$LAB_MOUNT'}|
	s/datastore: LocalDS_0/datastore: lun1/; /vlan: 30/d
	s|^  $(name 0):|&\n    ha: high\n    autostart: {host: DC0_C0_H1, order: 3}|" "$FILE"
follow 1 3
expect 1 '.vms == []' backup status

step "the datastore, and the last host"
inventory files /run/lun1
on 1 hv cluster set --host-failures 0
follow 1 4
TOKEN=$(on 1 hv cluster token) follow 2 5
[ "$(wc -l <"$LAB/commands")" -le 30 ] || fail "the guide has too many commands"
lab_settle
expect 2 '.vms | length == 1 and .[0].priority == "high"' ha status
expect 2 "any(.machines[]; .name == \"$(name 0)\" and .autostart.order == 3)" list
expect 2 '[.grants[] | .group + " " + .role + " " + .folder + .pool] | sort == ["CORP\\admins admin ",
	"CORP\\all read-only test", "CORP\\desk operator gold", "CORP\\shop owner prod"]' grant list
expect 2 'any(.networks[]; .name == "all VLANs" and .trunk == "all")' network list
! on 1 grep -r dvs /run/lun1 --include '*.vmx' || fail "a NIC still names its port"

step "govc reads the same from both, apart from the listed differences"
on 1 hv api set --mode vcenter --datacenter DC0
GOVC_URL=${GOVC_URL/8989/8443} inventory describe | grep -v 'vcenter .*was-running' >"$LAB/after"
sed -E '/vCLS-1|^rule disabled/d; s,^(vm \S+ (prod|test)/web) ,\1-\2 ,' "$LAB/before" | diff - "$LAB/after"
[ "$(grep -c '^vm ' "$LAB/after")" = $((VMS + 3)) ] || fail "VMs are missing"

step "what vcsim lacks, from Lunette's own API: a volume's UUID, HA and the start order"
on 1 hv site export vcenter://127.0.0.1:8443 "$LAB/own.yaml" --user admin --password-file "$LAB/password" \
	--fingerprint "$(GOVC_URL=${GOVC_URL/8989/8443} on 1 govc about.cert -thumbprint | cut -d' ' -f2)"
grep "uuid: .*$(on 1 hv datastore list --json | jq -r '.datastores[] | select(.name == "lun1").uuid')" "$LAB/own.yaml"
grep 'ha: high' "$LAB/own.yaml"
grep 'order: 3' "$LAB/own.yaml"

step "a second run changes nothing"
state() { on 1 sh -c "cat /run/ds/.lunette-cluster/config.json /run/lun1/*/*.vmx $LAB/host?/host.json" | cksum; }
before=$(state)
expect 2 'all(.items[]; .state == "present")' "${APPLY[@]}"
[ "$(state)" = "$before" ] || fail "the second run has changed something"

step "HA that was turned off stays off, and a template gets none"
on 1 sh -c 'mkdir /run/lun1/gold; printf "config.version = 8\nmemSize = 16\n" >/run/lun1/gold/gold.vmtx'
sed -i 's|^vms:|&\n  gold: {datastore: lun1, path: gold/gold.vmtx, ha: low}|' "$FILE"
on 1 hv ha disable "$(name 0)"
expect 1 '.errors == 0 and any(.items[]; .name == "gold" and .kind == "VMs" and .state == "added") and
	any(.items[]; .kind == "HA" and (.note | test("turned off")))' "${APPLY[@]}"
expect 1 '.vms == []' ha status

step "an import from the vCenter, and an export without it"
on 1 hv import "${SOURCE[@]}" small --name copy --datastore ds
on 1 qemu-img compare -q -F raw "$(field 1 copy '.drives[0].path')" "$LAB/small.img"
refused 1 'cannot reach' site export vcenter://127.0.0.1:1 "$FILE" --replace --password-file "$LAB/password"
grep -q lun1.img "$FILE"

step "a rule without VMs is reported"
on 1 hv unregister "$(name 4)"
expect 1 'any(.warnings[]; contains("licence"))' drs rule list
