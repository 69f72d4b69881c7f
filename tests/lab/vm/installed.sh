#!/bin/sh
# Turns a small Debian into one that boots its own kernel, and has a newer kernel waiting in a local apt repository.
# Usage: installed.sh DEBIAN.TAR UNUSED_MODULE_DIRECTORY...    Writes root.tar and loader/ to the working directory.
set -eu
mkdir -p root/srv/updates loader/EFI/BOOT
tar -C root -xf "$1"
shift
inside() { DEBIAN_FRONTEND=noninteractive LC_ALL=C TMPDIR=/tmp chroot root "$@"; }

# shellcheck disable=SC2016 # the variables are apt's
apt-get indextargets --format 'deb $(REPO_URI) $(CODENAME) main' 'Created-By: Packages' 'Component: main' 'Origin: Debian' |
	sort -u >root/etc/apt/sources.list
cp /etc/hosts /etc/resolv.conf root/etc/
echo force-unsafe-io >root/etc/dpkg/dpkg.cfg.d/build
inside apt-get update
inside apt-get install -y --no-install-recommends curl sudo initramfs-tools linux-base zstd grub-efi-amd64-bin
printf 'MODULES=list\nCOMPRESSLEVEL=1\nRESUME=none\n' >root/etc/initramfs-tools/conf.d/small
printf 'virtio_pci\nvirtio_blk\ncrc32c_generic\next4\n' >>root/etc/initramfs-tools/modules
echo '/dev/vda / ext4 defaults 0 1' >root/etc/fstab

# The two newest kernels are repacked without compression and unused drivers, which saves an emulated processor minutes.
# Mirrors drop old versions of linux-image-amd64, so lab-kernel plays its part.
version=0
for kernel in $(apt-cache pkgnames linux-image- | grep -E '^linux-image-[0-9][-+.0-9deb]*-amd64$' | sort -V | tail -n 2); do
	version=$((version + 1))
	apt-get download "$kernel"
	dpkg-deb --raw-extract "$kernel"_*.deb "$kernel"
	for unused; do
		find "$kernel" -path "*/modules/*/kernel/$unused" -prune -exec rm -r {} +
	done
	mkdir -p meta/DEBIAN
	printf 'Package: lab-kernel\nVersion: %s\nArchitecture: all\nMaintainer: atoll\nDepends: %s\nDescription: newest kernel\n' \
		"$version" "$kernel" >meta/DEBIAN/control
	dpkg-deb -Znone --build "$kernel" root/srv/updates/kernel.deb
	dpkg-deb -Znone --build meta root/srv/updates/meta.deb
	[ "$version" = 2 ] || inside dpkg -i /srv/updates/kernel.deb /srv/updates/meta.deb
	rm -r "$kernel" "$kernel"_*.deb
done
[ "$version" = 2 ] || { echo "apt knows fewer than two of Debian's kernels" >&2; exit 1; }
(cd root/srv/updates && dpkg-scanpackages . >Packages)
echo 'deb [trusted=yes] file:/srv/updates ./' >root/etc/apt/sources.list

# The kernel's package points these two links at the newest kernel.
cat >root/tmp/grub.cfg <<END
search.file /etc/debian_version root
linux /vmlinuz root=/dev/vda console=ttyS0 quiet net.ifnames=0 no_timer_check tsc=reliable
initrd /initrd.img
boot
END
inside grub-mkimage -O x86_64-efi -p / -c /tmp/grub.cfg ext2 search_fs_file linux boot >loader/EFI/BOOT/BOOTX64.EFI
rm root/etc/dpkg/dpkg.cfg.d/build
tar -C root --exclude='./var/cache/apt/*' --exclude='./var/lib/apt/lists/*' -cf root.tar .
rm -r root meta
