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
export SUPERVISOR_TEST_BIN=/bundle/bin/aux TMPDIR=/root
run() { /supervisor.test -test.v -test.run "$1"; }
run 'TestSizeIsEnforcedAndGrows|TestKilledContainerLeavesNothing|TestMissingGuardIsReported'

echo "The machine runs out of memory."
SUPERVISOR_TEST_MEMORY_MIB=$(awk '/^MemTotal/ { print int($2 / 1024) }' /proc/meminfo) run TestWritesMoreThanFitsInMemory
grep -E '^pgscan_(kswapd|direct) [1-9]' /proc/vmstat

echo "A cgroup with the writer and the replicators runs out of memory, as a node in a container does."
echo +memory +io >/sys/fs/cgroup/cgroup.subtree_control
mkdir /sys/fs/cgroup/node
echo 96M >/sys/fs/cgroup/node/memory.max
(echo 0 >/sys/fs/cgroup/node/cgroup.procs; SUPERVISOR_TEST_MEMORY_MIB=96 run TestWritesMoreThanFitsInMemory)
grep -E '^max [1-9]' /sys/fs/cgroup/node/memory.events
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
	out, code := run(t, h, vm.Machine{Script: volumesScript, Files: files, MemoryMB: 256, CPUs: 1})
	t.Log(out)
	if code != 0 || strings.Count(out, "--- PASS") != 5 || strings.Contains(out, "growing at the next mount") {
		t.Errorf("exit code %d; every test must pass, and the file system must grow while it is mounted", code)
	}
}
