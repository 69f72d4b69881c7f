// Package inventory lists every file that a node keeps on its disk, and says whether a boot can do without it.
//
// The manual's list is generated from Files. Lab tests fail for a file on a real node that is not listed, and boot nodes
// whose rebuilt files are missing, truncated or zeroed. It imports nothing of atoll, so that the lab can use it.
package inventory

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// DataDir is the default data directory, against which relative patterns are resolved.
const DataDir = "/var/lib/atoll"

// Kind says what a node does about a file that is missing or damaged.
type Kind string

const (
	// Rebuilt files come back without a person.
	Rebuilt Kind = "rebuilt"
	// Irreplaceable files have content that the node cannot make again by itself.
	Irreplaceable Kind = "irreplaceable"
)

// Entry describes files with one purpose.
type Entry struct {
	// Patterns have the syntax of path.Match. One that matches a directory covers all below it.
	Patterns []string
	Kind     Kind
	Content  string // Markdown, with links relative to docs/reference
	// IfLost is the source of a rebuilt file, or the remedy for an irreplaceable one.
	IfLost string
}

// unfinished matches what a power cut leaves of an atomic write. It counts as the file that it was to become.
var unfinished = regexp.MustCompile(`/\.([^/]+)\.tmp-[0-9]+$`)

// Find returns the entry of the file at an absolute path. Of several, it is the one with the most specific pattern.
func Find(file string) (found Entry, ok bool) {
	elements, best := strings.Split(unfinished.ReplaceAllString(file, "/$1"), "/"), 0
	for _, e := range Files() {
		for _, pattern := range e.Patterns {
			if !path.IsAbs(pattern) {
				pattern = path.Join(DataDir, pattern)
			}
			depth := strings.Count(pattern, "/") + 1
			if depth > len(elements) || depth <= best {
				continue
			}
			if matches, _ := path.Match(pattern, strings.Join(elements[:depth], "/")); matches { // a test checks the syntax
				found, best = e, depth
			}
		}
	}
	return found, best > 0
}

// Select returns those of the files that are of a kind.
func Select(files []string, kind Kind) []string {
	return slices.DeleteFunc(slices.Clone(files), func(file string) bool {
		e, _ := Find(file)
		return e.Kind != kind
	})
}
