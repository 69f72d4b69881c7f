package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/remedy"
)

// Errors of changes to a repository.
var (
	ErrIncomplete = errors.New("the image is incomplete")
	ErrReadOnly   = errors.New("read-only")
	ErrInUse      = errors.New("in use")
)

// CheckWritable returns ErrReadOnly for a repository of an upstream.
func (r Repository) CheckWritable() error {
	if r.IsUpstream() {
		return remedy.Wrap(fmt.Errorf("%s is %w: a name that begins with a host is the hub's cache of that registry", r, ErrReadOnly),
			"choose a name without a dot in its first element, such as mirror/%s", r.path)
	}
	return nil
}

func (s *Store) writable(ctx context.Context, name, version string) (Repository, digest.Digest, error) {
	repo, err := s.Repository(name)
	if err != nil {
		return repo, "", err
	}
	d, err := parseVersion(version)
	return repo, d, errors.Join(err, repo.CheckWritable(), s.Check(ctx))
}

// PutManifest stores a manifest under a tag or its digest. All that the manifest needs must have been pushed, so a tag
// never names half an image. Errors: ErrInvalid, ErrMismatch, ErrIncomplete, ErrReadOnly, ErrTooLarge, ErrNoSpace.
func (s *Store) PutManifest(ctx context.Context, name, version, contentType string, raw []byte) (Manifest, error) {
	repo, d, err := s.writable(ctx, name, version)
	if err != nil {
		return Manifest{}, err
	}
	m, err := ParseManifest(contentType, raw)
	if err != nil {
		return Manifest{}, err
	}
	if d != "" {
		m.Descriptor.Digest = d // storeManifest verifies it
	}
	for _, child := range m.Children() {
		if err := repo.keepChild(ctx, child, IsIndex(m.Descriptor.MediaType)); err != nil {
			return Manifest{}, err
		}
	}
	if err := s.storeManifest(ctx, m); err != nil {
		return Manifest{}, err
	}
	s.leases.hold(m.Descriptor.Digest, true)
	if err := s.write(ctx, repo.manifestKey(m.Descriptor.Digest), nil); err != nil {
		return Manifest{}, err
	}
	if m.Subject != nil {
		if err := s.write(ctx, repo.referrersDir(m.Subject.Digest)+digestPath(m.Descriptor.Digest), nil); err != nil {
			return Manifest{}, err
		}
	}
	if d != "" {
		return m, nil
	}
	if err := repo.startGrace(ctx, version); err != nil {
		return Manifest{}, err
	}
	return m, s.write(ctx, repo.tagKey(version), []byte(m.Descriptor.Digest))
}

// keepChild checks that something that a manifest names is stored, and protects it from collection.
func (r Repository) keepChild(ctx context.Context, child ocispec.Descriptor, ofIndex bool) error {
	// Sites may read all that a released manifest leads to. So a team gets no exception for foreign layers, nor for
	// entries of an index that were uploaded as plain blobs, whose own layers nobody has checked.
	ofTeam := team.From(ctx) != ""
	size, err := r.store.KeepBlob(ctx, child.Digest)
	if err == nil && ofIndex && (IsManifest(child.MediaType) || ofTeam) {
		_, err = r.resolve(ctx, child.Digest.String())
	}
	switch {
	case errors.Is(err, ErrNotFound) && !ofIndex && isForeign(child) && !ofTeam:
		return nil
	case errors.Is(err, ErrNotFound):
		return remedy.Wrap(fmt.Errorf("%w: %s has not been pushed", ErrIncomplete, child.Digest), "push the image again, with all its platforms")
	case err == nil && size != child.Size:
		return badManifest(fmt.Sprintf("%s has %d bytes, not %d", child.Digest, size, child.Size))
	}
	return err
}

// startGrace gives the manifest that is about to lose a tag the whole grace period, by renewing its key.
func (r Repository) startGrace(ctx context.Context, tag string) error {
	old, err := r.store.read(ctx, r.tagKey(tag))
	d := digest.Digest(old)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && d.Validate() != nil) { // a damaged tag must stay replaceable
		return nil
	}
	if err != nil {
		return err
	}
	r.store.leases.hold(d, true)
	return r.store.write(ctx, r.manifestKey(d), nil)
}

// Delete removes a tag, or a manifest with all its tags. Content stays until it is collected. A manifest that a release
// needs cannot be deleted, though its tags can. Errors: ErrNotFound, ErrInUse, ErrReadOnly.
func (s *Store) Delete(ctx context.Context, name, version string) error {
	repo, d, err := s.writable(ctx, name, version)
	if err != nil {
		return err
	}
	if d != "" {
		return repo.deleteManifest(ctx, d)
	}
	if _, err := s.backend.Stat(ctx, repo.tagKey(version)); err != nil {
		return missing(err, repo.image(version))
	}
	if err := repo.startGrace(ctx, version); err != nil {
		return err
	}
	return s.backend.Remove(ctx, repo.tagKey(version))
}

func (r Repository) deleteManifest(ctx context.Context, d digest.Digest) error {
	s := r.store
	m, err := r.resolve(ctx, d.String())
	if err != nil {
		return err
	}
	released := newMarks(s)
	if _, err := released.addRoots(ctx); err != nil {
		return err
	}
	if released.used[d] {
		return remedy.Wrap(fmt.Errorf("%s is %w: a release names it", r.image(d.String()), ErrInUse),
			"delete its tags instead; the hub removes the image when no release names it any more")
	}
	var keys []string
	err = s.backend.Walk(ctx, r.tagKey(""), func(o objects.Info) error {
		target, err := s.read(ctx, o.Key)
		if digest.Digest(target) == d {
			keys = append(keys, o.Key)
		}
		return ignoreMissing(err)
	})
	if err != nil {
		return err
	}
	if m.Subject != nil {
		keys = append(keys, r.referrersDir(m.Subject.Digest)+digestPath(d))
	}
	for _, key := range append(keys, r.manifestKey(d)) {
		if err := s.backend.Remove(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
