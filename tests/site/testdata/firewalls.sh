#!/bin/sh
# Runs each line of standard input among unpacked Debian packages, and prints "exit CODE" after it.
# Usage, in a lab node's network namespace: unshare --mount --pid --kill-child sh firewalls.sh PACKAGES EMPTY-DIRECTORY
set -eu
[ $$ = 1 ] || { echo "needs namespaces of its own" >&2 && exit 2; }
mount -t tmpfs tmpfs "$2"
cd "$2"
mkdir upper work root
mount -t overlay overlay -o "lowerdir=$1,upperdir=upper,workdir=work" root
cd root
mkdir -p proc dev run/dbus tmp sys/fs/cgroup var/log
ln -sfn /run var/run
mknod -m 666 dev/null c 1 3
mknod -m 666 dev/urandom c 1 9
# Only the settings of the network namespace are writable.
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount --bind proc/sys/net proc/sys/net
mount -o remount,bind,ro proc/sys
groups=sys/fs/cgroup
[ ! -d /$groups/devices ] || groups=$groups/devices
mkdir -p $groups
mount --bind -o ro /$groups $groups

# What the packages' installation scripts would do.
printf 'root:x:0:0::/:/bin/sh\nmessagebus:x:100:100::/:/bin/false\n' >etc/passwd
printf 'root:x:0:\nmessagebus:x:100:\n' >etc/group
for name in iptables iptables-save iptables-restore ip6tables ip6tables-save ip6tables-restore; do
	ln -sf xtables-nft-multi usr/sbin/$name
done
cp usr/share/ufw/iptables/*.rules usr/share/ufw/ufw.conf etc/ufw/

while read -r line; do
	code=0
	env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot . sh -c "$line" </dev/null 2>&1 || code=$?
	printf '\nexit %s\n' $code
done
