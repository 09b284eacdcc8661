#!/bin/busybox sh
# Prepares the guest and runs the program. The guest ends when the program does.
b=/bin/busybox
$b mkdir -p /proc /sys /dev /run /tmp /root
$b mount -t proc proc /proc
$b mount -t sysfs sysfs /sys
$b mount -t devtmpfs devices /dev
exec </dev/console >/dev/console 2>&1
$b mkdir -p /dev/pts /dev/shm
$b mount -t devpts terminals /dev/pts
$b mount -t tmpfs -o mode=1777 memory /dev/shm
$b mount -t tmpfs -o mode=1777 memory /tmp
for module in /image/modules/*.ko; do
    [ -e "$module" ] && { $b insmod "$module" || echo "image: $module was not loaded"; }
done
# Where the kernel answers requests for evidence.
[ -d /sys/kernel/config ] && $b mount -t configfs config /sys/kernel/config
disk=
if [ -e /image/disk ]; then
    disk=$($b cat /image/disk)
    stop() {
        echo "image: the program was not started: $1"
        $b poweroff -f
        exit 1
    }
    [ -b /dev/vda ] || stop "there is no data disk (a virtio block device) for $disk"
    # The host can write anything to the disk, including links to the guest's own files.
    $b mount -t ext4 -o nodev,nosuid,noexec,nosymfollow,errors=remount-ro /dev/vda "$disk" ||
        stop "the data disk cannot be mounted at $disk; it must hold an ext4 file system"
fi
. /image/host
$b ip link set lo up
case " $($b cat /proc/cmdline) " in
*" ip=dhcp "*)
    for card in /sys/class/net/*; do
        card=${card##*/}
        [ "$card" = lo ] && continue
        $b ip link set "$card" up
        $b udhcpc -i "$card" -s /image/dhcp -t 5 -T 2 -n -q || echo "image: $card has no address"
    done
    ;;
esac
# For those who gave a key; the root file system must bring the server.
if [ -e /root/.ssh/authorized_keys ]; then
    server=
    for one in /usr/sbin/sshd /usr/sbin/dropbear; do [ -x "$one" ] && server=$one; done
    case $server in
    '') echo "image: there is no SSH server" ;;
    */sshd) $b mkdir -p /run/sshd && /usr/bin/ssh-keygen -A && $server ;;
    */dropbear) $b mkdir -p /etc/dropbear && $server -R -s ;;
    esac
fi
/bin/busybox sh /image/run
echo "image: the program ended with status $?"
[ -z "$disk" ] || $b umount -r "$disk"
$b sync
$b poweroff -f
