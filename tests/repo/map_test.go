package repo_test

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// TestDocs covers the other direction: a link to a package that no longer exists.
func TestFleetMap(t *testing.T) {
	tr := listTree(t)
	packages := map[string]bool{}
	for _, name := range tr.names {
		dir, inFleet := strings.CutPrefix(path.Dir(name), "fleet/")
		if inFleet && path.Ext(name) == ".go" && !strings.HasSuffix(dir, "test") && !strings.Contains(dir, "testdata") {
			packages[dir] = true
		}
	}
	if len(packages) == 0 {
		t.Fatal("fleet has no packages: update this test if the directory has moved")
	}
	page := tr.read("fleet/README.md")
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		if !strings.Contains(page, "]("+dir+")") {
			t.Errorf("fleet/README.md lacks a package: add [%s](%s) to its feature's row", path.Base(dir), dir)
		}
	}
}

// A listing that fills more than a screen no longer tells a newcomer where to look.
func TestDirectoriesAreShort(t *testing.T) {
	const most = 32
	children := map[string]map[string]bool{}
	for _, name := range listTree(t).names {
		for dir := path.Dir(name); dir != "." && !strings.Contains(name, "/testdata/"); dir = path.Dir(dir) {
			parent := path.Dir(dir)
			if children[parent] == nil {
				children[parent] = map[string]bool{}
			}
			children[parent][dir] = true
		}
	}
	for dir, below := range children {
		if len(below) > most {
			t.Errorf("%s has %d directories, more than %d: group them by subject", dir, len(below), most)
		}
	}
}
