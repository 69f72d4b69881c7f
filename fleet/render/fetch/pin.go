package fetch

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/lockfile"
)

// The functions in this file ask an origin what a reference means now, and put the content into the store. Only
// `atoll fleet lock` reaches them: a hub never reads an index, lists tags or follows a branch.

func (s *Session) pinChart(ctx context.Context, ref lockfile.ChartRef) (lockfile.Chart, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	pin := lockfile.Chart{ChartRef: ref, URL: ref.Repository + "/" + ref.Name}
	version := ref.Version
	var data []byte
	var err error
	if !strings.HasPrefix(ref.Repository, ociScheme) {
		if pin.URL, version, err = s.findInIndex(ctx, ref); err != nil {
			return pin, err
		}
	}
	if strings.HasPrefix(pin.URL, ociScheme) { // an index may point to a registry too
		pin.URL, data, err = s.pullChart(ctx, pin.URL, version)
	} else {
		data, err = s.fetcher.download(ctx, pin.URL, maxChartBytes)
	}
	if err != nil {
		return pin, err
	}
	chart, err := openPackage(data)
	if err != nil {
		return pin, err
	}
	pin.Resolved, pin.Digest = chart.Version, digestOf(data)
	return pin, s.fetcher.keep(ctx, blobName(pin.Digest), data)
}

func (s *Session) findInIndex(ctx context.Context, ref lockfile.ChartRef) (address, version string, err error) {
	index, ok := s.indexes[ref.Repository]
	if !ok {
		if address, err = inRepository(ref.Repository, "index.yaml"); err != nil {
			return "", "", err
		}
		if index, err = s.fetcher.download(ctx, address, maxIndexBytes); err != nil {
			return "", "", fmt.Errorf("read index.yaml: %w", err)
		}
		s.indexes[ref.Repository] = index
	}
	entries, err := indexEntries(index, ref.Name)
	if err != nil {
		return "", "", err
	}
	var versions []string
	for _, e := range entries {
		versions = append(versions, e.Version)
	}
	if version, err = pickVersion(versions, ref.Version); err != nil {
		return "", "", err
	}
	address, err = inRepository(ref.Repository, entries[slices.Index(versions, version)].URLs[0])
	return address, version, err
}

// pullChart returns a package from a registry, and the address of its repository. A tag in address wins over version.
func (s *Session) pullChart(ctx context.Context, address, version string) (string, []byte, error) {
	repository, err := s.fetcher.openOCI(ctx, address)
	if err != nil {
		return "", nil, err
	}
	tag := repository.Reference.Reference
	if tag == "" {
		if tag, err = repository.tag(ctx, version); err != nil {
			return "", nil, err
		}
	}
	digest, err := repository.chartDigest(ctx, tag)
	if err != nil {
		return "", nil, err
	}
	data, err := repository.blob(ctx, digest)
	if err == nil && digestOf(data) != digest {
		err = fmt.Errorf("the package under tag %s does not have the SHA-256 digest that its manifest gives", tag)
	}
	return ociScheme + repository.Reference.Registry + "/" + repository.Reference.Repository, data, err
}

// pinFile pins a file unless accept, which may be nil, refuses the content.
func (s *Session) pinFile(ctx context.Context, address string, accept func([]byte) error) (lockfile.File, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	data, err := s.fetcher.download(ctx, address, maxFileBytes)
	if err == nil && accept != nil {
		err = accept(data)
	}
	if err != nil {
		return lockfile.File{}, err
	}
	pin := lockfile.File{URL: address, Digest: digestOf(data)}
	return pin, s.fetcher.keep(ctx, blobName(pin.Digest), data)
}

func (s *Session) pinGit(ctx context.Context, ref lockfile.GitRef) (pin lockfile.Git, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	pin.GitRef = ref
	if pin.Commit, err = s.fetcher.resolveRef(ctx, ref); err != nil {
		return pin, err
	}
	data, err := s.fetcher.downloadCommit(ctx, ref.Repository, pin.Commit)
	if err != nil {
		return pin, err
	}
	if pin.Digest, err = snapshotDigest(data); err != nil {
		return pin, err
	}
	return pin, s.fetcher.keep(ctx, snapshotName(pin), data)
}
