#!/bin/sh
# Publishes a kernel update in a flat apt repository. Secure Boot is on, so the kernel is the stick's under a new name.
# Usage: publish-kernel.sh STICK REPOSITORY broken|working
set -eu
esp=$1@@1M kind=$3 work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$2"
umask 022

# build NAME [FIELD]
build() {
	mkdir -p "$work/$1/DEBIAN"
	printf '%s\n' "Package: $1" "Version: $version" 'Architecture: amd64' 'Maintainer: atoll' 'Description: test kernel' \
		${2+"$2"} >"$work/$1/DEBIAN/control"
	dpkg-deb --root-owner-group -Znone --build "$work/$1" .
}

if [ "$kind" = broken ]; then version=98; else version=99; fi
release=$version-amd64
root=$work/linux-image-$release
mkdir -p "$root/boot" "$root/DEBIAN"
mcopy -i "$esp" ::vmlinuz "$root/boot/vmlinuz-$release"
if [ "$kind" = broken ]; then
	# The package has no modules, so the initrd that Debian's hook builds cannot find the disk.
	mkdir -p "$root/usr/lib/modules/$release"
	printf 'CONFIG_RD_ZSTD=y\n' >"$root/boot/config-$release"
	hooks=.
else
	# The kernel looks for modules under its real name, which only the stick's initrd has. An exact copy gets no trial.
	mcopy -i "$esp" ::initrd.img "$root/boot/initrd.img-$release"
	truncate -s +512 "$root/boot/initrd.img-$release"
	hooks=^zz-
fi
cat >"$root/DEBIAN/postinst" <<END
#!/bin/sh
# atoll has a higher priority and nearly fills an emulated processor, so the hooks would take half an hour.
renice -n -15 \$\$
export DEB_MAINT_PARAMS="\$*"
exec run-parts --report --exit-on-error --regex=$hooks --arg=$release --arg=/boot/vmlinuz-$release /etc/kernel/postinst.d
END
chmod +x "$root/DEBIAN/postinst"
build "linux-image-$release"
build linux-image-amd64 "Depends: linux-image-$release"
dpkg-scanpackages . >Packages
