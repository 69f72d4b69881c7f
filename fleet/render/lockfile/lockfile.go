// Package lockfile reads and writes fleet.lock, which pins everything that a fleet repository names by reference.
//
// A pin maps a reference, exactly as the repository writes it, to a digest of the content and to the place where that
// content can be fetched. The package does no I/O. Equal pins always encode to equal bytes, so the file changes in Git
// only when a pin does.
package lockfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/internal/yamlfile"
)

// Name is the file's path in a fleet repository.
const Name = "fleet.lock"

// Version is the only format version so far.
const Version = 1

const header = "# Written by `atoll fleet lock`. Commit this file; do not edit it.\n"

// Lock is the content of fleet.lock. The zero value pins nothing.
type Lock struct {
	Charts []Chart `yaml:"charts,omitempty"`
	Git    []Git   `yaml:"git,omitempty"`
	Files  []File  `yaml:"files,omitempty"`
}

// ChartRef is a chart as app.yaml or Chart.yaml names it.
type ChartRef struct {
	Repository string `yaml:"repository"` // without a trailing slash
	Name       string `yaml:"name"`
	Version    string `yaml:"version"` // a version or a range
}

func (r ChartRef) String() string {
	return fmt.Sprintf("chart %s %s from %s", r.Name, r.Version, r.Repository)
}

// Chart pins a packaged chart.
type Chart struct {
	ChartRef `yaml:",inline"`
	Resolved string `yaml:"resolved"` // the version in the package's Chart.yaml
	URL      string `yaml:"url"`      // of the package, or of the OCI repository that holds it as a blob
	Digest   string `yaml:"digest"`   // of the package
}

// GitRef is a revision of a Git repository as a kustomization names it.
type GitRef struct {
	Repository string `yaml:"repository"`
	Ref        string `yaml:"ref"` // a branch, a tag, a commit or HEAD
}

func (r GitRef) String() string { return fmt.Sprintf("Git repository %s at %s", r.Repository, r.Ref) }

// Git pins the files of one commit.
type Git struct {
	GitRef `yaml:",inline"`
	Commit string `yaml:"commit"`
	// Digest covers the names and contents of the files. A commit hash is SHA-1, which is too weak to pin by.
	Digest string `yaml:"digest"`
}

// File pins a single file.
type File struct {
	URL    string `yaml:"url"`
	Digest string `yaml:"digest"`
}

type document struct {
	Version int `yaml:"lock"`
	Lock    `yaml:",inline"`
}

var (
	digestPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)
	commitPattern = regexp.MustCompile(`^[0-9a-f]{40}$`)
)

// IsCommit reports whether text is a full commit hash.
func IsCommit(text string) bool { return commitPattern.MatchString(text) }

// ErrNewer means that a later release of atoll wrote the file.
var ErrNewer = errors.New("was written by a newer atoll")

// Parse reads a lock file. Every digest and commit in the result is well formed, and so is safe in a file name.
func Parse(data []byte) (Lock, error) {
	var head struct {
		Version int `yaml:"lock"`
	}
	if err := yamlfile.Guard(data, func() error { return yaml.Unmarshal(data, &head) }); err != nil {
		return Lock{}, err
	}
	if head.Version > Version {
		return Lock{}, fmt.Errorf("%w: the format is %d, and this release reads %d", ErrNewer, head.Version, Version)
	}
	if head.Version != Version {
		return Lock{}, fmt.Errorf("has no line `lock: %d`", Version)
	}
	var doc document
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	decoder.KnownFields(true)
	if err := decoder.Decode(&doc); err != nil && !errors.Is(err, io.EOF) {
		return Lock{}, err
	}
	for _, g := range doc.Git {
		if !IsCommit(g.Commit) {
			return Lock{}, fmt.Errorf("%s: %q is not a commit hash", g.GitRef, g.Commit)
		}
	}
	seen := map[string]bool{}
	for _, e := range doc.Entries() {
		if !digestPattern.MatchString(e.Digest) {
			return Lock{}, fmt.Errorf("%s: %q is not a SHA-256 digest", e.Reference, e.Digest)
		}
		if seen[e.Reference] {
			return Lock{}, fmt.Errorf("%s is pinned twice", e.Reference)
		}
		seen[e.Reference] = true
	}
	return doc.Lock, nil
}

// Encode returns the file's bytes, with the pins sorted by reference.
func (l Lock) Encode() ([]byte, error) {
	sorted := Lock{
		Charts: slices.SortedFunc(slices.Values(l.Charts), func(a, b Chart) int {
			return cmp.Or(cmp.Compare(a.Repository, b.Repository), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Version, b.Version))
		}),
		Git: slices.SortedFunc(slices.Values(l.Git), func(a, b Git) int {
			return cmp.Or(cmp.Compare(a.Repository, b.Repository), cmp.Compare(a.Ref, b.Ref))
		}),
		Files: slices.SortedFunc(slices.Values(l.Files), func(a, b File) int { return cmp.Compare(a.URL, b.URL) }),
	}
	out := bytes.NewBufferString(header)
	encoder := yaml.NewEncoder(out)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(document{Version, sorted}), encoder.Close()); err != nil {
		return nil, fmt.Errorf("encode %s: %w", Name, err)
	}
	return out.Bytes(), nil
}

// Chart returns the pin of a chart.
func (l Lock) Chart(ref ChartRef) (Chart, bool) {
	return find(l.Charts, func(c Chart) bool { return c.ChartRef == ref })
}

// Commit returns the pin of a Git revision.
func (l Lock) Commit(ref GitRef) (Git, bool) {
	return find(l.Git, func(g Git) bool { return g.GitRef == ref })
}

// File returns the pin of a file.
func (l Lock) File(url string) (File, bool) {
	return find(l.Files, func(f File) bool { return f.URL == url })
}

func find[T any](all []T, matches func(T) bool) (pin T, found bool) {
	if i := slices.IndexFunc(all, matches); i >= 0 {
		return all[i], true
	}
	return pin, false
}
