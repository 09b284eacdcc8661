#!/bin/sh
# Launches the image files next to this script in a TDX guest, with the console on this terminal.
# Further arguments go to QEMU.
#
#   EMULATE=1       run without TDX hardware: slow, and without attestation
#   RESTRICT=1      block connections from the guest to the host and other machines
#   CPUS, MEMORY    guest size (default: @CPUS@ and @MEMORY@)
#   QGS             the host's quote generation service: vsock:CID:PORT or unix:PATH
#                   (default: vsock:2:4050)
#   UDP_PORT        UDP port to forward to the guest, whose program finds it in MOSAIK_PORT
#   UDP_ADDRESS     the host's IPv4 address for that port (default: 127.0.0.1; 0.0.0.0 for all)
#   PEERS           peers as ID@HOST:PORT,…, which the program finds in MOSAIK_PEERS
#   DATA_DISK       file of the data disk, if the image has one; created if it is missing
#   DATA_DISK_SIZE  size of a new data disk (default: 4G)
#   SSH_PORT        loopback port to forward to the guest's SSH server
#   QEMU            QEMU executable (default: qemu-system-x86_64)
#   ANY_QEMU=1      accept a QEMU older than 10.2, with which RTMR1 is not the predicted one
set -eu
here=$(cd "$(dirname "$0")" && pwd)
name=$here/@NAME@
has_disk=@HAS_DISK@
qemu=${QEMU:-qemu-system-x86_64}

fail() {
    printf '%s: %s\n' "${0##*/}" "$*" >&2
    exit 2
}
matches() { printf '%s\n' "$1" | LC_ALL=C grep -Eqx "$2"; }
# QEMU's options are separated by commas, and a double comma is a literal one.
escaped() { printf '%s\n' "$1" | sed 's/,/,,/g'; }

command -v "$qemu" >/dev/null || fail "$qemu is not installed; QEMU names another executable"

network=user,id=network
ssh=${SSH_PORT-@SSH@}
[ -z "$ssh" ] || network=$network,hostfwd=tcp:127.0.0.1:$ssh-:22
if [ -n "${UDP_PORT-}" ]; then
    { matches "$UDP_PORT" '[1-9][0-9]{0,4}' && [ "$UDP_PORT" -le 65535 ]; } ||
        fail "UDP_PORT is '$UDP_PORT', but should be a number from 1 to 65535"
    address=${UDP_ADDRESS:-127.0.0.1}
    matches "$address" '[0-9]+(\.[0-9]+){3}' || fail "UDP_ADDRESS is '$address', but should be an IPv4 address"
    network=$network,hostfwd=udp:$address:$UDP_PORT-:$UDP_PORT
    set -- -fw_cfg "name=opt/mosaik/port,string=$UDP_PORT" "$@"
fi
[ -z "${RESTRICT-}" ] || network=$network,restrict=on
peers=$(printf '%s' "${PEERS-}" | tr -s ' \t\r\n,' ',,,,,' | sed 's/^,//; s/,$//')
if [ -n "$peers" ]; then
    { matches "$peers," '([0-9A-Za-z]+(@[][0-9A-Za-z:._-]+:[0-9]+)?,)+' && [ "${#peers}" -le 4096 ]; } ||
        fail "PEERS is '$PEERS', but should be a list of ID@HOST:PORT with at most 4096 characters"
    set -- -fw_cfg "name=opt/mosaik/peers,string=$(escaped "$peers")" "$@"
fi

if [ -n "${EMULATE-}" ]; then
    set -- -accel tcg -cpu max -machine q35 "$@"
else
    version=$("$qemu" --version </dev/null | sed -n '1s/.*version \([0-9][0-9]*\.[0-9][0-9]*\).*/\1/p')
    if [ -z "$version" ]; then
        echo "${0##*/}: the version of $qemu is unknown; the predicted RTMR1 needs 10.2 or newer" >&2
    elif [ $((${version%.*} * 1000 + ${version#*.})) -lt 10002 ] && [ -z "${ANY_QEMU-}" ]; then
        fail "QEMU $version is too old: TDX guests need 10.1, and the predicted RTMR1 needs 10.2." \
            "Name a newer one in QEMU, or set ANY_QEMU=1 to try this one."
    fi
    service=${QGS:-vsock:2:4050}
    case $service in
    unix:* | /*)
        path=${service#unix:}
        [ -S "$path" ] || fail "QGS names $path, which is not a socket; is the quote generation service running?"
        path=$(printf '%s\n' "$path" | sed 's/["\\]/\\&/g')
        socket='{"type":"unix","path":"'$path'"}'
        ;;
    *)
        matches "$service" 'vsock:[0-9]+:[0-9]+' || fail "QGS is '$service', but should be vsock:CID:PORT or unix:PATH"
        service=${service#vsock:}
        socket='{"type":"vsock","cid":"'${service%:*}'","port":"'${service#*:}'"}'
        ;;
    esac
    set -- -accel kvm -cpu host \
        -object '{"qom-type":"tdx-guest","id":"tdx","quote-generation-socket":'"$socket}" \
        -machine q35,kernel-irqchip=split,confidential-guest-support=tdx "$@"
fi

disk=${DATA_DISK-}
if "$has_disk"; then
    [ -n "$disk" ] || fail "this image needs a data disk: set DATA_DISK to a file, which is created if it is missing"
    # QEMU would take the start of a relative name with a colon for a protocol.
    case $disk in /*) ;; *) disk=$PWD/$disk ;; esac
    if [ ! -e "$disk" ]; then
        # Format under another name, so that a failure leaves no disk without a file system.
        new=$(mktemp "$disk.XXXXXX") || fail "the data disk $disk cannot be created"
        if ! { truncate -s "${DATA_DISK_SIZE:-4G}" "$new" &&
            PATH=$PATH:/usr/sbin:/sbin mkfs.ext4 -q -m 0 "$new" </dev/null >&2 && mv -n "$new" "$disk"; }; then
            rm -f "$new"
            fail "the data disk $disk cannot be created; it takes mkfs.ext4 (e2fsprogs) and a DATA_DISK_SIZE such as 4G"
        fi
    fi
    [ -b "$disk" ] || { [ -f "$disk" ] && [ -s "$disk" ]; } ||
        fail "DATA_DISK names $disk, which is empty or not a file; a disk is created only under a new name"
    set -- -drive "file=$(escaped "$disk"),format=raw,if=none,id=data" -device virtio-blk-pci,drive=data "$@"
elif [ -n "$disk" ]; then
    fail "DATA_DISK is set, but this image was built without with_data_disk"
fi

exec "$qemu" -nodefaults -no-user-config -no-reboot -display none -serial stdio \
    -smp "${CPUS:-@CPUS@}" -m "${MEMORY:-@MEMORY@}" \
    -bios "$name-ovmf.fd" -kernel "$name-vmlinuz" -initrd "$name-initramfs.cpio.gz" \
    -append '@COMMAND_LINE@' \
    -netdev "$network" -device virtio-net-pci,netdev=network,romfile= "$@"
