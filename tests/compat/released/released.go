// Package released gives tests the binary of each release.
//
// scripts/released builds it from Git history, once, below out/. ATOLL_RELEASED_COMMIT, such as
// ATOLL_RELEASED_993c5ade, names a binary to use instead.
package released

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Release is a released commit, abbreviated as in the version that its binary prints.
type Release string

// The releases 0.1 to 0.6.
const (
	V01 Release = "fe72cdf"
	V02 Release = "882947c5"
	V03 Release = "806ea0a9"
	V04 Release = "4ed177bf"
	V05 Release = "cb6f6711"
	V06 Release = "993c5ade"
)

// Binary returns the path of the release's binary. Only soak tests may call it: CI has no time for the build.
func (r Release) Binary(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("ATOLL_RELEASED_" + string(r)); path != "" {
		return path
	}
	return filepath.Join(build(t, r), "src", "bin", "atoll")
}

func build(t testing.TB, r Release) string {
	t.Helper()
	if exec.Command("git", "-c", "safe.directory=*", "cat-file", "-e", string(r)).Run() != nil {
		t.Skip("needs the Git history, which a source archive and a shallow clone lack")
	}
	var stderr bytes.Buffer
	cmd := exec.Command(script(t), string(r))
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("scripts/released: %v\n%s", err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// script searches upwards, because a test runs in its package's directory, which may belong to a nested module.
func script(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		path := filepath.Join(dir, "scripts", "released")
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	t.Fatal("scripts/released is not in any directory above this test")
	return ""
}
