package main

import (
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestCollect(t *testing.T) {
	self, err := os.Executable()
	checktest.NoError(t, err)
	bundle := t.TempDir()
	versions := filepath.Join(bundle, "VERSIONS")
	checktest.NoError(t, os.WriteFile(versions, []byte("libgmp10 2:6.2.1+dfsg1-1.1\n"), 0o600))
	got, err := collect(self, bundle)
	goVersion := strings.TrimPrefix(runtime.Version(), "go")
	want := []component{
		{"library", "libgmp10", "2:6.2.1+dfsg1-1.1", "pkg:deb/debian/libgmp10@2%3A6.2.1%2Bdfsg1-1.1"},
		{"library", "stdlib", goVersion, "pkg:golang/stdlib@" + goVersion},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v\nwant %v", got, err, want)
	}
	if _, err := collect(versions, ""); err == nil {
		t.Error("a text file was accepted as the binary")
	}
	if _, err := collect(self, filepath.Join(bundle, "missing")); err == nil {
		t.Error("a missing bundle was accepted")
	}
}

// Kubernetes' staging modules are required at v0.0.0 and replaced; scanners need the version that is linked.
func TestReplacedModule(t *testing.T) {
	all := inventory{}
	all.addModules(&debug.BuildInfo{GoVersion: "go1.26.8", Deps: []*debug.Module{
		{Path: "k8s.io/api", Version: "v0.0.0", Replace: &debug.Module{Path: "k8s.io/api", Version: "v0.36.1"}},
	}})
	if _, ok := all["pkg:golang/k8s.io/api@v0.36.1"]; !ok || len(all) != 2 {
		t.Errorf("got %v", all)
	}
}
