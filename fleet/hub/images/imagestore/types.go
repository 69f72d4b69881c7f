// Package imagestore keeps the hub's container images: those that users push, and copies of those in the upstream
// registries that the administrator lists.
//
// Content is addressed by digest and shared by all repositories. Methods that take both an image reference and a digest
// look in the store first, and use the reference only to find the upstream after a miss. So an image that a release
// names stays readable after its tag is deleted, its upstream is no longer listed, or the hub gets another name.
// The store does not authorize: its callers do. It only confines a team's context to that team's content; see team.go.
package imagestore

import (
	"context"
	"errors"
	"io"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/fleet/internal/objects"
)

// Errors that callers decide on. The returned errors wrap them, and carry a remedy.
var (
	ErrNotServed    = errors.New("the hub does not serve this registry")
	ErrNotFound     = errors.New("not found") // the hub, or the upstream, says that the tag or digest does not exist
	ErrUnauthorized = errors.New("access denied")
	ErrRateLimited  = errors.New("rate limited")
	ErrUnreachable  = errors.New("unreachable") // down, too slow, or an answer that makes no sense
	ErrInvalid      = errors.New("invalid")     // a malformed reference, digest or manifest
	ErrMismatch     = errors.New("digest mismatch")
	ErrTooLarge     = errors.New("too large")
	ErrNoSpace      = errors.New("not enough disk space at the hub")
	ErrNoStorage    = errors.New("the hub has no storage for images") // several replicas without a bucket
)

// Blob is open content. Reads end when the context of the call that opened the blob ends. While a blob is still
// arriving from its upstream, reads wait for their bytes, and the last byte is held back until the digest is verified.
type Blob = objects.Blob

// Manifest is an image manifest or an index, in OCI's or Docker's format.
type Manifest struct {
	// Descriptor describes the manifest itself, with the artifact type and annotations that a list of referrers shows.
	Descriptor ocispec.Descriptor
	Raw        []byte

	Manifests []ocispec.Descriptor // of an index
	Config    *ocispec.Descriptor  // nil for an index
	Layers    []ocispec.Descriptor
	Subject   *ocispec.Descriptor
}

// Reader is the read side of a Store. A reference is written as in a pod: nginx:1.27, hub.example/till@sha256:...
type Reader interface {
	// Serves reports whether a reference names the hub itself or a listed upstream. It calls no registry.
	Serves(ctx context.Context, reference string) (bool, error)
	// Hosts reports whether a reference names the hub itself, so that a node cannot pull it from anywhere else.
	Hosts(reference string) bool
	// Resolve returns the manifest that a reference names now; a digest in the reference wins over its tag. An upstream
	// is asked every time for a tag. The result is safe from collection for Grace, so that a release can name it.
	Resolve(ctx context.Context, reference string) (ocispec.Descriptor, error)
	// Manifest returns a manifest of the reference's repository.
	Manifest(ctx context.Context, reference string, d digest.Digest) (Manifest, error)
	// OpenBlob opens a layer or a config of the reference's repository. Concurrent misses share one download, which
	// goes on when its callers leave.
	OpenBlob(ctx context.Context, reference string, d digest.Digest) (Blob, error)
	// Referrers lists the manifests whose subject is d, such as signatures.
	Referrers(ctx context.Context, reference string, d digest.Digest) ([]ocispec.Descriptor, error)
}

// Derived holds what the hub computes from a blob, such as deltas. Derived content is collected with that blob. A name
// has up to 200 letters, digits, dots, dashes and underscores.
type Derived interface {
	// PutDerived stores what write produces, whole or not at all.
	PutDerived(ctx context.Context, of digest.Digest, name string, write func(io.Writer) error) error
	// OpenDerived returns ErrNotFound if nothing is stored under the name.
	OpenDerived(ctx context.Context, of digest.Digest, name string) (Blob, error)
}

// Roots returns the digests of the manifests and indexes that releases name. The store keeps those and all that they
// refer to. Nothing is collected while Roots returns an error.
type Roots func(ctx context.Context) ([]digest.Digest, error)
