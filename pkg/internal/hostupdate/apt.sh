#!/bin/sh
# Updates a Debian or Ubuntu host for `atoll fleet host update`. It can be repeated, and never reboots.
set -eu
# needrestart would restart services, atoll among them, on a node that is not drained.
export DEBIAN_FRONTEND=noninteractive APT_LISTCHANGES_FRONTEND=none NEEDRESTART_SUSPEND=1

apt_get() {
    apt-get -q -y -o DPkg::Lock::Timeout=600 -o Acquire::Retries=3 \
        -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
}

# Finishes a run that lost power. What is left over is repaired or reported by apt-get.
dpkg --force-confdef --force-confold --configure -a || true
# By default an unreachable mirror is only a warning, and the host would count as updated.
# The daily timer may hold the lock of the lists, for which apt-get does not wait.
apt_get -o APT::Update::Error-Mode=any update || { sleep 30; apt_get -o APT::Update::Error-Mode=any update; }
apt_get --fix-broken --no-remove install
# A new kernel is a new package. Nothing is removed.
apt_get --with-new-pkgs upgrade
# upgrade succeeds although it keeps packages back, such as a kernel whose recommended packages the mirror lacks. This
# installs them, or fails if that would remove a package.
apt_get --no-remove dist-upgrade
apt_get clean

# Debian writes this file only if unattended-upgrades is installed. A kernel can also change under its old name.
booted=$(sed -n 's/^btime //p' /proc/stat)
if [ -d /boot ] && [ -n "$(find /boot -maxdepth 1 -name 'vmlinu[xz]-*' -newerct "@$booted")" ]; then
    touch /run/reboot-required
fi
