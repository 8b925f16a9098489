#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# The main job, from an empty LUN to a machine that ran from it.  Sourced by quickstart, which has set
# SRC, BUILD and OBJ and defined die().
# shellcheck disable=SC2154

LUN_BYTES=8G
NAME=first
DATA_DISK=256M
RUN_LIMIT_S=600         # a guest that says nothing more is stopped

WORK='' MNT='' LUN='' FUSE_PID='' HV_PID=''
KEEP=0 DEVICE='' DESTROY=0
STEP=0 STEP_NAME='' STEP_START='' JOB_START=''

now_ms()
{
	local t=${EPOCHREALTIME/[.,]/}

	echo $((t / 1000))
}

seconds()
{
	printf '%d.%02d s' $(($1 / 1000)) $(($1 % 1000 / 10))
}

step()
{
	STEP=$((STEP + 1))
	STEP_NAME=$1
	STEP_START=$(now_ms)
	printf '\n[%d] %s\n' "$STEP" "$1"
}

evidence()
{
	sed 's/^/    /'
}

done_step()
{
	printf '    done in %s\n' "$(seconds $(($(now_ms) - STEP_START)))"
}

# The command, its output as evidence; a failure ends the job.
show()
{
	local log=$WORK/step.log

	echo "    \$ $*"
	if ! "$@" >"$log" 2>&1; then
		evidence <"$log"
		die "step $STEP ($STEP_NAME) failed: $*"
	fi
	evidence <"$log"
}

unmount()
{
	if mountpoint -q "$MNT"; then
		fusermount3 -u "$MNT" 2>/dev/null || umount "$MNT" || return 1
	fi
}

# Waits for the volume's process; its exit status says whether it could put everything away.
end_fuse()
{
	local rc=0

	[ -n "$FUSE_PID" ] || return 0
	wait "$FUSE_PID" || rc=$?
	FUSE_PID=''
	return "$rc"
}

cleanup()
{
	local rc=$?

	set +e
	trap - EXIT INT TERM
	if [ -n "$HV_PID" ]; then
		kill "$HV_PID" 2>/dev/null
		kill "$HV_PID" 2>/dev/null
		wait "$HV_PID" 2>/dev/null
	fi
	if [ -n "$MNT" ] && mountpoint -q "$MNT"; then
		unmount || umount -l "$MNT"
	fi
	if [ -n "$FUSE_PID" ]; then
		kill "$FUSE_PID" 2>/dev/null
		wait "$FUSE_PID" 2>/dev/null
	fi
	if [ -n "$WORK" ]; then
		rm -f "$WORK/data.img" "$WORK/data.raw" "$WORK/payload" "$WORK/step.log"
		rmdir "$MNT" 2>/dev/null
		[ "$KEEP" = 1 ] || rm -f "$WORK/lun.img"
	fi
	exit "$rc"
}

# A device that holds anything at all isn't formatted unless that was asked for.
check_device()
{
	local found

	[ -b "$DEVICE" ] || [ -f "$DEVICE" ] || die "$DEVICE is neither a block device nor a file"
	if [ -b "$DEVICE" ] && lsblk -nro MOUNTPOINTS "$DEVICE" 2>/dev/null | grep -q .; then
		die "$DEVICE or a part of it is mounted"
	fi
	found=$(wipefs -n "$DEVICE" 2>/dev/null)
	if [ -n "$found" ] || ! cmp -s -n 4194304 "$DEVICE" /dev/zero; then
		if [ "$DESTROY" = 0 ]; then
			[ -z "$found" ] || echo "$found" >&2
			die "$DEVICE is not empty; use --yes-destroy to erase it"
		fi
		wipefs -aq "$DEVICE" || die "$DEVICE can't be cleared"
	fi
}

job_options()
{
	while [ $# -gt 0 ]; do
		case $1 in
		--device)
			[ $# -gt 1 ] || die "--device takes a device"
			DEVICE=$2
			shift
			;;
		--device=*) DEVICE=${1#*=} ;;
		--yes-destroy) DESTROY=1 ;;
		--keep) KEEP=1 ;;
		*) die "unknown option $1 (see --help)" ;;
		esac
		shift
	done
}

step_format()
{
	step "format the LUN"
	if [ -n "$DEVICE" ]; then
		LUN=$DEVICE
	else
		LUN=$WORK/lun.img
		rm -f "$LUN"
		truncate -s "$LUN_BYTES" "$LUN"
	fi
	show "$BUILD/mkfs.vmfs" -L quickstart "$LUN"
	show "$BUILD/vmfs" info "$LUN"
	done_step
}

step_mount()
{
	local i

	step "mount the volume"
	echo "    \$ $BUILD/vmfs-fuse -f $LUN $MNT &"
	"$BUILD/vmfs-fuse" -f "$LUN" "$MNT" >"$WORK/fuse.log" 2>&1 </dev/null &
	FUSE_PID=$!
	for ((i = 0; i < 300; i++)); do
		mountpoint -q "$MNT" && break
		kill -0 "$FUSE_PID" 2>/dev/null || break
		sleep 0.1
	done
	if ! mountpoint -q "$MNT"; then
		evidence <"$WORK/fuse.log"
		die "step $STEP ($STEP_NAME) failed: the volume didn't appear at $MNT"
	fi
	show df -h "$MNT"
	done_step
}

step_create()
{
	step "create a VM with a system disk and a data disk"
	show "$BUILD/hv" create "$NAME" --dir "$MNT" --system-image "$OBJ/guest/guest.img" \
		--disk "$DATA_DISK:thin" --memory 256 --cpus 1
	show ls -ls "$MNT/$NAME"
	done_step
}

step_run()
{
	local rc=0 console=$WORK/console.log

	step "boot the VM from the volume; it fills the data disk and powers off"
	echo "    \$ $BUILD/hv run $MNT/$NAME/$NAME.vmx"
	timeout "$RUN_LIMIT_S" "$BUILD/hv" run --grace 3 "$MNT/$NAME/$NAME.vmx" \
		</dev/null >"$console" 2>"$WORK/hv.log" &
	HV_PID=$!
	wait "$HV_PID" || rc=$?
	HV_PID=''
	evidence <"$WORK/hv.log"
	tr -d '\r' <"$console" | grep -a '^LUNETTE-GUEST: ' | evidence || true
	SUM=$(tr -d '\r' <"$console" | sed -n 's/^LUNETTE-GUEST: data ok sha256=\([0-9a-f]\{64\}\) .*/\1/p')
	if [ "$rc" != 0 ] || [ -z "$SUM" ]; then
		tr -d '\r' <"$console" | tail -n 20 | evidence
		die "step $STEP ($STEP_NAME) failed: hv's exit status $rc, console in $console"
	fi
	done_step
}

step_unmount()
{
	local rc=0

	step "unmount"
	show fusermount3 -u "$MNT"
	end_fuse || rc=$?
	[ ! -s "$WORK/fuse.log" ] || evidence <"$WORK/fuse.log"
	[ "$rc" = 0 ] || die "step $STEP ($STEP_NAME) failed: vmfs-fuse's exit status $rc"
	done_step
}

step_fsck()
{
	step "check the volume"
	show "$BUILD/vmfs-fsck" -n "$LUN"
	done_step
}

step_compare()
{
	local sum

	step "read the guest's data from the unmounted LUN"
	show "$BUILD/vmfs" get "$LUN" "/$NAME/${NAME}_1-flat.vmdk" "$WORK/data.img"
	show debugfs -R "dump /payload $WORK/payload" "$WORK/data.img"
	sum=$(sha256sum <"$WORK/payload")
	sum=${sum%% *}
	echo "    guest: $SUM"
	echo "    here:  $sum"
	[ "$sum" = "$SUM" ] || die "step $STEP ($STEP_NAME) failed: the checksums differ"
	done_step
}

step_copy()
{
	step "copy a virtual disk to the volume"
	head -c 8M /dev/urandom >"$WORK/data.raw"
	show "$BUILD/vdisk" convert "$WORK/data.raw" "$MNT/$NAME.vmdk"
	show ls -ls "$MNT"
	done_step
}

step_read_back()
{
	step "read the disk from the unmounted LUN"
	show "$BUILD/vdisk" convert --from-volume "$LUN" "/$NAME.vmdk" "$WORK/data.img"
	show cmp "$WORK/data.raw" "$WORK/data.img"
	done_step
}

# Works in the directory $1.
begin_job()
{
	WORK=$1
	MNT=$WORK/mnt
	mkdir -p "$WORK"
	if mountpoint -q "$MNT"; then
		die "$MNT is still mounted, by another quickstart?"
	fi
	mkdir -p "$MNT"
	[ -z "$DEVICE" ] || check_device
	trap cleanup EXIT
	trap 'exit 130' INT
	trap 'exit 143' TERM
	JOB_START=$(now_ms)
}

end_job()
{
	printf '\nAll of it worked, in %s.\n' "$(seconds $(($(now_ms) - JOB_START)))"
	if [ "$KEEP" = 1 ]; then
		echo "The volume is kept: $LUN"
	fi
}

storage_job()
{
	begin_job "$1"
	step_format
	step_mount
	step_copy
	step_unmount
	step_fsck
	step_read_back
	end_job
}

main_job()
{
	begin_job "$1"
	if [ -z "${GUEST_READY:-}" ]; then
		step "assemble the guest from Debian's packages (cached)"
		show "$SRC/scripts/build-guest-image" "$OBJ/guest"
		done_step
	fi
	step_format
	step_mount
	step_create
	step_run
	step_unmount
	step_fsck
	step_compare
	end_job
}
