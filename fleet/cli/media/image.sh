#!/bin/bash
# Makes ./image from a Debian root and ./files, which has the scripts, the binary and the hub's address. Nothing is
# mounted, and no block device is opened.
# Usage: image.sh DEBIAN_ROOT
set -euo pipefail
umask 022
readonly here=/usr/local/lib/atoll-media esp_mib=128
args=$(cat files/kernel-args)

cp -al "$1" root
cp -al files root$here
chmod 755 root$here
mkdir -p root/boot/efi root/boot/grub
# put replaces a file instead of writing to it, because the cache has a hard link to it.
put() { mkdir -p "root${1%/*}" && rm -f "root$1" && cat >"root$1"; }

put /etc/default/grub.d/atoll.cfg <<END
GRUB_TIMEOUT=0
GRUB_CMDLINE_LINUX="$args"
END
put /etc/systemd/network/80-atoll-lan.network <<END
[Match]
Name=en* eth*

[Network]
DHCP=yes
LLMNR=no
# The node needs its address while the router is down, and atoll adds the virtual IP and routes.
KeepConfiguration=yes

[DHCPv4]
ClientIdentifier=mac
UseHostname=no
END
put /etc/systemd/networkd.conf.d/atoll.conf <<END
[Network]
ManageForeignRoutes=no
ManageForeignRoutingPolicyRules=no
END
put /etc/systemd/system/atoll-spare.service <<END
[Unit]
Description=atoll: wait for approval at the hub
After=network.target

[Service]
Environment=HOME=/root
ExecStart=$here/on-screen $here/start-spare
Restart=on-failure
RestartSec=10s

[Install]
WantedBy=multi-user.target
END
put /etc/systemd/system/atoll-kernel-trial.service <<END
[Unit]
Description=atoll: keep a new kernel once the node has rejoined its site
Before=atoll.service

[Service]
Environment=HOME=/root
ExecStartPre=$here/kernel-trial report
ExecStart=$here/kernel-trial await

[Install]
WantedBy=multi-user.target
END
for hook in /etc/kernel/postinst.d/zz-atoll-trial /etc/initramfs/post-update.d/atoll-trial; do
	printf '#!/bin/sh\nexec %s/kernel-trial arm >&2\n' $here | put $hook
	chmod 755 root$hook
done
ln -s $here/grub-entry root/etc/grub.d/09_atoll
chroot root systemctl -q enable systemd-networkd.service atoll-spare.service atoll-kernel-trial.service
# atoll calls smartctl itself, and smartd fails on a machine without a disk that it knows.
chroot root systemctl -q mask smartmontools.service
# No account has a password, and a login prompt would clear the code from the screen.
chroot root systemctl -q mask getty@.service serial-getty@.service getty-static.service

# The kernel finds the stick by its partition's ID, since an interrupted copy has the same file system ID.
id=$(cat /proc/sys/kernel/random/uuid)
mkdir -p esp/EFI/BOOT esp/EFI/debian
cp root/usr/lib/shim/shimx64.efi.signed esp/EFI/BOOT/BOOTX64.EFI
cp root/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed esp/EFI/BOOT/grubx64.efi
cp root/vmlinuz root/initrd.img esp/
cat >esp/EFI/debian/grub.cfg <<END
if search --no-floppy --file --set=installed /atoll-installed; then
	echo "atoll is installed already. Starting from the disk."
	configfile (\$installed)/EFI/debian/grub.cfg
fi
clear
echo "Starting the atoll installer."
linux /vmlinuz root=PARTUUID=$id ro quiet $args fsck.mode=skip init=$here/install-disk
initrd /initrd.img
boot
END

root_mib=$(($(du -sm root | cut -f1) * 21 / 20 + 96))
truncate -s $((esp_mib + root_mib + 2))M image
sfdisk -q --no-reread --no-tell-kernel image <<END
label: gpt
start=1MiB, size=${esp_mib}MiB, type=uefi
size=${root_mib}MiB, type=linux, uuid=$id, name=atoll-installer
END
mformat -i image@@1M -F -T $((esp_mib * 2048)) -h 64 -s 32 -c 1 -v ATOLL ::
mcopy -i image@@1M -s esp/* ::
# With a checksum seed, each machine can change the file system's ID without rewriting the metadata.
mke2fs -qF -t ext4 -b 4096 -O metadata_csum,metadata_csum_seed -E nodiscard,offset=$(((esp_mib + 1) * 1048576)) -d root image ${root_mib}M
