package repo_test

import (
	"slices"
	"strings"
	"testing"
)

// These packages only wire components. Logic added there can reach every component, and cannot be tested alone. Logic
// shows in the imports: another library, or a package that parses, stores or starts something.
func TestWiringPackagesImportNoLogic(t *testing.T) {
	clients := []string{"k8s.io/apimachinery", "k8s.io/client-go", "k8s.io/api/core/v1"}
	libraries := map[string][]string{
		"pkg/node": {
			"filippo.io/age", "github.com/coreos/go-systemd/v22/daemon", "go.etcd.io/etcd", "go.uber.org/zap",
			"google.golang.org/grpc", "k8s.io/api/coordination/v1",
		},
		"fleet/hub": {
			"github.com/opencontainers/go-digest", "golang.org/x/sys/unix", "k8s.io/apiserver",
			"k8s.io/component-base/metrics", "sigs.k8s.io/yaml",
		},
		"fleet/agent": {"filippo.io/age", "go.etcd.io/etcd/client/v3", "sigs.k8s.io/controller-runtime/pkg/client"},
	}
	logic := []string{"archive", "bufio", "compress", "database", "encoding/binary", "html", "os/exec", "regexp", "text"}
	seen := map[string]bool{}
	for _, f := range parseTree(t).files {
		allowed, wires := libraries[f.dir()]
		if !wires || f.isTest() {
			continue
		}
		seen[f.dir()] = true
		for _, imported := range f.imports {
			library := strings.Contains(imported, ".") && !within(imported, module)
			if withinAny(imported, logic) || (library && !withinAny(imported, slices.Concat(clients, allowed))) {
				t.Errorf("%s imports %s: move the code that needs it to a package below %s", f.name, imported, f.dir())
			}
		}
	}
	if len(seen) != len(libraries) {
		t.Errorf("only %v have Go files: update this test if a package has moved", seen)
	}
}

// Every package may import internal, so a feature that grew there would escape the import rules.
func TestSharedCodeIsShared(t *testing.T) {
	importers := map[string][]string{}
	for _, f := range parseTree(t).files {
		for _, imported := range f.imports {
			if dir := strings.TrimPrefix(imported, module+"/"); within(dir, "internal") && dir != f.dir() {
				importers[dir] = append(importers[dir], f.dir())
			}
		}
	}
	if len(importers) == 0 {
		t.Fatal("nothing imports a package of internal: update this test if the directory has moved")
	}
	for dir, users := range importers {
		for _, side := range []string{"pkg", "fleet"} {
			if !slices.ContainsFunc(users, func(user string) bool { return !within(user, side) }) {
				t.Errorf("only %s imports %s: move the package there", side, dir)
			}
		}
	}
}
