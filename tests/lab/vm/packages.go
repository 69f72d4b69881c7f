package vm

import (
	"context"
	"os"
	"path/filepath"
	"strings"
)

// addPackages takes an archive and package names. policy-rc.d keeps the packages from starting their services here.
const addPackages = `mkdir root
tar -C root -xf "$1"
shift
cp /etc/hosts /etc/resolv.conf root/etc/
printf '#!/bin/sh\nexit 101\n' >root/usr/sbin/policy-rc.d
chmod +x root/usr/sbin/policy-rc.d
export DEBIAN_FRONTEND=noninteractive LC_ALL=C TMPDIR=/tmp
chroot root apt-get -o Acquire::Languages=none update
chroot root apt-get -o DPkg::Options::=--force-unsafe-io install -y --no-install-recommends "$@"
rm root/usr/sbin/policy-rc.d
tar -C root --exclude='./var/cache/apt/*' --exclude='./var/lib/apt/lists/*' -cf root.tar .
`

// DebianWith is Debian with further packages.
func DebianWith(ctx context.Context, dir string, packages ...string) (archive string, err error) {
	archive = filepath.Join(dir, "debian_"+strings.Join(packages, "_")+".tar")
	if _, err := os.Stat(archive); err == nil {
		return archive, nil
	}
	debian, err := Debian(ctx, dir)
	if err != nil {
		return "", err
	}
	temp, err := os.MkdirTemp(dir, "fetch-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(temp) }()
	if err := runIn(ctx, temp, "sh", append([]string{"-ec", addPackages, "sh", debian}, packages...)...); err != nil {
		return "", err
	}
	return archive, os.Rename(filepath.Join(temp, "root.tar"), archive)
}
