package vm

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// debianPackages is what a small Debian has beyond its essential packages and apt.
const debianPackages = "systemd-sysv,udev,dbus,libpam-systemd,kmod,iproute2,ca-certificates"

// debianFiles make it a box that runs a Machine's script.
var debianFiles = map[string]string{
	// Nothing but the script writes to the console.
	"etc/systemd/system.conf.d/console.conf": "[Manager]\nShowStatus=no\n",
	"etc/systemd/system/vm-script.service": "[Unit]\nDescription=the script that this machine was started for\nWants=network-online.target\nAfter=network-online.target systemd-logind.service\n" +
		"[Service]\nType=exec\nEnvironment=HOME=/root\nStandardOutput=tty\nStandardError=tty\nTTYPath=/dev/ttyS0\nExecStart=/bin/sh -c '" +
		"echo " + markBegin + "; sh /script; echo " + markEnd + "$$?; exec systemctl reboot'\n",
}

var debianLinks = map[string]string{
	// Nothing else takes the emulated processor's time: no upgrades, no cleaning.
	"etc/systemd/system/timers.target":                                                    "/dev/null",
	"etc/systemd/system/e2scrub_reap.service":                                             "/dev/null",
	"etc/systemd/system/serial-getty@ttyS0.service":                                       "/dev/null",
	"etc/systemd/system/multi-user.target.wants/vm-script.service":                        "../vm-script.service",
	"etc/systemd/system/multi-user.target.wants/systemd-networkd.service":                 "/lib/systemd/system/systemd-networkd.service",
	"etc/systemd/system/network-online.target.wants/systemd-networkd-wait-online.service": "/lib/systemd/system/systemd-networkd-wait-online.service",
}

// Debian makes the root file system of a small Debian with systemd, for Machine.Root, unless dir has it already. It needs root and takes minutes.
func Debian(ctx context.Context, dir string) (archive string, err error) {
	archive = filepath.Join(dir, "debian.tar")
	if _, err := os.Stat(archive); err == nil {
		return archive, nil
	}
	if _, err := exec.LookPath("debootstrap"); err != nil {
		return "", remedy.Wrap(err, "apt-get install debootstrap")
	}
	// The release and the mirror of this machine.
	out, err := exec.CommandContext(ctx, "apt-get", "indextargets", "--format", "$(CODENAME) $(REPO_URI)", "Created-By: Packages", "Component: main").Output()
	if err != nil {
		return "", fmt.Errorf("ask apt for its mirror: %w", err)
	}
	release, mirror, found := strings.Cut(strings.SplitN(string(out), "\n", 2)[0], " ")
	if !found {
		return "", remedy.Wrap(fmt.Errorf("apt knows no mirror"), "apt-get update")
	}
	temp, err := os.MkdirTemp(dir, "fetch-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(temp)
	root := filepath.Join(temp, "root")
	if err := runIn(ctx, "/", "debootstrap", "--variant=minbase", "--include="+debianPackages, release, root, mirror); err != nil {
		return "", err
	}
	if err := runIn(ctx, root, "tar", "--exclude=./var/cache/apt/*", "--exclude=./var/lib/apt/lists/*", "-cf", "../debian.tar", "."); err != nil {
		return "", err
	}
	return archive, os.Rename(filepath.Join(temp, "debian.tar"), archive)
}

// fillDebian unpacks the root file system and makes it a box that runs the script.
func (h Host) fillDebian(ctx context.Context, root string, m Machine) error {
	if err := runIn(ctx, root, "tar", "-xf", m.Root); err != nil {
		return err
	}
	if m.loader == "" {
		version, err := h.installModules(root)
		if err != nil {
			return err
		}
		if err := runIn(ctx, "/", "chroot", root, "depmod", version); err != nil {
			return err
		}
	}
	files := m.debianNetwork()
	files["script"] = m.Script
	maps.Copy(files, debianFiles)
	for name, text := range files {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			return err
		}
	}
	for name, to := range debianLinks {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		if err := os.Symlink(to, name); err != nil {
			return err
		}
	}
	return nil
}
