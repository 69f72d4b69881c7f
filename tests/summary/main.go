// Command summary reads the output of `go test -json` and prints what a person wants of it: one line for each package (and for each
// test with real nodes, which take minutes), everything that a failed test wrote, every skipped test with its reason, and at the end how many tests ran.
//
// It ends with exit code 1 when a test failed or none ran. With -failed FILE it writes there the package and name of each test that failed, a line
// each; of one that failed in a part of it, the whole. With -strict, a test that skips for a missing prerequisite counts as failed.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/atollhq/atoll/tests/pressure"
)

type event struct {
	Action  string
	Package string
	Test    string
	Output  string
	Elapsed float64
}

// tally is what has been seen so far.
type tally struct {
	strict                  bool
	passed, failed, skipped int
	again                   []string            // "package test" of what failed
	output                  map[string][]string // by package and test
}

func main() {
	failed := flag.String("failed", "", "`file` for the names of the tests that failed")
	strict := flag.Bool("strict", false, "fail tests that skip for a missing prerequisite")
	flag.Parse()
	t := tally{strict: *strict, output: map[string][]string{}}
	if err := t.read(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "Error: read test events:", err)
		os.Exit(1)
	}
	if *failed != "" {
		if err := os.WriteFile(*failed, []byte(strings.Join(t.again, "")), 0o644); err != nil {
			fmt.Fprintln(os.Stderr, "Error: write down what failed:", err)
			os.Exit(1)
		}
	}
	fmt.Printf("tests: %d passed, %d failed, %d skipped\n", t.passed, t.failed, t.skipped)
	if t.failed > 0 || t.passed == 0 {
		os.Exit(1)
	}
}

func (t *tally) read(r io.Reader, w io.Writer) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 4<<20)
	for lines.Scan() {
		var e event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			fmt.Fprintln(w, lines.Text()) // a compiler's message
			continue
		}
		t.add(e, w)
	}
	return lines.Err()
}

func (t *tally) add(e event, w io.Writer) {
	key := e.Package + " " + e.Test
	switch e.Action {
	case "output", "build-output":
		t.output[key] = append(t.output[key], e.Output)
		return
	case "pass", "fail", "skip":
	default:
		return
	}
	if e.Test == "" {
		t.endOfPackage(e, key, w)
		return
	}
	switch e.Action {
	case "pass":
		t.passed++
		if takesLong(e.Package) && !strings.Contains(e.Test, "/") {
			fmt.Fprintf(w, "pass  %s (%.0f s)\n", e.Test, e.Elapsed)
		}
	case "fail":
		t.failed++
		if !strings.Contains(e.Test, "/") {
			t.again = append(t.again, e.Package+" "+e.Test+"\n")
		}
		fmt.Fprintf(w, "--- FAIL: %s %s (%.1f s)\n%s", e.Package, e.Test, e.Elapsed, strings.Join(t.output[key], ""))
		fmt.Fprint(w, recap(t.output[key]))
	case "skip":
		t.skip(e, cmp.Or(e.Output, reason(t.output[key])), w) // scripts/test puts its reason into the event
	}
	delete(t.output, key)
}

// takesLong tells whether the tests of a package run real nodes: for many minutes, in which a person wants to see that they go on.
func takesLong(pkg string) bool {
	return slices.ContainsFunc([]string{"e2e", "site", "fleet", "dashboard"}, func(dir string) bool { return strings.HasSuffix(pkg, "/tests/"+dir) })
}

func (t *tally) endOfPackage(e event, key string, w io.Writer) {
	switch e.Action {
	case "pass":
		fmt.Fprintf(w, "ok    %s (%.1f s)\n", e.Package, e.Elapsed)
	case "fail":
		// Only a program that has run all its tests ends with this word by itself. After a panic or at its time limit, the rest were never run.
		ranAll := slices.Contains(t.output[key], "FAIL\n")
		if !ranAll || !slices.ContainsFunc(t.again, func(test string) bool { return strings.HasPrefix(test, e.Package+" ") }) {
			t.failed++ // it did not compile, ended early, or failed outside a test
			t.again = append(t.again, e.Package+"\n")
		}
		fmt.Fprintf(w, "FAIL  %s\n%s", e.Package, strings.Join(t.output[key], ""))
		fmt.Fprintf(w, "      pressure: %s\n", pressure.Read())
	}
	delete(t.output, key)
}
