package imagestore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/singleflight"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// Limits of what the store accepts.
const (
	MaxBlobBytes     = 64 << 30
	MaxManifestBytes = 4 << 20
	MaxChildren      = 1000 // layers of an image, or manifests of an index
	MaxUploads       = 1000 // unfinished at one time
	MaxNameLength    = 255
)

// The keys in a Backend. NAME is a repository's name with + for /, and DIGEST is ALGORITHM/HEX.
//
//	format.json                               the version of this layout
//	blobs/DIGEST                              layers, configs and manifests
//	derived/DIGEST/NAME                       what was computed from a blob
//	derived/DIGEST/team-TEAM                  empty; the team may read the blob
//	derived/DIGEST/fetched-TEAM               empty; an upstream has sent this manifest for the team
//	repositories/NAME/tags/TAG                holds a manifest's digest
//	repositories/NAME/manifests/DIGEST        empty; the repository has this manifest
//	repositories/NAME/referrers/DIGEST/DIGEST empty; the second manifest has the first as its subject
//	cache/HOST/NAME/tags/TAG                  what an upstream last answered
//
// Content is written before the keys that name it, and removed after them, so a crash leaves only unused content.
const (
	formatKey       = "format.json"
	blobsDir        = "blobs/"
	derivedDir      = "derived/"
	repositoriesDir = "repositories/"
	cacheDir        = "cache/"

	format versioned.Format = 1
)

func digestPath(d digest.Digest) string { return d.Algorithm().String() + "/" + d.Encoded() }
func blobKey(d digest.Digest) string    { return blobsDir + digestPath(d) }

// Config says where a Store keeps images and how it reaches upstreams.
type Config struct {
	// Dir holds unfinished uploads and downloads, and all content unless Backend is set. The first write creates it.
	Dir     string
	Backend objects.Store
	// Replicated means that other hubs serve the same sites. Without a Backend, the store then returns ErrNoStorage.
	Replicated bool
	// Names are the host[:port] under which references name the hub.
	Names []string
	// Upstreams returns nil for a registry that is not listed. It may be nil.
	Upstreams func(ctx context.Context, host string) (*Upstream, error)
	// UpstreamTimeout bounds a request for a manifest, and a pause within a layer. The default is 30 seconds.
	UpstreamTimeout time.Duration
	Roots           Roots // may be nil
	Log             *slog.Logger
}

// Store implements Reader and Derived. Any number of stores may read one Backend and fill it from upstreams, but only
// one at a time may take pushes, resolve references for releases, and collect: the hub's leader.
type Store struct {
	cfg       Config
	backend   objects.Store
	formatted atomic.Bool // the backend has a format that this binary reads
	leases    leases
	usage     atomic.Pointer[Usage]

	requests singleflight.Group // to upstreams, for manifests and tags
	slots    chan struct{}      // one for each running download
	closed   chan struct{}
	running  sync.WaitGroup

	mu        sync.Mutex
	downloads map[digest.Digest]*download
	uploading map[string]bool      // uploads that a request is using
	paused    map[string]time.Time // until when an upstream that answered 429 is left alone
}

// New returns a store. It opens nothing.
func New(cfg Config) *Store {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	cfg.UpstreamTimeout = cmp.Or(cfg.UpstreamTimeout, 30*time.Second)
	s := &Store{
		cfg: cfg, backend: cfg.Backend, slots: make(chan struct{}, maxDownloads), closed: make(chan struct{}),
		downloads: map[digest.Digest]*download{}, uploading: map[string]bool{}, paused: map[string]time.Time{},
	}
	if s.backend == nil {
		s.backend = objects.Dir(cfg.Dir)
	}
	return s
}

// Close ends all downloads from upstreams. Call it once.
func (s *Store) Close() {
	s.mu.Lock()
	close(s.closed)
	s.mu.Unlock()
	s.running.Wait()
}

// Check returns why the store cannot be used, if there is a reason: ErrNoStorage, a newer format, a failing backend.
func (s *Store) Check(ctx context.Context) error {
	if s.cfg.Replicated && s.cfg.Backend == nil {
		return remedy.Wrap(fmt.Errorf("%w: its replicas share no bucket", ErrNoStorage), "start every replica with --image-bucket")
	}
	if s.formatted.Load() {
		return nil
	}
	data, err := s.read(ctx, formatKey)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = format.Check("the image store", data)
	}
	s.formatted.Store(err == nil)
	return err
}

// prepare is Check before a write: it marks a new store with its format.
func (s *Store) prepare(ctx context.Context) error {
	if err := s.Check(ctx); err != nil || s.formatted.Load() {
		return err
	}
	data, err := format.Marshal(struct{}{})
	if err == nil {
		err = s.write(ctx, formatKey, data)
	}
	s.formatted.Store(err == nil)
	return err
}

// read returns an object that is no larger than a manifest.
func (s *Store) read(ctx context.Context, key string) ([]byte, error) {
	blob, err := s.backend.Open(ctx, key)
	if err != nil {
		return nil, err
	}
	defer func() { _ = blob.Close() }() // only read
	if blob.Size() > MaxManifestBytes {
		return nil, errManifestTooLarge()
	}
	return io.ReadAll(blob)
}

// write stores a record of a few bytes. Records may use the disk's reserve, or a full hub could delete no tag.
func (s *Store) write(ctx context.Context, key string, data []byte) error {
	return s.spool(ctx, key, func(f spoolFile) error {
		_, err := f.file.Write(data)
		return err
	})
}

// PutBlob stores a blob if it has the digest d. Errors: ErrInvalid, ErrMismatch, ErrTooLarge, ErrNoSpace.
func (s *Store) PutBlob(ctx context.Context, d digest.Digest, r io.Reader) error {
	if err := checkDigest(d); err != nil {
		return err
	}
	if err := s.prepare(ctx); err != nil {
		return err
	}
	return s.spool(ctx, blobKey(d), func(f spoolFile) error {
		if err := copyVerified(f, r, d); err != nil {
			return err
		}
		s.leases.hold(d, false)
		return s.setMark(ctx, owned, d)
	})
}

func copyVerified(w io.Writer, r io.Reader, d digest.Digest) error {
	verifier := d.Verifier()
	if _, err := io.Copy(io.MultiWriter(w, verifier), r); err != nil {
		return err
	}
	if !verifier.Verified() {
		return errMismatch(d)
	}
	return nil
}

func errMismatch(d digest.Digest) error {
	return remedy.Wrap(fmt.Errorf("%w: the content is not %s", ErrMismatch, d), "nothing was stored; try again, and if that fails too, rebuild the image")
}

// KeepBlob returns the size of a stored blob, and protects the blob from collection until a manifest can name it.
// KeepBlob calls no upstream. Errors: ErrNotFound.
func (s *Store) KeepBlob(ctx context.Context, d digest.Digest) (size int64, err error) {
	if err := errors.Join(checkDigest(d), s.Check(ctx)); err != nil {
		return 0, err
	}
	if err := s.checkMark(ctx, owned, d); err != nil {
		return 0, missing(err, "blob "+d.String())
	}
	// The first Stat keeps digests that do not exist out of the leases. Only the second is safe from a collection.
	object, err := s.backend.Stat(ctx, blobKey(d))
	if err == nil {
		s.leases.hold(d, false)
		object, err = s.backend.Stat(ctx, blobKey(d))
	}
	return object.Size, missing(err, "blob "+d.String())
}

// storedManifest reads a manifest by digest alone. Errors: fs.ErrNotExist.
func (s *Store) storedManifest(ctx context.Context, d digest.Digest) (Manifest, error) {
	raw, err := s.read(ctx, blobKey(d))
	if err != nil {
		return Manifest{}, err
	}
	if d.Algorithm().FromBytes(raw) != d {
		return Manifest{}, remedy.Wrap(fmt.Errorf("the hub's copy of manifest %s is damaged", d), "delete %s from the image store, and push the image again", blobKey(d))
	}
	m, err := ParseManifest("", raw)
	m.Descriptor.Digest = d
	return m, err
}

func (s *Store) storeManifest(ctx context.Context, m Manifest) error {
	return s.PutBlob(ctx, m.Descriptor.Digest, bytes.NewReader(m.Raw))
}

var derivedName = regexp.MustCompile(`^[\w-][\w.-]{0,199}$`)

func derivedKey(of digest.Digest, name string) (string, error) {
	if err := checkDigest(of); err != nil {
		return "", err
	}
	if !derivedName.MatchString(name) {
		return "", fmt.Errorf("%w name of derived content: %q", ErrInvalid, name)
	}
	return derivedDir + digestPath(of) + "/" + name, nil
}

// PutDerived implements Derived.
func (s *Store) PutDerived(ctx context.Context, of digest.Digest, name string, write func(io.Writer) error) error {
	key, err := derivedKey(of, name)
	if err = errors.Join(err, s.prepare(ctx)); err != nil {
		return err
	}
	return s.spool(ctx, key, func(f spoolFile) error { return write(f) })
}

// OpenDerived implements Derived.
func (s *Store) OpenDerived(ctx context.Context, of digest.Digest, name string) (Blob, error) {
	key, err := derivedKey(of, name)
	if err = errors.Join(err, s.Check(ctx)); err != nil {
		return nil, err
	}
	blob, err := s.backend.Open(ctx, key)
	return blob, missing(err, name+" of "+of.String())
}

func checkDigest(d digest.Digest) error {
	if d.Validate() != nil {
		return remedy.Wrap(fmt.Errorf("%w digest %.150q", ErrInvalid, d), "write a digest as sha256: and 64 hexadecimal digits")
	}
	return nil
}

// missing turns a backend's fs.ErrNotExist into ErrNotFound.
func missing(err error, what string) error {
	if errors.Is(err, fs.ErrNotExist) {
		return remedy.Wrap(fmt.Errorf("%s was %w at the hub", what, ErrNotFound), "check the name, or push the image to the hub")
	}
	return err
}
