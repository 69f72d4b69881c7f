#!/bin/sh
# Builds the Debian root file system of an installer image. The result does not depend on the hub, so it is cached.
# Usage, in mount and PID namespaces of its own: debian.sh ROOT SUITE MIRROR SECURITY_MIRROR [PACKAGE...]
set -eu
root=$1 suite=$2 mirror=$3 security=$4
shift 4
umask 022
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
unset TMPDIR

debootstrap --force-check-gpg --variant=minbase --include=ca-certificates "$suite" "$root" "$mirror"
cat >"$root/etc/apt/sources.list" <<END
deb $mirror $suite main non-free-firmware
deb $security $suite-security main non-free-firmware
END
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod +x "$root/usr/sbin/policy-rc.d"
# Otherwise the initramfs would wait for the build machine's swap device.
mkdir -p "$root/etc/initramfs-tools/conf.d"
printf 'RESUME=none\nFSTYPE=ext4\nCOMPRESSLEVEL=3\n' >"$root/etc/initramfs-tools/conf.d/atoll"
mount -t proc proc "$root/proc"

apt() { chroot "$root" apt-get -qy --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "$@"; }
apt update --error-on=any
apt upgrade
apt install systemd-sysv systemd-timesyncd udev dbus kmod iproute2 curl fdisk e2fsprogs dosfstools zstd initramfs-tools \
	shim-signed grub-efi-amd64 grub-efi-amd64-signed efibootmgr "$@"
# Last, because the kernel builds the initramfs, and resolved replaces the resolv.conf that apt needs here.
apt install linux-image-amd64 systemd-resolved
apt clean
# Updates must also reach EFI/BOOT, from which a machine starts when its firmware has lost the boot entry.
echo 'grub-efi-amd64 grub2/force_efi_extra_removable boolean true' | chroot "$root" debconf-set-selections
umount "$root/proc"

# Nothing may identify the build machine, or be shared by the machines that the image installs.
cd "$root"
rm -rf usr/sbin/policy-rc.d var/lib/apt/lists/* var/lib/dbus/machine-id var/lib/systemd/random-seed etc/ssh/ssh_host_* \
	etc/hostname etc/.resolv.conf*
find var/log -type f -delete
: >etc/machine-id
ln -sf ../run/systemd/resolve/resolv.conf etc/resolv.conf
