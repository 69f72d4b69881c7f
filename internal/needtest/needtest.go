// Package needtest skips a test that this machine cannot run, and says what is missing. In CI, tests/summary counts
// each of these skips as a failure.
package needtest

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// Tools skips the test unless all the programs are installed.
func Tools(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("needs %s: scripts/deps build test", name)
		}
	}
}

// CheckMounts returns why this process may not create namespaces and mounts. Root in a container usually may not.
func CheckMounts() error {
	return startWith(&syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS})
}

// Mounts skips the test if CheckMounts fails.
func Mounts(t testing.TB) {
	t.Helper()
	if err := CheckMounts(); err != nil {
		t.Skipf("needs root with CAP_SYS_ADMIN, for namespaces and mounts: %v", err)
	}
}

// UserNamespaces skips the test unless it may mount in a user namespace, which containers and Ubuntu 24.04 forbid.
func UserNamespaces(t testing.TB) {
	t.Helper()
	err := startWith(&syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWUSER, Unshareflags: syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	})
	if err != nil {
		t.Skipf("needs user namespaces: %v", err)
	}
}

// startWith tries mount(2) too, because Go makes the mounts of an unshared namespace private.
func startWith(attributes *syscall.SysProcAttr) error {
	cmd := exec.Command("/bin/sh", "-c", ":")
	cmd.SysProcAttr = attributes
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("unshare: %w", err)
	}
	return nil
}

// Priorities skips the test unless it may change how other threads are scheduled.
func Priorities(t testing.TB) {
	t.Helper()
	var sets [2]unix.CapUserData
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]); err != nil {
		t.Fatal(err)
	}
	if sets[0].Effective&(1<<unix.CAP_SYS_NICE) == 0 {
		t.Skip("needs root with CAP_SYS_NICE")
	}
}
