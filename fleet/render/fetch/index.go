package fetch

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/Masterminds/semver/v3"
	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/internal/remedy"
)

// indexEntry is one version of a chart in a repository's index.yaml.
type indexEntry struct {
	Version string   `yaml:"version"`
	URLs    []string `yaml:"urls"`
}

// indexEntries returns the versions of one chart that can be downloaded.
func indexEntries(index []byte, name string) ([]indexEntry, error) {
	var entries map[string][]indexEntry
	if err := yaml.Unmarshal(indexSection(index, name), &entries); err != nil || len(entries[name]) == 0 {
		// JSON, flow style, quoted names or anchors between charts.
		var whole struct {
			Entries map[string][]indexEntry `yaml:"entries"`
		}
		if err := yaml.Unmarshal(index, &whole); err != nil || whole.Entries == nil {
			return nil, remedy.Wrap(errors.New("index.yaml is not the index of a chart repository"),
				"use the address that `helm repo add` takes")
		}
		entries = whole.Entries
	}
	found := slices.DeleteFunc(entries[name], func(e indexEntry) bool { return len(e.URLs) == 0 })
	if len(found) == 0 {
		return nil, remedy.Wrap(errors.New("the repository has no chart of that name"), "check the name with `helm search repo`")
	}
	return found, nil
}

// indexSection cuts the lines of one chart out of an index in Helm's own layout. Public indexes have tens of megabytes,
// and parsing all of one takes seconds and many times its size in memory.
func indexSection(index []byte, name string) []byte {
	start := bytes.Index(index, []byte("\n  "+name+":\n"))
	if start < 0 {
		return nil
	}
	section := index[start+1:]
	end := 0
	for line := range bytes.Lines(section) {
		inside := bytes.HasPrefix(line, []byte("   ")) || bytes.HasPrefix(line, []byte("  -")) ||
			len(bytes.TrimSpace(line)) == 0 || bytes.HasPrefix(bytes.TrimSpace(line), []byte("#"))
		if end > 0 && !inside {
			break
		}
		end += len(line)
	}
	return section[:end]
}

// pickVersion chooses as Helm does: the version that is spelled like want, or else the highest that want allows.
func pickVersion(versions []string, want string) (string, error) {
	if slices.Contains(versions, want) {
		return want, nil
	}
	constraint, err := semver.NewConstraint(want)
	if err != nil {
		return "", remedy.Wrap(fmt.Errorf("%q is neither a version nor a range", want), "write it as 1.2.3, ~1.2 or '>=1.2 <2'")
	}
	var best, newest *semver.Version
	for _, text := range versions {
		v, err := semver.NewVersion(text)
		if err != nil {
			continue
		}
		if newest == nil || v.GreaterThan(newest) {
			newest = v
		}
		if constraint.Check(v) && (best == nil || v.GreaterThan(best)) {
			best = v
		}
	}
	switch {
	case best != nil:
		return best.Original(), nil
	case newest != nil:
		return "", remedy.Wrap(errors.New("no published version matches"), "name another version; the newest is %s", newest.Original())
	}
	return "", errors.New("no version is published")
}

// inRepository resolves an address in an index, or index.yaml itself, against the repository's address.
func inRepository(repository, address string) (string, error) {
	ref, err := url.Parse(address)
	if err != nil {
		return "", errors.New("index.yaml gives an address that is not a URL")
	}
	if ref.IsAbs() {
		return address, nil
	}
	base, err := url.Parse(repository)
	if err != nil {
		return "", errors.New("the repository is not a URL")
	}
	base.Path = strings.TrimSuffix(base.Path, "/") + "/"
	if base.RawPath != "" {
		base.RawPath = strings.TrimSuffix(base.RawPath, "/") + "/"
	}
	resolved := base.ResolveReference(ref)
	if base.RawQuery != "" {
		resolved.RawQuery = base.RawQuery
	}
	return resolved.String(), nil
}
