#!/bin/sh
# Makes systemd forget the removed units.
# Usage: postremove.sh ARGS...     run by dpkg and rpm
set -e
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
