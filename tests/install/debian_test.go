package install_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// debianRoot is where a lab node keeps the Debian system that it boots.
const debianRoot = "/var/lib/debian"

// bootDebian is PID 1 of a nested PID and mount namespace. The node supplies the network and the control groups, so
// real systemd runs at native speed, where an emulated machine is too slow for the quick start.
const bootDebian = `set -e
D=` + debianRoot + `
mount --make-rprivate /
mount --bind $D $D
mount -t proc proc $D/proc
# Kernel settings without a namespace belong to the host: they are read-only, with the node's private copies on top.
for d in fs kernel vm; do mount --bind $D/proc/sys/$d $D/proc/sys/$d; mount -o remount,bind,ro $D/proc/sys/$d; done
for f in $(cd /lab/sys && find . -type f); do mount --bind /lab/sys/$f $D/proc/sys/$f; done
mount --rbind /sys $D/sys
mount --rbind /dev $D/dev
mount -t tmpfs run $D/run
cd $D; mkdir old; pivot_root . old; cd /
/usr/bin/umount -l /old
/usr/bin/mount --make-rshared /
exec /usr/bin/env -i container=lab /lib/systemd/systemd
`

// runDebian unpacks and boots the system, and waits for the result of reader.service.
const runDebian = `set -e
cd ` + debianRoot + `
tar -xf ../debian.tar
cp /etc/hosts /etc/resolv.conf etc/
hostname >etc/hostname
mkdir -p var/lib/atoll/agent/images
cp /var/lib/atoll/agent/images/hello.tar var/lib/atoll/agent/images/
# These units would act on the host's kernel or devices.
for unit in systemd-sysctl.service systemd-modules-load.service systemd-udevd.service systemd-udevd-control.socket \
	systemd-udevd-kernel.socket systemd-udev-trigger.service systemd-binfmt.service proc-sys-fs-binfmt_misc.automount \
	timers.target getty.target console-getty.service systemd-random-seed.service systemd-pstore.service \
	e2scrub_reap.service systemd-journald-audit.socket sys-kernel-debug.mount sys-kernel-tracing.mount sys-kernel-config.mount; do
	ln -sf /dev/null etc/systemd/system/$unit
done
echo ReadKMsg=no >>etc/systemd/journald.conf
ln -s ../reader.service etc/systemd/system/multi-user.target.wants/
unshare -p -m -f sh ../boot.sh >../boot.log 2>&1 &
until grep -qs '^EXIT' result; do
	kill -0 $! || { cat ../boot.log; exit 1; }
	sleep 1
done
cat result
grep -qx 'EXIT 0' result
`

const readerUnit = `[Unit]
After=systemd-logind.service
[Service]
StandardOutput=append:/result
ExecStart=/bin/sh -c "sh /as-reader.sh; echo EXIT $$?"
`

// asReader runs /reader.sh as an ordinary user with sudo.
const asReader = `
useradd --create-home --shell /bin/bash ann
echo 'ann ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ann
git config --system user.name ann
git config --system user.email ann@example.com
runuser --login ann --command 'cd /src && timeout 900 bash -eux -o pipefail /reader.sh' </dev/null && exit 0
journalctl -u atoll -u atoll-hub -n 80 -o cat
exit 1
`

// inDebian runs a script on a new Debian system that has the quick start's prerequisites, the app's image, and files.
func inDebian(t *testing.T, root, release, script string, files map[string]string) {
	t.Helper()
	content := map[string][]byte{
		"/var/lib/debian.tar":                             must(os.ReadFile(debianWithGit(t, root))),
		"/var/lib/boot.sh":                                []byte(bootDebian),
		debianRoot + "/as-reader.sh":                      []byte(asReader),
		debianRoot + "/etc/systemd/system/reader.service": []byte(readerUnit),
	}
	node := lab.New(t, lab.Options{Binary: release + "/atoll-linux-amd64"}).Site(1).Node(1) // the lab never starts it
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	if err := node.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}
	content[debianRoot+"/reader.sh"] = []byte("NODE_ADDRESS=" + node.Address().String() + "\n" + script)
	for to, from := range files {
		content[debianRoot+to] = must(os.ReadFile(from))
	}
	for path, data := range content {
		if err := node.WriteFile(path, data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	out, err := node.Exec(ctx, "sh", "-c", runDebian)
	t.Log(out)
	if err != nil {
		t.Fatal(err)
	}
}

// debianWithGit returns an archive of the lab's Debian with git, curl and sudo. It is kept for the next run.
func debianWithGit(t *testing.T, root string) string {
	t.Helper()
	cache := filepath.Join(root, "out", "vm")
	archive := filepath.Join(cache, "debian-with-git.tar")
	if _, err := os.Stat(archive); err != nil {
		if err := os.MkdirAll(cache, 0o755); err != nil {
			t.Fatal(err)
		}
		shell(t, t.TempDir(), `mkdir root && tar -C root -xf "$0" && cp /etc/resolv.conf root/etc/ &&
			chroot root sh -c 'apt-get update && apt-get install -y --no-install-recommends git curl sudo && apt-get clean' &&
			tar -C root -cf "$1.part" . && mv "$1.part" "$1"`, must(vm.Debian(t.Context(), cache)), archive)
	}
	return archive
}
