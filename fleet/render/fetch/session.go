package fetch

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"helm.sh/helm/v4/pkg/chart/loader/archive"

	"github.com/atollhq/atoll/fleet/render/helm/chartpackage"
	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Session turns the references of one commit into content. It is not safe for concurrent use.
type Session struct {
	fetcher *Fetcher                      // nil: nothing can be fetched
	load    func() (lockfile.Lock, error) // called at the first reference: most repositories have no lock
	resolve bool                          // a reference without a pin gets one
	used    lockfile.Lock
	indexes map[string][]byte // by repository
}

// Pinned returns a session that serves only what a lock pins. f may be nil; every reference is then an error.
func Pinned(f *Fetcher, load func() (lockfile.Lock, error)) *Session {
	return &Session{fetcher: f, load: load}
}

// Resolving returns a session that keeps the pins in old, and asks the origin about every other reference.
func Resolving(f *Fetcher, old lockfile.Lock) *Session {
	load := func() (lockfile.Lock, error) { return old, nil }
	return &Session{fetcher: f, load: load, resolve: true, indexes: map[string][]byte{}}
}

// Used returns the pins of the references that the session has served.
func (s *Session) Used() lockfile.Lock { return s.used }

// pins returns all pins that are known so far.
func (s *Session) pins() (lockfile.Lock, error) {
	old, err := s.load()
	return lockfile.Lock{
		Charts: slices.Concat(s.used.Charts, old.Charts),
		Git:    slices.Concat(s.used.Git, old.Git),
		Files:  slices.Concat(s.used.Files, old.Files),
	}, err
}

// allowed reports why a reference cannot be served, if there is a reason that needs no request.
func (s *Session) allowed(what string, pinned bool) error {
	switch {
	case !pinned && !s.resolve:
		return remedy.Wrap(fmt.Errorf("%s is not pinned in %s", what, lockfile.Name), "run `atoll fleet lock` and commit %s", lockfile.Name)
	case s.fetcher == nil:
		return remedy.Wrap(fmt.Errorf("%s cannot be fetched here", what), "push to a hub, or run `atoll fleet plan`")
	}
	return nil
}

func use[T comparable](used *[]T, pin T) {
	if !slices.Contains(*used, pin) {
		*used = append(*used, pin)
	}
}

// Package is a packaged chart.
type Package struct {
	Version string
	Data    []byte                  // the .tgz
	Files   []*archive.BufferedFile // its content, by path from the chart's root
}

// Chart returns the package of a chart.
func (s *Session) Chart(ctx context.Context, ref lockfile.ChartRef) (Package, error) {
	ref.Repository = strings.TrimRight(ref.Repository, "/")
	if err := CheckURL(ref.Repository); err != nil {
		return Package{}, fmt.Errorf("chart %s: %w", ref.Name, err)
	}
	pins, err := s.pins()
	if err != nil {
		return Package{}, err
	}
	pin, pinned := pins.Chart(ref)
	if err := s.allowed(ref.String(), pinned); err != nil {
		return Package{}, err
	}
	if !pinned {
		if pin, err = s.pinChart(ctx, ref); err != nil {
			return Package{}, fmt.Errorf("%s: %w", ref, err)
		}
	}
	data, err := s.fetcher.content(ctx, wanted{chart: &pin})
	if err != nil {
		return Package{}, fmt.Errorf("%s: %w", ref, err)
	}
	chart, err := openPackage(data)
	if err != nil {
		return Package{}, fmt.Errorf("%s: %w", ref, err)
	}
	if chart.Version != pin.Resolved { // a search and replace over the repository changes versions, but no digest
		return Package{}, remedy.Wrap(fmt.Errorf("%s: the digest in %s is that of version %s, not %s", ref, lockfile.Name, chart.Version, pin.Resolved),
			"restore %s from Git, then run `atoll fleet lock`", lockfile.Name)
	}
	use(&s.used.Charts, pin)
	return chart, nil
}

func openPackage(data []byte) (Package, error) {
	files, err := chartpackage.Open(data)
	if errors.Is(err, chartpackage.ErrLimit) {
		return Package{}, err
	} else if err != nil {
		return Package{}, fmt.Errorf("the download is not a packaged chart: %w", err)
	}
	for _, f := range files {
		var metadata struct {
			Version string `yaml:"version"`
		}
		if f.Name == "Chart.yaml" && yaml.Unmarshal(f.Data, &metadata) == nil && metadata.Version != "" {
			return Package{metadata.Version, data, files}, nil
		}
	}
	return Package{}, errors.New("the package has no Chart.yaml with a version")
}

// File returns a single file.
func (s *Session) File(ctx context.Context, address string) ([]byte, error) {
	if err := CheckURL(address); err != nil {
		return nil, err
	}
	pins, err := s.pins()
	if err != nil {
		return nil, err
	}
	pin, pinned := pins.File(address)
	if err := s.allowed(address, pinned); err != nil {
		return nil, err
	}
	if !pinned {
		if pin, err = s.pinFile(ctx, address, nil); err != nil {
			return nil, fmt.Errorf("%s: %w", address, err)
		}
	}
	data, err := s.fetcher.content(ctx, wanted{file: &pin, address: address})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	use(&s.used.Files, pin)
	return data, nil
}

// IsFile decides whether an HTTP address, which could also mean the Git revision ref, is a file. The lock knows. For a
// new address the rule is kustomize's: it is a file if it can be downloaded and accept takes the content.
func (s *Session) IsFile(ctx context.Context, address string, ref lockfile.GitRef, accept func([]byte) error) (bool, error) {
	if err := CheckURL(address); err != nil {
		return false, err
	}
	pins, err := s.pins()
	if err != nil {
		return false, err
	}
	_, isFile := pins.File(address)
	_, isGit := pins.Commit(ref)
	// The pin of a repository says nothing about the address of a release file on the same server.
	if isFile || (isGit && !looksLikeManifest(address)) {
		return isFile, nil
	}
	if err := s.allowed(address, false); err != nil {
		return false, err
	}
	file, fileErr := s.pinFile(ctx, address, accept)
	if fileErr == nil {
		use(&s.used.Files, file)
		return true, nil
	}
	if looksLikeManifest(address) {
		return false, fmt.Errorf("%s: %w", address, fileErr)
	}
	return false, nil
}

func looksLikeManifest(address string) bool {
	name, _, _ := strings.Cut(strings.ToLower(address), "?")
	return strings.HasSuffix(name, ".yaml") || strings.HasSuffix(name, ".yml") || strings.HasSuffix(name, ".json")
}

// Git returns the files of a Git revision, and its commit.
func (s *Session) Git(ctx context.Context, ref lockfile.GitRef) (files fs.FS, commit string, err error) {
	if strings.Contains(ref.Repository, "://") {
		if err := CheckURL(ref.Repository); err != nil {
			return nil, "", err
		}
	}
	pins, err := s.pins()
	if err != nil {
		return nil, "", err
	}
	pin, pinned := pins.Commit(ref)
	if err := s.allowed(ref.String(), pinned); err != nil {
		return nil, "", err
	}
	if !pinned {
		if pin, err = s.pinGit(ctx, ref); err != nil {
			return nil, "", fmt.Errorf("%s: %w", ref, err)
		}
	}
	data, err := s.fetcher.content(ctx, wanted{git: &pin, address: ref.Repository})
	if err == nil {
		files, err = openSnapshot(data)
	}
	if err != nil {
		return nil, "", fmt.Errorf("%s: %w", ref, err)
	}
	use(&s.used.Git, pin)
	return files, pin.Commit, nil
}

func snapshotName(pin lockfile.Git) string {
	return "git-" + pin.Commit + "-" + strings.TrimPrefix(pin.Digest, "sha256:")
}
