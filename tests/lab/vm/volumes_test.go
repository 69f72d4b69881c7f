package vm_test

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/runtime/bundle"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// The kernel loads fuse and loop on demand, and the host has no C library for the bundle's tools to lean on.
const volumesScript = `set -e
mkdir /bundle && tar -C /bundle -xf /bundle.tar
ln -s ../atoll-ingress /bundle/bin/aux/atoll-replicator
uname -r
SUPERVISOR_TEST_BIN=/bundle/bin/aux TMPDIR=/root /supervisor.test -test.v -test.run "$TESTS"
! dmesg | grep -i -e "blocked for more" -e "out of memory"
`

// TestVolumes runs the replicator where root has CAP_SYS_RESOURCE, which a container may lack, and memory is scarce.
func TestVolumes(t *testing.T) {
	if os.Getenv("ATOLL_SOAK") == "" {
		t.Skip("set ATOLL_SOAK=1: takes minutes without hardware virtualization")
	}
	h, root := prepare(t)
	dir := t.TempDir()
	paths, err := bundle.Unpack(dir, slog.New(slog.DiscardHandler))
	if errors.Is(err, bundle.ErrMissing) {
		t.Skipf("needs scripts/build: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{"/bundle.tar": filepath.Join(dir, "bundle.tar"), "/supervisor.test": filepath.Join(dir, "supervisor.test")}
	for _, command := range [][]string{
		{"tar", "-C", paths.Root, "-cf", files["/bundle.tar"], "bin/atoll-ingress", "bin/hosttools", "bin/aux", "lib"},
		{"go", "test", "-vet=off", "-c", "-o", files["/supervisor.test"], "./internal/volume/supervisor"},
	} {
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", command, err, out)
		}
	}
	tests := []string{"TestSizeIsEnforcedAndGrows", "TestKilledContainerLeavesNothing", "TestWritesMoreThanFitsInMemory"}
	script := "TESTS='" + strings.Join(tests, "|") + "'\n" + volumesScript
	out, code := run(t, h, vm.Machine{Script: script, Files: files, MemoryMB: 256, CPUs: 1})
	t.Log(out)
	if code != 0 || strings.Count(out, "--- PASS") != len(tests) || strings.Contains(out, "growing at the next mount") {
		t.Errorf("exit code %d; every test must pass, and the file system must grow while it is mounted", code)
	}
}
