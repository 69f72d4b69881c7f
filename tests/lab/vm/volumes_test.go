package vm_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/runtime/bundle"
	"github.com/atollhq/atoll/tests/lab/tier"
	"github.com/atollhq/atoll/tests/lab/vm"
)

// The kernel loads fuse and loop on demand, and the host has no C library for the bundle's tools to lean on.
const volumesScript = `set -e
mkdir /bundle && tar -C /bundle -xf /bundle.tar
ln -s ../atoll-ingress /bundle/bin/aux/atoll-replicator
uname -r
export SUPERVISOR_TEST_BIN=/bundle/bin/aux TMPDIR=/root
run() { /supervisor.test -test.v -test.run "$1"; }
`

const pressureScript = `
echo "A cgroup with the writer and the replicators runs out of memory, as a node in a container does."
echo +memory +io >/sys/fs/cgroup/cgroup.subtree_control
mkdir /sys/fs/cgroup/node
echo 96M >/sys/fs/cgroup/node/memory.max
(echo 0 >/sys/fs/cgroup/node/cgroup.procs; SUPERVISOR_TEST_MEMORY_MIB=96 run TestWritesMoreThanFitsInMemory)
grep '^max [1-9]' /sys/fs/cgroup/node/memory.events

echo "The machine runs out of memory."
sync; echo 1 >/proc/sys/vm/drop_caches
scanned() { awk '/^pgscan_kswapd/ { print $2 }' /proc/vmstat; }
before=$(scanned)
SUPERVISOR_TEST_MEMORY_MIB=$(awk '/^MemAvailable/ { print int($2 / 1024) }' /proc/meminfo) run TestWritesMoreThanFitsInMemory
echo "kswapd has scanned $(($(scanned) - before)) pages"
[ "$(scanned)" -gt "$before" ]
`

// TestVolumes runs the replicator where root has CAP_SYS_RESOURCE, which a container may lack.
func TestVolumes(t *testing.T) {
	tier.Soak(t, 5*time.Minute, tier.VM)
	out := runReplicator(t, 3, "run 'TestSizeIsEnforcedAndGrows|TestKilledContainerLeavesNothing|TestMissingGuardIsReported'\n")
	if strings.Contains(out, "growing at the next mount") {
		t.Error("the file system must grow while it is mounted")
	}
}

// TestVolumesUnderMemoryPressure needs a kernel of its own, since a deadlock in reclaim would outlast the test.
func TestVolumesUnderMemoryPressure(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.VM)
	runReplicator(t, 2, pressureScript)
}

// runReplicator runs a script in a machine of 256 MB, and expects so many of the supervisor's tests to pass in it.
func runReplicator(t *testing.T, tests int, script string) string {
	t.Helper()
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
		{"go", "test", "-vet=off", "-c", "-o", files["/supervisor.test"], "./pkg/volume/supervisor"},
	} {
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", command, err, out)
		}
	}
	script = volumesScript + script + `! dmesg | grep -i -e "blocked for more" -e "out of memory"`
	var out bytes.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	code, err := h.Run(ctx, vm.Machine{Script: script, Files: files, MemoryMB: 256, CPUs: 1, Output: io.MultiWriter(&out, t.Output())})
	if passed := strings.Count(out.String(), "--- PASS"); err != nil || code != 0 || passed != tests {
		t.Errorf("exit code %d, and %d of %d tests have passed: %v", code, passed, tests, err)
	}
	return out.String()
}
