package install_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

// The real OpenRC, of Debian's packages, with the real program: what the stand-ins of the other tests cannot tell.
func TestOpenRC(t *testing.T) {
	tier.Soak(t, time.Minute)
	dir := t.TempDir()
	get := exec.CommandContext(t.Context(), "apt-get", "download", "openrc", "librc1", "libeinfo1")
	get.Dir = dir
	if out, err := get.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	program, err := filepath.Abs("../../bin/atoll")
	if err != nil {
		t.Fatal(err)
	}
	installer, err := filepath.Abs(script)
	if err != nil {
		t.Fatal(err)
	}
	box := exec.CommandContext(t.Context(), "bash", "testdata/openrc.sh", dir, program, installer)
	box.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		Pdeathsig:  syscall.SIGKILL,
	}
	if out, err := box.CombinedOutput(); err != nil || !strings.HasSuffix(string(out), "all went well\n") {
		t.Errorf("%v\n%s", err, out[max(0, len(out)-8000):])
	}
}
