#!/bin/sh
# Builds the Debian root file system of an installer image. The result does not depend on the hub, so it is cached.
# Usage, in mount and PID namespaces of its own: debian.sh ROOT SUITE KERNEL MIRROR SECURITY_MIRROR [PACKAGE...]
# KERNEL is stable or backports. The file ./mirror-key.gpg, unless empty, has further keys that may sign the mirrors.
set -eu
root=$1 suite=$2 kernel=$3 mirror=$4 security=$5
shift 5
umask 022
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
unset TMPDIR

cat /usr/share/keyrings/debian-archive-keyring.gpg mirror-key.gpg >keyring.gpg
debootstrap --force-check-gpg --keyring="$PWD/keyring.gpg" --variant=minbase --include=ca-certificates "$suite" "$root" "$mirror"
[ ! -s mirror-key.gpg ] || install -m 644 mirror-key.gpg "$root/etc/apt/trusted.gpg.d/atoll-mirror.gpg"

# Debian's indexes expire after a week, which a frozen mirror outlives. From Debian's servers, an old index is a replay.
source_line() {
	case $1 in
	*://deb.debian.org/* | *://security.debian.org/*) echo "deb $1 $2 main non-free-firmware" ;;
	*) echo "deb [check-valid-until=no] $1 $2 main non-free-firmware" ;;
	esac
}
{
	source_line "$mirror" "$suite"
	source_line "$security" "$suite-security"
} >"$root/etc/apt/sources.list"
if [ "$kernel" = backports ]; then
	source_line "$mirror" "$suite-backports" >>"$root/etc/apt/sources.list"
	# A pin, so that later kernels can also take their dependencies and firmware from there.
	cat >"$root/etc/apt/preferences.d/atoll-kernel" <<-END
		Package: src:linux src:linux-signed-amd64 src:linux-base src:firmware-nonfree
		Pin: release n=$suite-backports
		Pin-Priority: 500
	END
fi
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
	shim-signed grub-efi-amd64 grub-efi-amd64-signed efibootmgr smartmontools "$@"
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
