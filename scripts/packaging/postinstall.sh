#!/bin/sh
# Creates the hub's user and restarts the services that are running. Pods keep running while a node restarts.
# Usage: postinstall.sh ARGS...     run by dpkg and rpm
set -e
if command -v systemd-sysusers >/dev/null; then systemd-sysusers atoll.conf; fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	# Without waiting: a server reports readiness only once its site has a quorum.
	systemctl try-restart --no-block atoll.service atoll-hub.service || true # fails for a masked unit
fi
