#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: ci
# OVA and OVF: what we write is what others read; what others write is imported: compressed, in pieces, with disks
# of other formats; and what was made to do harm isn't.
set -euo pipefail

VDISK=$PWD/tools/vdisk
for p in qemu-img python3 tar gzip bzip2 split; do command -v $p >/dev/null || { echo "no $p"; exit 77; }; done
DIR=$(mktemp -d "${TMPDIR:-/tmp}/ova.XXXXXX")
T=$DIR
# shellcheck source=tests/lib/helpers.sh
. "$(dirname "$0")/../lib/helpers.sh"
trap 'rm -rf "$DIR"' EXIT
cd "$DIR"
unset TMPDIR

die() { echo "FAILED: $*"; exit 1; }
same() { qemu-img compare -q "$@" || die "compare $*"; }
vd() { "$VDISK" "$@" || die "vdisk $*"; }
has() { grep -qxF -- "$2" "$1" || die "$1 has no '$2': $(cat "$1")"; }

# Is imported as $2: the disks show $3, $4 ...
imported() {
	local from=$1 dir=$2 name=$3 i=0
	shift 3
	[ "$(vd ova import "$from" "$dir")" = "$dir/$name.vmx" ] || die "import of $from"
	for raw; do
		same -f raw -F vmdk "$raw" "$dir/$name$([ $i = 0 ] || echo _$i).vmdk"
		i=$((i + 1))
	done
	rm -r "$dir"
}
# Isn't, for a reason that has $2 in it, and nothing is left.
refused() {
	"$VDISK" ova import "$1" no >out 2>err && die "$1 was imported"
	grep -q -- "$2" err || die "$1: $(cat err)"
	[ "$(wc -l <err)" = 1 ] || die "$1: $(cat err)"
	[ ! -e no ] || die "$1 has left its directory, with: $(ls no)"
	rm out err
}
sums() { (cd "$1" && for f in "${@:3}"; do printf 'SHA%s(%s)= %s\r\n' "$2" "$f" "$("sha$2sum" "$f" | cut -d' ' -f1)"; done); }

python3 - <<'PY'
import random
r = random.Random(7)
for name, size in ("raw.img", 8), ("second.img", 3):
    d = bytearray(size << 20)
    for _ in range(20):
        at = r.randrange(0, len(d) - 70000) // 512 * 512
        d[at:at + 69632] = r.randbytes(69632)
    open(name, "wb").write(d)
PY

# --- what we write ---
mkdir vm
vd convert raw.img vm/vm.vmdk
vd convert second.img vm/vm_1.vmdk
cat >vm/vm.vmx <<'VMX'
config.version = "8"
virtualHW.version = "13"
displayName = "web <1>"
annotation = "first line|0A<second> & |22third|22|07 ü"
guestOS = "debian11-64"
memSize = "512"
scsi0.present = "TRUE"
scsi0.virtualDev = "pvscsi"
scsi0:0.present = "TRUE"
scsi0:0.fileName = "vm.vmdk"
scsi1.present = "TRUE"
scsi1.virtualDev = "lsisas1068"
scsi1:3.present = "TRUE"
scsi1:3.fileName = "vm_1.vmdk"
nvme0.present = "TRUE"
nvme0:0.present = "TRUE"
nvme0:0.fileName = "vm_1.vmdk"
ethernet0.present = "TRUE"
ethernet0.virtualDev = "vmxnet3"
ethernet0.networkName = "Storage & Backup"
ethernet1.present = "TRUE"
ethernet1.networkName = "Storage & Backup"
VMX
vd ova export vm/vm.vmx vm.ova
[ "$(tar tf vm.ova | paste -sd,)" = vm.ovf,vm.mf,vm-disk1.vmdk,vm-disk2.vmdk,vm-disk3.vmdk ] || die "OVA: $(tar tf vm.ova)"
mkdir ova
tar xf vm.ova -C ova
(cd ova && sed 's/^SHA256(\(.*\))= \(.*\)/\2  \1/' vm.mf | sha256sum -c --quiet) || die "manifest"
python3 - ova/vm.ovf <<-'PY' || die "OVF: $(cat ova/vm.ovf)"
	import sys, xml.etree.ElementTree as T
	o = "{http://schemas.dmtf.org/ovf/envelope/1}"
	r = T.parse(sys.argv[1]).getroot()
	f, d = list(r.iter(o + "File")), list(r.iter(o + "Disk"))
	assert (f[0].get(o + "href"), d[0].get(o + "fileRef"), d[0].get(o + "capacity")) == ("vm-disk1.vmdk", f[0].get(o + "id"), "8388608")
	ids = [e.text for e in r.iter() if e.tag.endswith("}InstanceID")]
	assert len(ids) == len(set(ids)) == 11, ids
	assert [n.get(o + "name") for n in r.iter(o + "Network")] == ["Storage & Backup"]
	assert "debian11_64Guest" in r.find(".//" + o + "OperatingSystemSection").attrib.values()
	assert r.find(".//" + o + "Annotation").text == 'first line\n<second> & "third" ü'
PY
same -f raw -F vmdk raw.img ova/vm-disk1.vmdk
[ "$(vd ova import vm.ova back)" = "back/web <1>.vmx" ] || die "import"
has "back/web <1>.vmx" 'annotation = "first line|0A<second> & |22third|22 ü"'
has "back/web <1>.vmx" 'ethernet0.networkName = "Storage & Backup"'
has "back/web <1>.vmx" 'ethernet0.virtualDev = "vmxnet3"'
has "back/web <1>.vmx" 'guestOS = "debian11-64"'
has "back/web <1>.vmx" 'scsi0.virtualDev = "pvscsi"'
has "back/web <1>.vmx" 'scsi1.virtualDev = "lsisas1068"'
has "back/web <1>.vmx" 'scsi1:3.fileName = "web <1>_1.vmdk"'
has "back/web <1>.vmx" 'nvme0:0.fileName = "web <1>_2.vmdk"'
same -f raw -F vmdk second.img "back/web <1>_1.vmdk"
rm -r back
"$VDISK" ova export vm/vm.vmx vm.ova 2>/dev/null && die "over an OVA"
for verb in "vdisk ova export vm/vm.vmdk no.ova" "hv snapshot create vm/vm.vmdk" "vmfs backup run vm/vm.vmdk no"; do
	# shellcheck disable=SC2086
	"${VDISK%vdisk}"$verb >/dev/null 2>err && die "$verb: a disk is taken for a machine"
	grep -q "vm/vm.vmdk is a disk; specify the VM's .vmx" err || die "$verb: $(cat err)"
done
[ "$(cd vm && echo *)" = "vm-flat.vmdk vm.vmdk vm.vmx vm_1-flat.vmdk vm_1.vmdk" ] || die "left: $(ls vm)"
mkdir files
vd ova export vm/vm.vmx files/web.ovf
[ "$(cd files && echo *)" = "web-disk1.vmdk web-disk2.vmdk web-disk3.vmdk web.mf web.ovf" ] || die "OVF: $(ls files)"
imported files/web.ovf back "web <1>" raw.img second.img second.img
imported files back "web <1>" raw.img second.img second.img
echo changed >>files/web-disk2.vmdk
refused files "web-disk2.vmdk does not match its checksum"
rm -r files vm.ova ova
mv vm/vm.vmx "vm/wéb (old) 5%.vmx"
vd ova export "vm/wéb (old) 5%.vmx" "wéb (old).ova"
[ "$(tar tf "wéb (old).ova" --quoting-style=literal | sed -n 1p)" = "wéb (old) 5%.ovf" ] || die "$(tar tf "wéb (old).ova")"
imported "wéb (old).ova" back "web <1>" raw.img second.img second.img
rm "wéb (old).ova"
# The place of the OVF is chosen before the sizes of the disks are known.
for length in 0 100 200 300 400; do
	sed "s/^annotation.*/annotation = \"x$(printf "%${length}s")x\"/" vm/w*.vmx >vm/sized.vmx
	vd ova export vm/sized.vmx sized.ova
	imported sized.ova back "web <1>" raw.img
	rm sized.ova
done
python3 - "$VDISK" <<-'PY' || die "two exports to one file"
	import fcntl, subprocess, sys
	with open("sized.ova.part~", "w") as running:
	    fcntl.lockf(running, fcntl.LOCK_EX)
	    second = subprocess.run([sys.argv[1], "ova", "export", "vm/sized.vmx", "sized.ova"], stderr=subprocess.PIPE)
	    assert second.returncode and b"another export" in second.stderr, second
PY
vd ova export vm/sized.vmx sized.ova                                    # after an interrupted one
echo "machines to OVA and OVF, and back"

# --- what others write ---
# ovf FILE-ATTRIBUTES DISK-ATTRIBUTES [HARDWARE [BEFORE-THE-SYSTEM]]
ovf() {
	cat <<-OVF
	<?xml version="1.0"?>
	<Envelope ovf:version="1.0" xml:lang="en-US" xmlns="http://schemas.dmtf.org/ovf/envelope/1"
	  xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1" xmlns:vbox="http://www.virtualbox.org/ovf/machine"
	  xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData">
	<References><File ovf:id="file1" $1/></References>
	<DiskSection><Info>Disks</Info><Disk ovf:diskId="vmdisk1" ovf:capacity="8388608" $2/></DiskSection>
	${4:-}
	<VirtualSystem ovf:id="box"><Info>A machine</Info>
	<AnnotationSection><Info>Notes</Info><Annotation>of another</Annotation></AnnotationSection>
	<VirtualHardwareSection><Info>Hardware</Info>
	<Item><rasd:InstanceID>1</rasd:InstanceID><rasd:ResourceType>3</rasd:ResourceType>
	<rasd:VirtualQuantity>2</rasd:VirtualQuantity></Item>
	<Item><rasd:AllocationUnits>MegaBytes</rasd:AllocationUnits><rasd:InstanceID>2</rasd:InstanceID>
	<rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>512</rasd:VirtualQuantity></Item>
	<Item><rasd:Address>0</rasd:Address><rasd:InstanceID>5</rasd:InstanceID>
	<rasd:ResourceSubType>AHCI</rasd:ResourceSubType><rasd:ResourceType>20</rasd:ResourceType></Item>
	${3:-}
	<Item><rasd:AddressOnParent>0</rasd:AddressOnParent><rasd:HostResource>/disk/vmdisk1</rasd:HostResource>
	<rasd:InstanceID>9</rasd:InstanceID><rasd:Parent>5</rasd:Parent><rasd:ResourceType>17</rasd:ResourceType></Item>
	</VirtualHardwareSection></VirtualSystem></Envelope>
	OVF
}
FILE='ovf:fileRef="file1" ovf:format="http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized"'
mkdir p
qemu-img convert -f raw -O vmdk -o subformat=streamOptimized raw.img p/box.vmdk
ovf 'ovf:href="box.vmdk"' "$FILE" >p/box.ovf
tar cf box.ova -C p .                                                   # "./box.ovf", and no manifest
[ "$(vd ova import box.ova box)" = box/box.vmx ] || die "import"
same -f raw -F vmdk raw.img box/box.vmdk
has box/box.vmx 'annotation = "of another"'
has box/box.vmx 'numvcpus = "2"'
has box/box.vmx 'sata0:0.fileName = "box.vmdk"'
[ "$(vd ova import --name "my box" box.ova named)" = "named/my box.vmx" ] || die "import by another name"
vd ova import --json box.ova json | python3 -c 'import json, sys; assert json.load(sys.stdin)["vmx"] == "json/box.vmx"'
rm -r json
has "named/my box.vmx" 'displayName = "my box"'
same -f raw -F vmdk raw.img "named/my box.vmdk"
gzip box.ova
mv box/box.vmx .
"$VDISK" ova import box.ova.gz box 2>err && die "over a disk"
grep -q "box/box.vmdk exists, without box/box.vmx; if an interrupted import" err || die "$(cat err)"
rm -r box named box.vmx
imported box.ova.gz box box raw.img
printf '\0\5\26\7' >p/._box.vmdk                                         # as packed on macOS
tar cf box.ova --format=posix -C p ._box.vmdk box.ovf box.vmdk
TMPDIR=$DIR/missing imported box.ova box box raw.img                     # is read in place
rm p/._box.vmdk

# sums of every kind, with the line ends of Windows; names as URIs have them
{ sums p 1 box.ovf; sums p 512 box.vmdk; } >p/box.mf
imported p box box raw.img
sed -i "s/SHA1(/SHA1 (/; s/SHA512/SHA2-512/" p/box.mf                    # as OpenSSL 3 calls it
imported p box box raw.img
sed -i "s/SHA2-512/SHA2-511/" p/box.mf
refused p "unsupported hash SHA2-511"
sed -i "s/SHA2-511/SHA512/" p/box.mf
mv p/box.vmdk "p/a box.vmdk"
refused p "no box.vmdk, which the manifest has"
sed -i "s/(box.vmdk)/(a%20box.vmdk)/; /ovf)/d" p/box.mf
ovf 'ovf:href="a%20box.vmdk"' "$FILE" >p/box.ovf
imported p box box raw.img
ovf 'ovf:href="box.vmdk"' "$FILE" >p/box.ovf
rm p/box.mf
refused p "no box.vmdk$"
ovf 'ovf:href="a%20box.vmdk"' "$FILE" >p/box.ovf
imported p box box raw.img
mv "p/a box.vmdk" p/box.vmdk

# a machine that is alone in a collection; a longer disk than its image; one image for two disks; units
SECOND='<Item><rasd:AddressOnParent>1</rasd:AddressOnParent><rasd:HostResource>/disk/vmdisk2</rasd:HostResource>
	<rasd:InstanceID>10</rasd:InstanceID><rasd:Parent>5</rasd:Parent><rasd:ResourceType>17</rasd:ResourceType></Item>'
truncate -s 10M longer.img
dd if=raw.img of=longer.img conv=notrunc status=none
for unit in "byte * 2^20" "byte * 1048576" "Bytes * 2 ^ 20" MB; do
	ovf 'ovf:href="box.vmdk"' "$FILE/><Disk ovf:diskId=\"vmdisk2\" ovf:capacity=\"10\" ovf:fileRef=\"file1\"
		ovf:capacityAllocationUnits=\"$unit\"" "$SECOND" |
		sed 's/<VirtualSystem /<VirtualSystemCollection ovf:id="all">&/; s,</VirtualSystem>,&</VirtualSystemCollection>,' >p/box.ovf
	imported p box box raw.img longer.img
done
ovf 'ovf:href="box.vmdk"' "$FILE" | sed 's/="8388608"/="1000000"/; s,</VirtualHardwareSection>,&<vbox:Machine>\
	<Hardware><Firmware type="EFI"/></Hardware></vbox:Machine>,' >p/box.ovf       # as VirtualBox: the length is of the file
vd ova import p box >/dev/null
has box/box.vmx 'firmware = "efi"'
same -f raw -F vmdk raw.img box/box.vmdk
rm -r box

# in pieces, compressed, and both
size=$(stat -c %s p/box.vmdk) piece=500000
(cd p && split -b $piece -d -a 9 box.vmdk box.vmdk. && mv box.vmdk ../whole)
ovf "ovf:href=\"box.vmdk\" ovf:size=\"$size\" ovf:chunkSize=\"$piece\"" "$FILE" >p/box.ovf
(cd p && sums . 256 box.ovf box.vmdk.* >box.mf)
imported p box box raw.img
(cd p && tar cf ../box.ova box.ovf box.mf box.vmdk.*)
imported box.ova box box raw.img
rm p/box.mf
mv p/box.vmdk.000000001 middle
refused p "the pieces of box.vmdk have [0-9]* bytes, expected $size"
head -c 499999 middle >p/box.vmdk.000000001
refused p "box.vmdk.000000001 has 499999 bytes, expected $piece"
rm p/box.vmdk.* middle
gzip -c whole >p/box.vmdk.gz
ovf 'ovf:href="box.vmdk.gz" ovf:compression="gzip"' "$FILE" >p/box.ovf
imported p box box raw.img
(cd p && split -b 500000 -d -a 9 box.vmdk.gz box.vmdk.gz. && rm box.vmdk.gz)
ovf 'ovf:href="box.vmdk.gz" ovf:compression="gzip" ovf:chunkSize="500000"' "$FILE" >p/box.ovf
imported p box box raw.img
rm p/box.vmdk.gz.*
bzip2 -c whole >p/box.vmdk
ovf 'ovf:href="box.vmdk" ovf:compression="bzip2"' "$FILE" >p/box.ovf
imported p box box raw.img
cp whole p/box.vmdk
refused p "isn't compressed, although"
ovf 'ovf:href="box.vmdk" ovf:compression="lzma"' "$FILE" >p/box.ovf
refused p "compressed by 'lzma'"
head -c 200M /dev/zero | gzip >p/box.vmdk
ovf 'ovf:href="box.vmdk" ovf:compression="gzip"' "$FILE" >p/box.ovf
refused p "more than .* bytes in it"

# images of XenServer and VirtualBox
ovf 'ovf:href="box.img"' 'ovf:fileRef="file1"' >p/box.ovf
rm p/box.vmdk
for f in vpc vdi vhdx; do
	qemu-img convert -f raw -O $f raw.img p/box.img
	vd ova import p box >/dev/null
	cmp -n 8388608 raw.img box/box-flat.vmdk || die "$f"
	rm -r box
done
tar cf box.ova -C p box.ovf box.img
imported box.ova box box raw.img

# a disk without a file; hardware for several sizes
ovf 'ovf:href="none"' '' '<Item ovf:configuration="huge"><rasd:InstanceID>1</rasd:InstanceID>
	<rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>64</rasd:VirtualQuantity></Item>
	<Item ovf:configuration="tiny small"><rasd:InstanceID>1</rasd:InstanceID>
	<rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>4</rasd:VirtualQuantity></Item>' \
	'<DeploymentOptionSection><Info>Sizes</Info><Configuration ovf:id="huge"/>
	<Configuration ovf:id="small" ovf:default="true"/></DeploymentOptionSection>' >p/box.ovf
vd ova import p box >/dev/null
has box/box.vmx 'numvcpus = "4"'
truncate -s 8M empty.img
same -f raw -F vmdk empty.img box/box.vmdk
rm -r box
echo "what others pack"

# --- settings are applied or reported ---
# item ID TYPE [ELEMENT=TEXT...]
item() {
	local kv
	printf '<Item>'
	for kv in "InstanceID=$1" "ResourceType=$2" "${@:3}"; do printf '<%s>%s</%s>' "${kv%%=*}" "${kv#*=}" "${kv%%=*}"; done
	echo '</Item>'
}
mkdir -p app/disks
cp whole app/disks/box.vmdk
cp second.img app/setup.iso
ovf 'ovf:href="./disks/box.vmdk"/><File ovf:id="iso" ovf:href="setup.iso"' \
	"$FILE"'/><Disk diskId="blank" fileRef="" capacity="${size}"/><Disk diskId="spare" capacity="512"' "
	$(item 1 3 VirtualQuantity=8 CoresPerSocket=4)
	$(item 2 4 VirtualQuantity=65536 | sed 's/<Item/& ovf:bound="max"/')
	$(item 6 6 ResourceSubType=buslogic)
	$(item 10 ' 31 ' HostResource=ovf:/disk/blank 'Parent= 6 ' AddressOnParent=9)
	$(item 11 15 HostResource=ovf:/file/iso Parent=5)
	$(item 12 10 ResourceSubType=PCNet32 Address=00-50-56-12-34-AB AutomaticAllocation=false)
	$(item 13 10 'ResourceSubType=Other VMXNET3 E1000')
	$(item 14 10 ResourceSubType=ne2000)
	$(item 15 35 ElementName=sound)"'
	<Config key="bootOptions.efiSecureBootEnabled" value="true"/><ExtraConfig key="serial0.fileName" value="x"/>' |
	sed 's,</VirtualSystem>,<BootOrderSection type="cdrom"/><BootOrderSection type="disk" instanceId="9"/>\
	<ProductSection><Property key="size" value="1048576"/></ProductSection>&,' >app/box.ovf
vd ova import app box 2>err
for word in spare BusLogic "above unit 7" ne2000 sound serial0.fileName; do
	grep -q "$word" err || die "no warning about $word: $(cat err)"
done
has box/box.vmx 'sata0:1.fileName = "box-cd0.iso"'
has box/box.vmx 'guestinfo.ovfProperty.size = "1048576"'
has box/box.vmx 'bios.bootOrder = "cdrom,hdd"'
has box/box.vmx 'bios.hddOrder = "sata0:0"'
cmp second.img box/box-cd0.iso
[ "$(stat -c %s box/box-flat.vmdk)" = 1048576 ] || die "capacity from a property"
vd ova export box/box.vmx again.ova 2>err
grep -q "not exported: sata0:1" err || die "$(cat err)"
vd ova import again.ova again
for kv in memSize=512 cpuid.coresPerSocket=4 uefi.secureBoot.enabled=TRUE scsi0:9.fileName=box.vmdk ethernet0.virtualDev=vlance \
	ethernet0.address=00:50:56:12:34:ab ethernet0.startConnected=FALSE ethernet1.virtualDev=vmxnet3; do
	for dir in box again; do has $dir/box.vmx "${kv%=*} = \"${kv#*=}\""; done
done
rm -r box again app/setup.iso
with_properties() {
	ovf 'ovf:href="disks/box.vmdk"' "$FILE" |
		sed "s,</VirtualSystem>,<ProductSection>$(printf '<Property key="%s"/>' "$@")</ProductSection>&," >app/box.ovf
}
with_properties Name name
refused app "differ only in case"
with_properties p{0..1024}
refused app "more than 1024 properties"

# packaging
ovf 'ovf:href="disks/box.vmdk"' "$FILE" | iconv -t UTF-16 >app/box.ovf
touch app/.DS_Store
imported app/box.ovf box box raw.img
for ending in tar tar.xz zip; do
	python3 -m "${ending%.xz}file" -c app.$ending app
	imported app.$ending box box raw.img
done
ovf 'ovf:href="disks/box.vmdk"' "$FILE" | sed 's,</Envelope>,<VirtualSystem ovf:id="b"/>&,' >app/box.ovf
refused app "--system: box,b"
[ "$(vd ova import --system box app box)" = box/box.vmx ] || die "--system"
rm -r box
ovf 'ovf:href="disks/box.vmdk"' "$FILE" >app/box.ovf
truncate -s 600 app/disks/box.vmdk
tar cf app.tar app
refused app.tar ": disks/box.vmdk"
ln -s .. app/up
ovf 'ovf:href="up/whole"' "$FILE" >app/box.ovf
refused app "no up/whole"
ovf 'ovf:href="disks/../../whole"' "$FILE" >app/box.ovf
refused app "is not a path inside the package"
ovf '' '' "$(for i in {1..1100}; do item "$i" 6; done)" >app/box.ovf
refused app "more than 1024 hardware items"
echo '<Envelope version="0.9"><Content/></Envelope>' >app/box.ovf
refused app "OVF 0.9"
echo "settings and packaging"

# --- what does harm ---
ovf 'ovf:href="box.vmdk"' "$FILE" >p/box.ovf
printf '%s\n' '# Disk DescriptorFile' version=1 CID=fffffffe parentCID=ffffffff 'createType="monolithicFlat"' \
	"RW 16384 FLAT \"../raw.img\" 0" >p/box.vmdk
refused p "leads out of the directory"
sed -i s,../raw.img,raw.img, p/box.vmdk
refused p "needs other files"
vd convert --as monosparse raw.img host.vmdk
python3 - <<'PY'                                                        # a parent outside
import os
d = open("host.vmdk", "rb").read()
d = d.replace(b"parentCID=ffffffff\n", b"parentCID=00000001\n", 1)
i = d.index(b'createType=')
d = d[:i] + b'parentFileNameHint="/etc/x.vmdk"\n' + d[i:].replace(b"\0" * 34, b"", 1)
open("p/box.vmdk", "wb").write(d)
PY
refused p "needs other files"
qemu-img create -q -f qcow2 -F raw -b "$DIR/raw.img" p/box.vmdk
refused p "is qcow2"
cp raw.img p/box.vmdk
refused p "no image that is known"
ln -sf "$DIR/whole" p/box.vmdk
refused p "no box.vmdk"
for name in ../whole /etc/passwd .hidden ''; do
	ovf "ovf:href=\"$name\"" "$FILE" >p/box.ovf
	refused p "is not a path inside the package"
done
{ echo '<?xml version="1.0"?><!DOCTYPE x [<!ENTITY a "aaaaaaaaaa"><!ENTITY b "&a;&a;&a;&a;">]>'
  ovf 'ovf:href="box.vmdk"' "$FILE" | sed 1d; } >p/box.ovf
refused p "document type"
ovf 'ovf:href="box.vmdk"' 'ovf:fileRef="file1" ovf:parentRef="vmdisk2"' >p/box.ovf
refused p "is a delta disk"
ovf 'ovf:href="box.vmdk"' "$FILE" | sed 's/VirtualSystem /VirtualSystemCollection /; s,/VirtualSystem>,/VirtualSystemCollection>,' >p/box.ovf
refused p "0 virtual systems, expected one"
ovf 'ovf:href="box.vmdk"' "$FILE" | sed 's,</Envelope>,<VirtualSystem ovf:id="b"/>&,' >p/box.ovf
refused p "2 virtual systems, expected one"
# blank ELEMENTS: a disk item without a HostResource.
blank() {
	echo "<Item><rasd:ElementName>Scratch</rasd:ElementName><rasd:InstanceID>8</rasd:InstanceID>$1"
	echo "<rasd:ResourceType>17</rasd:ResourceType></Item>"
}
ovf 'ovf:href="box.vmdk"' "$FILE" "$(blank "")" >p/box.ovf
refused p "'Scratch' (InstanceID 8) has no HostResource"
for units in 'byte*1024*1024' 'byte * 2^20' 'byte * 2^10 * 1024' MegaBytes; do
	ovf "" "" "$(blank "<rasd:AllocationUnits>$units</rasd:AllocationUnits><rasd:VirtualQuantity>3</rasd:VirtualQuantity>")" |
		sed /References/d >blank.ovf
	vd ova import blank.ovf blank >/dev/null
	[ "$(stat -c %s blank/box-flat.vmdk)" = 3145728 ] || die "a blank disk in $units"
	rm -r blank blank.ovf
done
for units in 'byte * 2^4294967316' 'byte * 2^18446744073709551636'; do # 20 more than 2^32 and 2^64
	ovf "" "" "$(blank "<rasd:AllocationUnits>$units</rasd:AllocationUnits>
		<rasd:VirtualQuantity>3</rasd:VirtualQuantity>")" | sed /References/d >blank.ovf
	refused blank.ovf "no valid size"
	rm blank.ovf
done
ovf 'ovf:href="box.vmdk"' "$FILE" | head -c 900 >p/box.ovf
refused p "not well-formed"
cp p/box.ovf p/other.ovf
refused p "several OVFs"
rm p/*
refused p "no OVF in it"
refused missing "No such file"
{ echo junk; noise 100000; } >bad.ova
refused bad.ova "bad.ova"
cp whole p/box.vmdk
ovf 'ovf:href="box.vmdk"' "$FILE" >p/box.ovf
tar cf bad.ova -C p box.ovf box.vmdk
head -c 100000 bad.ova >cut.ova
refused cut.ova "box.vmdk"
cp whole p/box.vmdk
if truncate -s 15T p/box.vmdk 2>/dev/null; then
	tar cf bad.ova --sparse -C p box.ovf box.vmdk
	refused bad.ova "needs 16492674416640 bytes, but only"
fi
cp whole p/box.vmdk
ln -s /etc/passwd p/link
tar cf bad.ova -C p box.ovf link
refused bad.ova "member 'link'"
tar cPf bad.ova "$DIR/whole"
refused bad.ova "member '/"
echo 'not a sum' >p/box.mf
refused p "is not a checksum line"
[ -z "$(find . -name '*~*')" ] || die "left: $(find . -name '*~*')"
echo "what does harm"
