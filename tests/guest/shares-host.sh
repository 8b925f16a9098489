#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The first process of the guest of shares.sh.  The servers have an address on its loopback interface.
[ $$ = 1 ] || { echo "this runs only in the guest of shares.sh"; exit 2; }
set -eEuo pipefail
export PATH=/build/tools:/build/tests/interop:/usr/sbin:/usr/bin LC_ALL=C.UTF-8
SERVER=192.0.2.9
SECRET='a, b=c $ö'
trap 'echo "FAILED: line $LINENO: $BASH_COMMAND"' ERR
trap 'tail -n 8 /tmp/out /tmp/hostd.log; sleep 1; echo b >/proc/sysrq-trigger' EXIT
# shellcheck source=tests/guest/host-lib.sh
. /host-lib.sh

shows() { hv "${@:2}" --json >/tmp/out && jq -e "$1" /tmp/out >/dev/null; }
refused() { ! hv "${@:2}" >/tmp/out 2>&1 && grep -E -- "$1" /tmp/out; }
server_answers() { ip address add $SERVER/32 dev lo; }
server_is_silent() { ip address del $SERVER/32 dev lo; }
none_mounted() { ! grep -q lunette-targets /proc/mounts; }
all_online() { shows 'all(.targets[]; .state == "online")' backup target list; }

await()
{
	local end=$((SECONDS + 400))

	until "$@"; do
		[ $SECONDS -lt $end ] || return
		sleep 2
	done
}

configure()
{
	mkdir -p /run/{etc,samba,rpcbind} /var/lib/{nfs/sm,nfs/sm.bak,nfs/v4recovery,samba/private} \
		/var/{log,cache}/samba
	ln -s /run /var/run
	cp -a /etc/. /run/etc
	mount --bind /run/etc /etc
	printf '#!/bin/sh\nexec /sbin/modprobe -d /kernel "$@"\n' >/run/modprobe
	chmod +x /run/modprobe
	echo /run/modprobe >/proc/sys/kernel/modprobe
	printf '%s::/:/bin/false\n' root:x:0:0 _rpc:x:100:0 lunette:x:1000:0 nobody:x:65534:65534 >/etc/passwd
	printf '%s\n' root:x:0: nogroup:x:65534: >/etc/group
	echo '127.0.0.1 localhost host' >/etc/hosts
	echo 0123456789abcdef0123456789abcdef >/etc/machine-id
	hostname host
	mount -t ext4 /dev/vda /srv
	ip link set lo up
	ip address add 192.0.2.1/32 dev lo
	ip route add 192.0.2.0/24 dev lo
	server_answers
}

start_servers()
{
	install -d -o nobody /srv/{nfs4,nfs3}
	install -d -o lunette '/srv/smb/my vms'
	mkdir /srv/closed /etc/samba
	touch /var/lib/nfs/{etab,rmtab}
	/run/modprobe nfsd
	mount -t nfsd nfsd /proc/fs/nfsd
	rpcbind
	rpc.statd --no-notify
	exportfs -i -o rw,fsid=0,root_squash,no_subtree_check 192.0.2.0/24:/srv
	rpc.mountd
	rpc.nfsd --grace-time 10 2
	printf '%s\n' '[global]' 'load printers = no' '[backup]' 'path = /srv/smb' 'read only = no' >/etc/samba/smb.conf
	printf '%s\n' "$SECRET" "$SECRET" | smbpasswd -as lunette
	smbd
	HOME=/tmp rclone --config /dev/null serve restic --addr 127.0.0.1:8000 /srv/offsite 2>/tmp/rclone.log &
}

start_hostd()
{
	lunette-hostd --foreground 2>>/tmp/hostd.log &
	HOSTD=$!
	await hv host status >/dev/null 2>&1
}

# scatter BYTES: writes enough separate areas for a backup to copy them in parallel.
scatter()
{
	local mib

	for mib in 0 2 4 6 8 10; do
		dd if=/dev/urandom of=/tmp/disk.img bs="$1" count=1 seek=${mib}M oflag=seek_bytes \
			conv=notrunc status=none
	done
}

# restores JOB [VM]: the newest backup has the bytes of the disk.
restores()
{
	hv backup restore "$(hv backup list --job "$@" --json | jq -r '.backups[-1].backup')" --name copy
	cmp /srv/vms/copy/*-flat.vmdk /tmp/disk.img
	hv delete --yes copy
}

boot
configure
exec </dev/null > >(cat) 2>&1 # not a terminal, so no prompts and no progress bars
start_servers
start_hostd
vmfs format --size 2G -L ds /srv/lun.img >/dev/null
hv datastore add ds /srv/lun.img --mountpoint /srv/vms -o rw,exclusive
truncate -s 12M /tmp/disk.img
scatter 512K
hv create web --dir /srv/vms -i /tmp/disk.img -m 16 --register

step "what a server refuses leaves nothing behind"
refused 'No such file|denied' backup target add bad nfs://$SERVER/missing
refused 'write access' backup target add bad nfs://$SERVER/closed
refused 'Permission denied' backup target add bad smb://$SERVER/backup --user lunette --share-password-file <(echo no)
none_mounted

hv backup target add nfs4 nfs://$SERVER/nfs4
hv backup target add nfs3 nfs://$SERVER:2049/srv/nfs3 --options vers=3
hv backup target add smb "smb://$SERVER/backup/my vms" --user lunette --share-password-file <(echo "$SECRET")
refused 'Permission denied' backup target set smb --share-password-file <(echo no)
grep lunette-targets /proc/mounts
for name in smb nfs4 nfs3; do
	step "$name: backups, a merge and a restore"
	hv backup job add $name $name --all --schedule manual --keep 1
	hv backup run $name
	scatter 64K
	snapwrite /tmp/disk.img /srv/vms/web/web.vmdk
	shows '.backups[0].full == false' backup run $name
	shows '[.backups[].full] == [true]' backup list --job $name
	shows '.configs[0].number == 2' backup site list $name
	restores $name
done
! grep -rF "$SECRET" /srv/{smb,nfs3,nfs4} /var/lib/lunette/*.log /tmp/hostd.log || false

step "the off-site copy of one share is fetched into another"
echo "$SECRET" >/tmp/password
await hv backup offsite add copy rest:http://127.0.0.1:8000/ --password-file /tmp/password
hv backup offsite send copy nfs3
hv backup offsite fetch copy smb
restores nfs3@smb
hv backup offsite send copy smb

step "the server gets its files back from a copy, so the mount is stale"
cp -a /srv/nfs3 /srv/copy
rm -r /srv/nfs3
mv /srv/copy /srv/nfs3
await all_online

step "the server stops answering during two backups"
hv backup job add local /srv/local --all --schedule manual
runs=()
for name in smb nfs4; do
	hv create $name --dir /srv/vms -i /tmp/disk.img -m 16 --register
	hv backup job set $name --rate 256K --stall-timeout 20
done
for name in smb nfs4; do
	hv backup run $name $name &
	runs+=($!)
done
await compgen -G '/srv/nfs4/nfs4/nfs4-*/*.vmdk'
await compgen -G '/srv/smb/my vms/smb/smb-*/*.vmdk'
server_is_silent
hv backup run local web
for pid in "${runs[@]}"; do ! wait "$pid" || false; done
for name in smb nfs4; do await shows '.snapshots == []' snapshot list $name; done
shows 'all(.targets[]; .state == "offline")' backup target list
shows '.incomplete and [.backups[].job] == ["local"]' backup list web
shows '.incomplete and .backups == []' backup list --job smb

step "it answers again"
server_answers
await all_online
for name in smb nfs4; do
	hv backup job set $name --rate 0 --stall-timeout 300
	await hv backup run $name $name
	restores $name $name
done

step "the host starts while the server is down"
kill $HOSTD
wait $HOSTD || true
umount /run/lunette-targets/*
rm -r /run/lunette-targets
server_is_silent
start_hostd
await shows 'all(.targets[]; .error | contains("cannot mount"))' backup target list
server_answers
await all_online

step "a read-only share shows its backups without a job"
for name in smb nfs4 nfs3; do
	hv backup job remove $name
	hv backup target set $name --options "ro$([ $name != nfs3 ] || echo ,vers=3)"
	grep -q "lunette-targets/$name [a-z4]* ro," /proc/mounts
	restores $name@$name ${name/nfs3/web} # the VM with the last content of the disk
	hv backup target remove $name
done
await none_mounted
echo "all steps passed"
