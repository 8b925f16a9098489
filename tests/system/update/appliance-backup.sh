#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full, exclusive
# The appliance backs up to Samba and off-site, sends mail, and starts a VM from the share.
PATH=$PATH:/usr/sbin hash smbd rclone || exit 77
# shellcheck source=tests/system/update/appliance-lib.sh
. "$(dirname "$0")/appliance-lib.sh"
SERVER=10.0.2.2 # QEMU's address for the loopback interface of this test's namespace

start_samba()
{
	mkdir "$T/nas" "$RUN/samba"
	{
		echo '[global]'
		printf "%s = $RUN/samba\n" {lock,state,cache,pid}' directory' {private,ncalrpc}' dir'
		printf '%s\n' 'interfaces = 127.0.0.1' 'load printers = no' "log file = $T/samba.log"
		printf '%s\n' '[backup]' "path = $T/nas" 'read only = no'
	} >"$T/smb.conf"
	cat "$T/password"{,} | smbpasswd -c "$T/smb.conf" -as root
	unshare --pid --kill-child /usr/sbin/smbd --foreground --configfile "$T/smb.conf" </dev/null &
}

step "servers"
openssl rand -hex 8 >"$T/password"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=server \
	-addext subjectAltName=IP:$SERVER -keyout "$T/tls.key" -out "$T/tls.crt" 2>/dev/null
start_samba
rclone --config /dev/null serve restic --addr 127.0.0.1:8001 --append-only "$T/remote" 2>"$T/rclone.log" &
/usr/bin/python3 "$SRC/tests/system/admin/notification_servers.py" "$T" 2>"$T/servers.log" &

step "boot"
new_medium
echo "ssh_key=$(<"$T/key.pub")" | mcopy -i "$T/disk1.img@@1M" - ::lunette.conf
"$MKFS" --size 2G -L ds "$T/ds.img" >/dev/null
HARDWARE=(-device "virtio-blk,drive=medium,bootindex=0" -drive "file=$T/ds.img,format=raw,if=none,id=ds"
	-device "virtio-blk,drive=ds,serial=ds")
start_qemu
await box_succeeds hv host status
counter_image "$T/web.img"
dd if=<(noise) iflag=fullblock of="$T/web.img" bs=1M seek=3 count=1 status=none
tar -C "$T" -c password tls.crt web.img | box tar -x
box "hv datastore add ds /dev/disk/by-id/virtio-ds -o rw,exclusive
	hv create web --dir ds -i web.img -m 16 --register"

step "a run with an off-site copy and a report"
box "hv backup target add nas smb://$SERVER/backup --user root --share-password-file password --password-file password
	hv backup offsite add vault rest:http://$SERVER:8001/ --password-file password
	hv alarm target add ops ops@example.org --smtp smtp://$SERVER:587 --ca tls.crt --reports \
		--user me@example.org --password-file <(echo mail secret)
	hv alarm target test ops
	hv backup job add nightly nas --all --schedule manual --offsite vault
	hv backup run nightly
	hv backup offsite verify vault"
await grep -rq --include='*.received' '1 of 1 VMs backed up' "$T"

step "an instant restore"
backup=$(box hv backup list web --json | jq -r '.backups[-1].backup')
box "hv backup restore $backup --name copy --instant --no-move
	hv backup finish copy
	hv stop --hard copy
	cmp $DS/copy/*-flat.vmdk web.img"

step "power off"
power_off
"$FSCK" -n "$T/ds.img"
