package imagestore

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/remedy"
)

// The grammar of the OCI distribution specification, "Pulling manifests".
var (
	namePattern = regexp.MustCompile(`^[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*(/[a-z0-9]+((\.|_|__|-+)[a-z0-9]+)*)*$`)
	tagPattern  = regexp.MustCompile(`^\w[\w.-]{0,127}$`)
	portSuffix  = regexp.MustCompile(`_(\d+)$`)
)

// Repository returns the repository that a path below /v2/ names. A name whose first element is a host, as in
// docker.io/library/nginx, belongs to that upstream; a name cannot hold a colon, so a port is written as host_5000.
// The rule does not depend on which upstreams are listed, so listing one never hides an image that was pushed.
func (s *Store) Repository(name string) (Repository, error) {
	if len(name) > MaxNameLength || !namePattern.MatchString(name) {
		return Repository{}, remedy.Wrap(fmt.Errorf("%w repository name %.100q", ErrInvalid, name),
			"use up to %d lower-case letters and digits, separated by single dots, dashes, underscores or slashes", MaxNameLength)
	}
	if !IsCache(name) {
		return Repository{store: s, path: name}, nil
	}
	first, rest, _ := strings.Cut(name, "/")
	named, err := parseReference(portSuffix.ReplaceAllString(first, ":$1") + "/" + rest)
	if err != nil {
		return Repository{}, err
	}
	return Repository{s, canonicalHost(reference.Domain(named)), reference.Path(named)}, nil
}

// IsCache reports whether a path below /v2/ names a repository of an upstream.
func IsCache(name string) bool {
	first, _, nested := strings.Cut(name, "/")
	hostname := portSuffix.ReplaceAllString(first, "")
	return nested && (strings.Contains(hostname, ".") || hostname == "localhost")
}

func parseReference(text string) (reference.Named, error) {
	named, err := reference.ParseNormalizedNamed(text)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("%w image reference %.300q: %w", ErrInvalid, text, err), "write it as host/name:tag, in lower case")
	}
	return named, nil
}

func canonicalHost(host string) string { return strings.TrimSuffix(strings.ToLower(host), ":443") }

func (s *Store) isHub(host string) bool {
	return slices.ContainsFunc(s.cfg.Names, func(name string) bool { return canonicalHost(name) == canonicalHost(host) })
}

// locate splits a reference into its repository and its digest or, without one, its tag.
func (s *Store) locate(text string) (repo Repository, version string, err error) {
	named, err := parseReference(text)
	if err != nil {
		return Repository{}, "", err
	}
	version = "latest"
	if digested, ok := named.(reference.Digested); ok {
		version = digested.Digest().String()
	} else if tagged, ok := named.(reference.Tagged); ok {
		version = tagged.Tag()
	}
	repo = Repository{s, canonicalHost(reference.Domain(named)), reference.Path(named)}
	if s.isHub(repo.host) {
		repo, err = s.Repository(repo.path)
	}
	return repo, version, err
}

// parseVersion returns the digest that version is, or nothing for a tag.
func parseVersion(version string) (digest.Digest, error) {
	if strings.Contains(version, ":") {
		return digest.Digest(version), checkDigest(digest.Digest(version))
	}
	if !tagPattern.MatchString(version) {
		return "", remedy.Wrap(fmt.Errorf("%w tag %.150q", ErrInvalid, version), "use up to 128 letters, digits, dots, dashes and underscores")
	}
	return "", nil
}

// Serves implements Reader. A malformed reference is not served.
func (s *Store) Serves(ctx context.Context, reference string) (bool, error) {
	repo, _, err := s.locate(reference)
	if err != nil || !repo.IsUpstream() {
		return err == nil, nil
	}
	if _, err = repo.upstream(ctx); errors.Is(err, ErrNotServed) {
		return false, nil
	}
	return err == nil, err
}

// Hosts implements Reader.
func (s *Store) Hosts(text string) bool {
	named, err := parseReference(text)
	return err == nil && s.isHub(reference.Domain(named))
}

// Resolve implements Reader.
func (s *Store) Resolve(ctx context.Context, reference string) (ocispec.Descriptor, error) {
	repo, version, err := s.locate(reference)
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	m, err := repo.resolve(ctx, version)
	return ocispec.Descriptor{MediaType: m.Descriptor.MediaType, Digest: m.Descriptor.Digest, Size: m.Descriptor.Size}, err
}

// Manifest implements Reader.
func (s *Store) Manifest(ctx context.Context, reference string, d digest.Digest) (Manifest, error) {
	repo, _, err := s.locate(reference)
	if err = errors.Join(err, checkDigest(d), s.Check(ctx)); err != nil {
		return Manifest{}, err
	}
	return repo.manifest(ctx, d)
}

// OpenBlob implements Reader.
func (s *Store) OpenBlob(ctx context.Context, reference string, d digest.Digest) (Blob, error) {
	repo, _, err := s.locate(reference)
	if err != nil {
		return nil, err
	}
	return repo.OpenBlob(ctx, d)
}

// Referrers implements Reader.
func (s *Store) Referrers(ctx context.Context, reference string, d digest.Digest) ([]ocispec.Descriptor, error) {
	repo, _, err := s.locate(reference)
	if err != nil {
		return nil, err
	}
	return repo.Referrers(ctx, d)
}
