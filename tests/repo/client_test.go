package repo_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// The client must build for laptops. A cross build takes minutes, so this test only lists the client's packages for
// each OS. It finds server code, and packages that have Linux files but none for other systems.
func TestClientIsPortable(t *testing.T) {
	servers := []string{"fleet/hub", "fleet/agent", "fleet/link/channel", "pkg/cli", "pkg/node", "pkg/datastore", "pkg/runtime", "pkg/network", "pkg/security/pki"}
	// The client checks input and explains decisions with the hub's and the node's own code.
	borrowed := []string{"fleet/hub/access", "fleet/hub/controller", "fleet/hub/rollout", "fleet/hub/sites", "pkg/images/registries"}
	for _, goos := range []string{"darwin", "windows"} {
		cmd := exec.Command("go", "list", "-buildvcs=false", "-deps", "-f",
			`{{.ImportPath}}|{{join .GoFiles " "}}|{{join .IgnoredGoFiles " "}}|{{join .Imports " "}}`, "./cmd/atoll-client")
		cmd.Dir = "../.."
		cmd.Env = append(os.Environ(), "GOOS="+goos, "CGO_ENABLED=0")
		var errs strings.Builder
		cmd.Stderr = &errs
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("list the client's packages for %s: %v\n%s", goos, err, errs.String())
		}
		if !strings.Contains(string(out), module+"/fleet/cli|") {
			t.Fatalf("the client for %s lacks the fleet commands", goos)
		}
		for line := range strings.Lines(string(out)) {
			fields := strings.Split(line, "|")
			dir, ours := strings.CutPrefix(fields[0], module+"/")
			files, ignored, imports := fields[1], fields[2], fields[3]
			switch {
			case !ours:
			case slices.Contains(borrowed, dir):
			case withinAny(dir, servers):
				t.Errorf("%s: the client imports %s", goos, dir)
			case strings.Contains(ignored, "_linux.go") && !strings.Contains(files, "_other.go"):
				t.Errorf("%s: %s has a _linux.go file and no _other.go file", goos, dir)
			case strings.Contains(imports, "golang.org/x/sys/unix"):
				t.Errorf("%s: %s imports golang.org/x/sys/unix outside a _linux.go file", goos, dir)
			}
		}
	}
}
