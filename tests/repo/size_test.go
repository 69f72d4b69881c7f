// Package repo_test holds rules about the repository as a whole and what it builds.
package repo_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// downloadBudgetBytes is what a shop behind a slow line can be asked to fetch.
const downloadBudgetBytes = 64 << 20

// TestDownload looks at what `make dist` made, and at what the soak packs for this test. That for this machine is unpacked as the
// installer does it, and run.
func TestDownload(t *testing.T) {
	var paths []string
	for _, folder := range []string{"../../dist", "../../out/download"} {
		found, err := filepath.Glob(folder + "/atoll-linux-*")
		if err != nil {
			t.Fatal(err)
		}
		paths = append(paths, found...)
	}
	if len(paths) == 0 {
		t.Skip("nothing to measure: run `make dist` or `scripts/soak build/download` first")
	}
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s: %.1f MiB", filepath.Base(path), float64(info.Size())/(1<<20))
		if info.Size() > downloadBudgetBytes {
			t.Errorf("%s has %d bytes, %d more than the budget; see scripts/build for what goes in", filepath.Base(path), info.Size(), info.Size()-downloadBudgetBytes)
		}
		if filepath.Base(path) != "atoll-linux-"+runtime.GOARCH {
			continue
		}
		program := filepath.Join(t.TempDir(), "atoll")
		if out, err := exec.CommandContext(t.Context(), path, "--unpack-to", program).CombinedOutput(); err != nil {
			t.Errorf("unpack %s: %v\n%s", path, err, out)
		} else if out, err := exec.CommandContext(t.Context(), program, "version").CombinedOutput(); err != nil || !strings.Contains(string(out), "k8s.io/kubernetes") {
			t.Errorf("the program in %s says %q, %v", path, out, err)
		}
		completes(t, filepath.Dir(program))
	}
}

// completes has bash complete words as it does at a prompt, with the program in a folder.
func completes(t *testing.T, folder string) {
	t.Helper()
	const script = `PATH=$1:$PATH; . <(atoll completion bash) || exit
for words in "atoll kubec" "atoll server --cluster-dn" "atoll fleet statu"; do
	COMP_WORDS=($words) COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
	_atoll
	echo "${COMPREPLY[@]}"
done`
	out, err := exec.CommandContext(t.Context(), "bash", "-c", script, "bash", folder).CombinedOutput()
	if err != nil || string(out) != "kubectl\n--cluster-dns\nstatus\n" {
		t.Errorf("bash completes %q, %v", out, err)
	}
}
