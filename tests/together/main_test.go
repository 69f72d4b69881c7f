package main

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
)

// A linked package must give the output and the exit code that go test gives.
func TestSameAsGoTest(t *testing.T) {
	t.Chdir("../..")
	const samples = "./tests/together/testdata/"
	dir := t.TempDir()
	checktest.NoError(t, linkAll(dir, []string{samples + "a", samples + "cycle", samples + "internal/b"}, 0))
	times := regexp.MustCompile(`\(\d+\.\d+s\)`)
	run := func(binary, pkg string) (string, int) {
		cmd := exec.CommandContext(t.Context(), binary, "-test.v")
		cmd.Dir = pkg
		out, _ := cmd.CombinedOutput() // the exit code tells
		return times.ReplaceAllString(string(out), ""), cmd.ProcessState.ExitCode()
	}
	for pkg, code := range map[string]int{samples + "a": 0, samples + "internal/b": 1} {
		alone := filepath.Join(t.TempDir(), "alone.test")
		checktest.Must(goCommand("test", "-c", "-vet=off", "-ldflags=-s -w", "-o", alone, pkg))
		want, _ := run(alone, pkg)
		if got, exit := run(filepath.Join(dir, "linked", pkg, "unit.test"), pkg); got != want || exit != code {
			t.Errorf("%s ends with %d and prints:\n%s\nwant %d and:\n%s", pkg, exit, got, code, want)
		}
	}
	linked := checktest.Must(filepath.Glob(filepath.Join(dir, "linked", samples, "*")))
	if slices.ContainsFunc(linked, func(name string) bool { return filepath.Base(name) == "cycle" }) {
		t.Error("a package that closes a cycle is linked")
	}
}
