package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/remedy"
)

// Repository is one of the hub's own repositories, or one in an upstream.
type Repository struct {
	store *Store
	host  string // of the upstream; empty for the hub's own
	path  string
}

// IsUpstream reports whether the repository is a cache, which takes no pushes.
func (r Repository) IsUpstream() bool { return r.host != "" }

func (r Repository) String() string { return path.Join(r.host, r.path) }

// image names a version of the repository in messages.
func (r Repository) image(version string) string {
	if strings.Contains(version, ":") {
		return r.String() + "@" + version
	}
	return r.String() + ":" + version
}

func (r Repository) dir() string {
	name := strings.ReplaceAll(r.path, "/", "+") + "/"
	if r.IsUpstream() {
		return cacheDir + r.host + "/" + name
	}
	return repositoriesDir + name
}

func (r Repository) tagKey(tag string) string { return r.dir() + "tags/" + tag }
func (r Repository) manifestKey(d digest.Digest) string {
	return r.dir() + "manifests/" + digestPath(d)
}
func (r Repository) referrersDir(subject digest.Digest) string {
	return r.dir() + "referrers/" + digestPath(subject) + "/"
}

// lastDigest returns the digest with which a key ends. The result is not validated.
func lastDigest(key string) digest.Digest {
	return digest.Digest(path.Base(path.Dir(key)) + ":" + path.Base(key))
}

// readTag returns the digest under a tag's key. Errors: fs.ErrNotExist.
func (s *Store) readTag(ctx context.Context, key string) (digest.Digest, error) {
	data, err := s.read(ctx, key)
	if err != nil {
		return "", err
	}
	if digest.Digest(data).Validate() != nil {
		return "", remedy.Wrap(fmt.Errorf("%s in the image store is damaged", key), "push the tag again, or delete it")
	}
	return digest.Digest(data), nil
}

// Manifest returns the manifest under a tag or digest. While an upstream is down or limits the hub's rate, a tag
// keeps the meaning that it last had.
func (r Repository) Manifest(ctx context.Context, version string) (Manifest, error) {
	m, err := r.resolve(ctx, version)
	if (errors.Is(err, ErrUnreachable) || errors.Is(err, ErrRateLimited)) && tagPattern.MatchString(version) {
		if d, tagErr := r.store.readTag(ctx, r.tagKey(version)); tagErr == nil {
			r.store.cfg.Log.Warn("serving a cached tag", "image", r.image(version), "err", err)
			return r.manifest(ctx, d)
		}
	}
	return m, err
}

// resolve is Manifest without the fallback to cached tags.
func (r Repository) resolve(ctx context.Context, version string) (Manifest, error) {
	d, err := parseVersion(version)
	if err = errors.Join(err, r.store.Check(ctx)); err != nil {
		return Manifest{}, err
	}
	switch {
	case d != "":
	case r.IsUpstream():
		d, err = r.fetchTag(ctx, version)
	default:
		d, err = r.store.readTag(ctx, r.tagKey(version))
	}
	if err != nil {
		return Manifest{}, missing(err, r.image(version))
	}
	m, err := r.manifest(ctx, d)
	if err != nil {
		return Manifest{}, err
	}
	r.store.leases.hold(d, true)
	if !r.IsUpstream() { // after the lease: a collection that came before it has removed this key before any layer
		if _, err := r.store.backend.Stat(ctx, r.manifestKey(d)); err != nil {
			return Manifest{}, missing(err, r.image(version))
		}
	}
	return m, nil
}

// manifest returns a manifest from the store, whichever repository it came by, or else from the upstream.
func (r Repository) manifest(ctx context.Context, d digest.Digest) (Manifest, error) {
	m, err := r.visibleManifest(ctx, d)
	if errors.Is(err, fs.ErrNotExist) && r.IsUpstream() {
		return r.fetchManifest(ctx, d)
	}
	return m, missing(err, r.image(d.String()))
}

// OpenBlob is Reader.OpenBlob for this repository.
func (r Repository) OpenBlob(ctx context.Context, d digest.Digest) (Blob, error) {
	if err := errors.Join(checkDigest(d), r.store.Check(ctx)); err != nil {
		return nil, err
	}
	// The registry lets no team name an upstream, and other callers take an upstream's digest from a manifest.
	if !r.IsUpstream() {
		if err := r.store.checkMark(ctx, owned, d); err != nil {
			return nil, missing(err, "blob "+d.String())
		}
	}
	for {
		blob, err := r.store.backend.Open(ctx, blobKey(d))
		if !errors.Is(err, fs.ErrNotExist) || !r.IsUpstream() {
			return blob, missing(err, "blob "+d.String())
		}
		if team.From(ctx) != "" { // the download runs without the caller's context
			if _, err := r.upstream(ctx); err != nil {
				return nil, err
			}
		}
		if blob, err = r.followDownload(ctx, d); !errors.Is(err, errOpenAgain) {
			return blob, err
		}
	}
}

// Tags returns the repository's tags, sorted. Errors: ErrNotFound if the repository has no manifest.
func (r Repository) Tags(ctx context.Context) ([]string, error) {
	if err := r.store.Check(ctx); err != nil {
		return nil, err
	}
	if r.IsUpstream() {
		return r.fetchTags(ctx)
	}
	tags, exists := []string{}, false
	err := r.store.backend.Walk(ctx, r.dir(), func(o objects.Info) error {
		exists = true
		if tag, ok := strings.CutPrefix(o.Key, r.tagKey("")); ok {
			tags = append(tags, tag)
		}
		return nil
	})
	if err == nil && !exists {
		err = missing(fs.ErrNotExist, "repository "+r.String())
	}
	slices.Sort(tags)
	return tags, err
}

// Referrers is Reader.Referrers for this repository.
func (r Repository) Referrers(ctx context.Context, subject digest.Digest) ([]ocispec.Descriptor, error) {
	if err := errors.Join(checkDigest(subject), r.store.Check(ctx)); err != nil {
		return nil, err
	}
	if r.IsUpstream() {
		return r.fetchReferrers(ctx, subject)
	}
	var found referrers
	err := r.store.backend.Walk(ctx, r.referrersDir(subject), func(o objects.Info) error {
		d := lastDigest(o.Key)
		if d.Validate() != nil {
			return nil
		}
		m, err := r.store.storedManifest(ctx, d)
		if errors.Is(err, fs.ErrNotExist) { // collected since the listing
			return nil
		}
		if err != nil {
			return err
		}
		return found.add(m.Descriptor)
	})
	return found.list, err
}

// referrers bounds a list of referrers, whose annotations may be as large as their manifests.
type referrers struct {
	list  []ocispec.Descriptor
	bytes int
}

func (r *referrers) add(more ...ocispec.Descriptor) error {
	for _, d := range more {
		r.bytes += 256 + len(d.ArtifactType)
		for key, value := range d.Annotations {
			r.bytes += len(key) + len(value)
		}
	}
	if r.bytes > MaxManifestBytes {
		return remedy.Wrap(fmt.Errorf("the list of referrers is %w: the limit is %d MiB", ErrTooLarge, MaxManifestBytes>>20), "delete old signatures and attestations")
	}
	r.list = append(r.list, more...)
	return nil
}

// Repositories returns the names of the hub's own repositories, sorted.
func (s *Store) Repositories(ctx context.Context) ([]string, error) {
	if err := s.Check(ctx); err != nil {
		return nil, err
	}
	names := []string{}
	err := s.backend.Walk(ctx, repositoriesDir, func(o objects.Info) error {
		name, _, _ := strings.Cut(strings.TrimPrefix(o.Key, repositoriesDir), "/")
		if name = strings.ReplaceAll(name, "+", "/"); len(names) == 0 || names[len(names)-1] != name {
			names = append(names, name)
		}
		return nil
	})
	slices.Sort(names)
	return slices.Compact(names), err
}
