// Command together links the tests of many packages into few binaries.
//
// go test links one binary for each package, and nearly 200 of ours hold Kubernetes' clients or its API server. Linking
// those took longer than running them. An overlay makes their test files ordinary source, so that one binary can import
// them all. Each package still runs in a process of its own, in its own directory.
//
// Usage, from the module's root:
//
//	together [-least N] DIR PACKAGE...
//
// It leaves DIR/linked/PACKAGE/unit.test for each package that it has linked. The others are left to go test: small
// ones, commands, and those whose test files would close an import cycle.
package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/atollhq/atoll/tests/together/suite"
)

// withServers is the number of imports from which a package holds a server of Kubernetes. Those get a binary of their
// own, so that the others do not pay for their start.
const withServers = 1400

func main() {
	least := flag.Int("least", 300, "leave packages whose tests import fewer packages to go test")
	flag.Parse()
	if flag.NArg() < 2 {
		fmt.Fprintln(os.Stderr, "Usage: together [-least N] DIR PACKAGE...")
		os.Exit(2)
	}
	if err := linkAll(flag.Arg(0), flag.Args()[1:], *least); err != nil {
		fmt.Fprintln(os.Stderr, "Error: link the tests:", err)
		os.Exit(1)
	}
}

func linkAll(dir string, patterns []string, least int) error {
	all, err := list(patterns)
	if err != nil {
		return err
	}
	o := overlay{dir: filepath.Join(dir, "source"), Replace: map[string]string{}}
	groups := map[bool][]*listed{}
	for _, p := range choose(all, least) {
		if err := o.addTests(p); err != nil {
			return fmt.Errorf("%s: %w", p.ImportPath, err)
		}
		large := all.sizeOfTest(p) >= withServers
		groups[large] = append(groups[large], p)
	}
	for _, group := range groups {
		if err := link(dir, o, group); err != nil {
			return err
		}
	}
	return nil
}

func link(dir string, o overlay, group []*listed) error {
	if err := o.addMain(group); err != nil {
		return err
	}
	text, err := json.Marshal(o)
	if err != nil {
		return err
	}
	file, binary := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "unit.test")
	if err := os.WriteFile(file, text, 0o644); err != nil {
		return err
	}
	if _, err := goCommand("test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", file, "-o", binary, "./"+suiteDir); err != nil {
		return err
	}
	for _, p := range group {
		own := filepath.Join(dir, suite.Root, p.relative())
		if err := os.MkdirAll(own, 0o755); err != nil {
			return err
		}
		if err := os.Link(binary, filepath.Join(own, "unit.test")); err != nil {
			return err
		}
	}
	return os.Remove(binary)
}

func goCommand(args ...string) (*bytes.Buffer, error) {
	var out bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Stdout, cmd.Stderr = &out, os.Stderr
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s", args[0], err, &out)
	}
	return &out, nil
}
