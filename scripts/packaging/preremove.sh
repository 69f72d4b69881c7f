#!/bin/sh
# Stops the services and the node's pods when the package is removed, but not when it is upgraded. Data stays.
# Usage: preremove.sh remove|0     run by dpkg and rpm
set -e
case $1 in remove | 0) ;; *) exit 0 ;; esac

# ours UNIT: the unit in effect is this package's, not one that install.sh wrote for another binary.
ours() { systemctl cat "$1" 2>/dev/null | grep -q '^ExecStart=/usr/bin/atoll '; }

[ -d /run/systemd/system ] || exit 0
if ours atoll-hub.service; then systemctl disable --now atoll-hub.service; fi
if ours atoll.service; then
	systemctl disable --now atoll.service
	# A watchdog that cannot be stopped must be fed until the next boot.
	grep -qsx 1 /sys/class/watchdog/*/nowayout || rm -f /run/systemd/system.conf.d/00-atoll.conf
	if [ -d /run/atoll ] && [ ! -e /etc/atoll/install.conf ]; then /usr/bin/atoll-killall.sh; fi
fi
