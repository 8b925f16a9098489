#!/bin/bash
# SPDX-License-Identifier: LGPL-2.1-or-later
# Tier: full
# A restored VM has the secret that its guest stored in the TPM, and the boot entry that it added.
# The guest is the UEFI shell, which talks to the TPM through the registers of its FIFO interface.
# shellcheck source=tests/system/vm-lib.sh
. "$(dirname "$0")/../vm-lib.sh"
for program in swtpm mformat; do command -v $program >/dev/null || skip "no $program"; done
[ -r /usr/share/OVMF/OVMF_CODE_4M.fd ] || skip "no OVMF"
cd "$T"

SECRET=5EC2E7C0FFEE4242
OWNER=40000001 INDEX=01500001 PASSWORD=00000009400000090000000000

# tpm COMMAND-CODE BODY: shell commands that run a TPM 2.0 command with an authorization area.
tpm()
{
	echo "mm FED40000 02 -MMIO -n"
	echo "mm FED40018 40 -MMIO -n"
	printf '8002%08X%s%s' $((10 + ${#2} / 2)) "$1" "$2" | sed 's/../mm FED40024 & -MMIO -n\n/g'
	echo "mm FED40018 20 -MMIO -n"
	echo "stall 2000000"
}

{
	echo "@echo -off"
	printf '%s\n' 'if not exist fs0:\stored then'
	tpm 0000012A "$OWNER${PASSWORD}0000000E${INDEX}000B0002000200000008" # NV_DefineSpace
	tpm 00000137 "$OWNER$INDEX${PASSWORD}0008${SECRET}0000"              # NV_Write
	printf '%s\n' 'bcfg boot add 0 fs0:\own.efi "Entry of the guest"' 'echo yes > fs0:\stored' else
	tpm 0000014E "$OWNER$INDEX${PASSWORD}00080000" # NV_Read
	for _ in $(seq 24); do echo "mm FED40024 -MMIO -n"; done
	printf '%s\n' endif "reset -s"
} | sed 's/$/\r/' >startup.nsh
truncate -s 8M esp.img
mformat -i esp.img ::
echo "not a program" >own.efi
mcopy -i esp.img startup.nsh own.efi ::

boot()
{
	timeout 600 hv run --accel tcg --net none "$1" </dev/null >console 2>err || fail "$(cat err console)"
}

mkfs.vmfs --size 600M lun.img >/dev/null
vmfs-fuse lun.img mnt
hv create win --dir mnt --memory 256 --firmware efi --tpm --system-image esp.img --disk-bus sata
boot mnt/win/win.vmx
grep -q "new TPM" err || fail "the first boot had a TPM already: $(cat err)"
vmfs backup run mnt/win/win.vmx repo
rm -r mnt/win
vmfs backup restore repo 1 mnt/restored
boot mnt/restored/win.vmx
grep -q "new TPM" err && fail "the restored VM has a new TPM"
grep -aq 'Entry of the guest' console || fail "the boot entry was not tried: $(cat console)"
response=$(sed -n 's/^0x\(..\)\r$/\1/p' console | tr -d '\n')
equal "${response:32}" $SECRET "the secret in the TPM's response $response"
vmfs-fuse -u mnt
