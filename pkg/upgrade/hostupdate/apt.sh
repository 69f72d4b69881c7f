#!/bin/sh
# Updates a Debian or Ubuntu host for `atoll fleet host update`. It can be repeated, and never reboots.
set -eu
# needrestart would restart services, atoll among them, on a node that is not drained.
export DEBIAN_FRONTEND=noninteractive APT_LISTCHANGES_FRONTEND=none NEEDRESTART_SUSPEND=1 LC_ALL=C

# Debian's indexes expire after a week, which a frozen mirror outlives. From Debian's servers, an old index is a replay.
expiry='-o Acquire::Check-Valid-Until=false'
if apt-get --print-uris update | grep -Eq '://(deb|security)\.debian\.org/'; then expiry=; fi

# apt phases updates by machine ID, so later waves would get packages that the first wave never tried.
apt_get() {
    # shellcheck disable=SC2086 # expiry is two words or none
    apt-get -q -y -o DPkg::Lock::Timeout=600 -o Acquire::Retries=3 $expiry \
        -o APT::Get::Always-Include-Phased-Updates=true \
        -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
}

# Keeps the running kernel, the newest two, and those that are on hold or that another package needs.
# Unlike apt-get, dpkg also works after a full disk has interrupted an installation.
remove_old_kernels() {
    for version in $(printf '%s\n' /boot/vmlinu[xz]-* | cut -d- -f2- | sort -uV | head -n -2); do
        [ "$version" != "$(uname -r)" ] || continue
        packages=$(dpkg-query -W -f '${db:Status-Abbrev} ${Package}\n' "linux-*-$version" "linux-*-$version-unsigned" 2>/dev/null |
            awk '/^h/ { held = 1 } !/^.n/ { names = names " " $NF } END { if (!held) print names }')
        # shellcheck disable=SC2086 # a list of names
        if [ -n "$packages" ] && dpkg --no-act --purge $packages >/dev/null; then dpkg --purge $packages; fi
    done
}

# need_space DIRECTORY MIB
need_space() {
    free=$(df -Pm "$1" | awk 'NR == 2 { print $4 }')
    [ "$free" -lt "$2" ] || return 0
    echo "The update needs $2 MiB in $1, which has $free MiB free. Free space there, and update again." >&2
    exit 1
}

# apt-get checks only the space for its downloads.
check_space() {
    plan=$(apt_get --print-uris dist-upgrade)
    growth=$(echo "$plan" | awk '/^After this operation/ {
        print /freed/ ? 0 : int($4 * 1000 ^ (index("kMGT", substr($5, 1, 1)) - 2)) }')
    [ -n "$growth" ] || return 0
    # dpkg keeps the old files of a package until it has unpacked the new ones.
    need_space /usr $((growth + 256))
    [ -d /boot ] || return 0
    # Many packages rebuild an initrd beside the old one. A new kernel adds an initrd and an image.
    initrd=$(du -m /boot/initrd.img-* 2>/dev/null | awk '$1 > most { most = $1 } END { print most + 0 }')
    kernels=$(apt_get --simulate dist-upgrade | grep -c '^Inst linux-image-[0-9]' || true)
    need_space /boot $((initrd + kernels * (initrd + 20)))
}

# Finishes a run that lost power. What is left over is repaired or reported by apt-get.
dpkg --force-confdef --force-confold --configure -a || true
remove_old_kernels
# By default an unreachable mirror is only a warning, and the host would count as updated.
# The daily timer may hold the lock of the lists, for which apt-get does not wait.
apt_get -o APT::Update::Error-Mode=any update || { sleep 30; apt_get -o APT::Update::Error-Mode=any update; }
apt_get --fix-broken --no-remove install
check_space
# A new kernel is a new package.
apt_get --with-new-pkgs upgrade
# upgrade succeeds although it keeps packages back, such as a kernel whose recommended packages the mirror lacks. This
# installs them, or fails if that would remove a package.
apt_get --no-remove dist-upgrade
apt_get clean
remove_old_kernels

# On a node from the installer stick, a kernel whose last trial failed gets another.
trial=/usr/local/lib/atoll-media/kernel-trial
[ ! -x $trial ] || $trial arm

# Debian writes this file only if unattended-upgrades is installed. A kernel can also change under its old name.
booted=$(sed -n 's/^btime //p' /proc/stat)
if [ -d /boot ] && [ -n "$(find /boot -maxdepth 1 -name 'vmlinu[xz]-*' -newerct "@$booted")" ]; then
    touch /run/reboot-required
fi
