#!/bin/sh
# Launches the image files next to this script in a TDX guest, with the console on this terminal.
# Further arguments go to QEMU.
#
#   EMULATE=1       run without TDX hardware: slow, and without attestation
#   RESTRICT=1      block connections from the guest to the host and other machines
#   CPUS, MEMORY    guest size (default: @CPUS@ and @MEMORY@)
#   SSH_PORT        loopback port to forward to the guest's SSH server
#   QEMU            QEMU executable (default: qemu-system-x86_64)
set -eu
here=$(cd "$(dirname "$0")" && pwd)
name=$here/@NAME@
network=user,id=network
ssh=${SSH_PORT-@SSH@}
[ -z "$ssh" ] || network=$network,hostfwd=tcp:127.0.0.1:$ssh-:22
[ -z "${RESTRICT-}" ] || network=$network,restrict=on
if [ -n "${EMULATE-}" ]; then
    set -- -accel tcg -cpu max -machine q35 "$@"
else
    set -- -accel kvm -cpu host \
        -object '{"qom-type":"tdx-guest","id":"tdx","quote-generation-socket":{"type":"vsock","cid":"2","port":"4050"}}' \
        -machine q35,kernel-irqchip=split,confidential-guest-support=tdx "$@"
fi
exec "${QEMU:-qemu-system-x86_64}" -nodefaults -no-user-config -no-reboot -display none -serial stdio \
    -smp "${CPUS:-@CPUS@}" -m "${MEMORY:-@MEMORY@}" \
    -bios "$name-ovmf.fd" -kernel "$name-vmlinuz" -initrd "$name-initramfs.cpio.gz" \
    -append '@COMMAND_LINE@' \
    -netdev "$network" -device virtio-net-pci,netdev=network,romfile= "$@"
