package download

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route/routetest"
	"github.com/atollhq/atoll/internal/checktest"
)

// buildCommand returns a Go binary that embeds one file as pkg/runtime/bundle does.
func buildCommand(t *testing.T, command, embedded string) []byte {
	t.Helper()
	dir := t.TempDir()
	checktest.NoError(t, os.MkdirAll(filepath.Join(dir, "payload", runtime.GOARCH), 0o700))
	for name, text := range map[string]string{
		"go.mod":  "module example.test/" + command + "\ngo 1.21\n",
		"main.go": "package main\nimport \"embed\"\n//go:embed payload\nvar f embed.FS\nfunc main() { f.Open(\".\") }\n",

		filepath.Join("payload", runtime.GOARCH, embedded): "content",
	} {
		checktest.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	out, err := exec.Command("go", "build", "-C", dir, "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", "binary").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return checktest.Must(os.ReadFile(filepath.Join(dir, "binary")))
}

func TestOnlyBinariesThatRunANodeAreOffered(t *testing.T) {
	own, other := runtime.GOARCH, map[string]string{"amd64": "arm64", "arm64": "amd64"}[runtime.GOARCH]
	complete := buildCommand(t, "atoll", "bundle.tar.zst")
	for name, row := range map[string]struct {
		file        []byte
		arch, cause string
		upgrades    bool
	}{
		"complete":           {complete, own, "", true},
		"packed":             {buildCommand(t, "selfextract", "README"), own, "", true},
		"plain go build":     {buildCommand(t, "atoll", "README"), own, "without runc", false},
		"client":             {buildCommand(t, "atoll-client", "README"), own, "it is atoll-client", false},
		"other architecture": {complete, other, "built for linux/" + own, false},
		"error page":         {[]byte("<html>"), own, "not a build of atoll", true},
	} {
		dir := t.TempDir()
		checktest.NoError(t, os.WriteFile(filepath.Join(dir, "atoll-linux-"+row.arch), row.file, 0o600))
		b := NewBinaries(dir)
		for _, path := range []string{"/bin/atoll-linux-" + row.arch, "/bin/sha256sum-" + row.arch + ".txt"} {
			w := httptest.NewRecorder()
			routetest.Mount(b.Routes(Hub{})).ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
			if (w.Code == http.StatusOK) != (row.cause == "") || !strings.Contains(w.Body.String(), row.cause) {
				t.Errorf("%s: %s: %d %.200q", name, path, w.Code, w.Body)
			}
		}
		if _, found := b.ByChecksum(wire.DigestOf(row.file).Hex()); found != row.upgrades {
			t.Errorf("%s: offered as an upgrade: %v", name, found)
		}
	}
}

func TestContainsAcrossWindows(t *testing.T) {
	if !checktest.Must(contains(strings.NewReader(strings.Repeat(" ", searchBytes-2)+"name and more"), []byte("name"))) {
		t.Error("not found")
	}
}
