#!/bin/sh
# Makes disk.qcow2 in the working directory: a partition that boots a kernel with an initramfs, and one for records.
# Usage: build.sh KERNEL MODULES
set -eu
PATH=$PATH:/usr/sbin
mkdir -p root/bin root/dev root/proc root/sys root/data
cp /bin/busybox root/bin/sh
ln -s sh root/bin/mount
install "$(dirname "$0")/init.sh" root/init
install "$(dirname "$0")/serve.sh" root/serve
for module in virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci virtio_blk failover net_failover \
	virtio_net crc16 crc32c_generic mbcache jbd2 ext4 evdev button; do
	find "$2" -name "$module.ko" -exec cp {} root \; -printf '%f\n' # the kernel has some built in
done >root/modules
(cd root && find . | busybox cpio -o -H newc) >initrd
cp "$1" linux
# On a busy host the kernel's check of the emulated timer fails, and the kernel panics.
echo 'DEFAULT linux initrd=initrd console=ttyS0 quiet no_timer_check tsc=reliable mitigations=off cryptomgr.notests' >syslinux.cfg

cp /usr/lib/syslinux/mbr/mbr.bin disk.raw
truncate -s 49M disk.raw
printf '1M,32M,e,*\n33M,16M,L\n' | sfdisk -q disk.raw
mformat -i disk.raw@@1M -T 65536 -h 64 -s 32 -H 2048
mcopy -i disk.raw@@1M linux initrd syslinux.cfg ::
syslinux --offset $((1 << 20)) --install disk.raw
mkfs.ext4 -q -F -E offset=$((33 << 20)) disk.raw 16M
qemu-img convert -O qcow2 disk.raw disk.qcow2
