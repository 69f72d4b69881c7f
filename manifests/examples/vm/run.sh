#!/bin/sh
# Runs the guest from the claim, which is the working directory.
set -eu

# The claim gets a whole copy, because an overlay would break when the image changes. The rename keeps a power cut from
# leaving half a disk.
if [ ! -e disk.qcow2 ]; then
	echo "copying the disk from the image"
	cat /proc/sys/kernel/random/uuid >uuid
	cat /image/disk.qcow2 >disk.new
	sync -f .
	mv disk.new disk.qcow2
	sync -f .
fi

rm -f /tmp/monitor.in /tmp/monitor.out
mkfifo /tmp/monitor.in /tmp/monitor.out

# The board, CPU model, UUID and MAC address are fixed, so that the guest finds the same machine on every node.
# cache=none passes the guest's flushes to the volume. With cache=unsafe, a failover would lose commits.
qemu-system-x86_64 -nodefaults -accel "$ACCELERATOR" \
	-machine pc-i440fx-7.2 -cpu Nehalem -smp 1 -m "$GUEST_MEMORY" -uuid "$(cat uuid)" \
	-drive file=disk.qcow2,format=qcow2,if=virtio,cache=none \
	-nic user,model=virtio-net-pci,mac=52:54:00:12:34:56,hostfwd=tcp::8080-:80 \
	-vga std -vnc 127.0.0.1:0 -serial stdio -monitor pipe:/tmp/monitor &
qemu=$!

# QEMU would treat SIGTERM as a power cut. Press the power button instead, repeatedly: a booting guest misses it.
trap 'while echo system_powerdown >/tmp/monitor.in; do sleep 10; done &' TERM
wait "$qemu" || wait "$qemu" # the signal ends the first wait
