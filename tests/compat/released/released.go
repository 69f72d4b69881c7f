// Package released gives tests the source and the binary of each release.
//
// scripts/released builds both from Git history, once, below out/. ATOLL_RELEASED_BINARY names a binary of the first
// release to use instead; ATOLL_SECOND_RELEASE_BINARY to ATOLL_FIFTH_RELEASE_BINARY do so for the later releases.
package released

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const (
	// Commit is the first release.
	Commit = "fe72cdf"
	// SecondCommit is the second release.
	SecondCommit = "882947c5"
	// ThirdCommit is the third release.
	ThirdCommit = "806ea0a9"
	// FourthCommit is the fourth release.
	FourthCommit = "4ed177bf"
	// FifthCommit is the fifth release.
	FifthCommit = "cb6f6711"
)

// Source returns the directory of the first release's source. Tests must not change it.
func Source(t testing.TB) string {
	t.Helper()
	return filepath.Join(build(t, "--source"), "src")
}

// Binary returns the path of the first release's binary.
func Binary(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("ATOLL_RELEASED_BINARY"); path != "" {
		return path
	}
	return filepath.Join(build(t), "src", "bin", "atoll")
}

// SecondSource returns the directory of the second release's source. Tests must not change it.
func SecondSource(t testing.TB) string {
	t.Helper()
	return filepath.Join(build(t, "--source", SecondCommit), "src")
}

// SecondBinary returns the path of the second release's binary. Only soak tests may call it: CI has no time to build it.
func SecondBinary(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("ATOLL_SECOND_RELEASE_BINARY"); path != "" {
		return path
	}
	return filepath.Join(build(t, SecondCommit), "src", "bin", "atoll")
}

// ThirdSource returns the directory of the third release's source. Tests must not change it.
func ThirdSource(t testing.TB) string {
	t.Helper()
	return filepath.Join(build(t, "--source", ThirdCommit), "src")
}

// ThirdBinary returns the path of the third release's binary. Only soak tests may call it: CI has no time to build it.
func ThirdBinary(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("ATOLL_THIRD_RELEASE_BINARY"); path != "" {
		return path
	}
	return filepath.Join(build(t, ThirdCommit), "src", "bin", "atoll")
}

// FourthSource returns the directory of the fourth release's source. Tests must not change it.
func FourthSource(t testing.TB) string {
	t.Helper()
	return filepath.Join(build(t, "--source", FourthCommit), "src")
}

// FourthBinary returns the path of the fourth release's binary. Only soak tests may call FourthBinary, because CI has
// no time for the build.
func FourthBinary(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("ATOLL_FOURTH_RELEASE_BINARY"); path != "" {
		return path
	}
	return filepath.Join(build(t, FourthCommit), "src", "bin", "atoll")
}

// FifthSource returns the directory of the fifth release's source. Tests must not change it.
func FifthSource(t testing.TB) string {
	t.Helper()
	return filepath.Join(build(t, "--source", FifthCommit), "src")
}

// FifthBinary returns the path of the fifth release's binary. Only soak tests may call FifthBinary, because CI has no
// time for the build.
func FifthBinary(t testing.TB) string {
	t.Helper()
	path := os.Getenv("ATOLL_FIFTH_RELEASE_BINARY")
	if path != "" {
		return path
	}
	return filepath.Join(build(t, FifthCommit), "src", "bin", "atoll")
}

func build(t testing.TB, args ...string) string {
	t.Helper()
	if exec.Command("git", "-c", "safe.directory=*", "cat-file", "-e", Commit).Run() != nil {
		t.Skip("needs the Git history, which a source archive and a shallow clone lack")
	}
	var stderr bytes.Buffer
	cmd := exec.Command(script(t), args...)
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
