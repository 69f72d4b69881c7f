#!/bin/sh
# PID 1 of the guest. /data/boots records each start, and each orderly shutdown.
set -e
/bin/mount -t proc proc /proc # the shell finds the other applets through /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
while read -r module; do insmod "/$module"; done </modules
mount -t ext4 /dev/vda2 /data
echo "boot $(cat /sys/class/dmi/id/product_uuid) $(cat /sys/class/net/eth0/address)" >>/data/boots
touch /data/sales
sync
ip address add 10.0.2.15/24 dev eth0
ip link set eth0 up
ip route add default via 10.0.2.2
nc -ll -p 80 -e /serve &
echo "the guest is up"

button=$(grep -A 5 'Power Button' /proc/bus/input/devices | grep -o 'event[0-9]*')
dd if="/dev/input/$button" of=/dev/null bs=24 count=1 # one event
echo shutdown >>/data/boots
sync
poweroff -f
