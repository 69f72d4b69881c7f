package store

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/pkg/labels"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// ErrCorrupt means that bytes do not match their digest.
var ErrCorrupt = errors.New("the content does not match its digest")

// chunkBytes is large because every read from containerd opens a gRPC stream.
const chunkBytes = 1 << 20

// syncBytes bounds what a layer leaves unwritten. Flushing a large layer at once stalls the datastore's log on the same
// disk for long enough to cost the node its leadership.
const syncBytes = 16 << 20

// Blob is a blob that the node has.
type Blob struct {
	Digest digest.Digest `json:"digest"`
	Size   int64         `json:"size"`
}

func ingestOf(d digest.Digest) string { return "atoll-" + d.String() }

// Size returns the size of a blob, or ErrMissing.
func (s *Store) Size(ctx context.Context, d digest.Digest) (int64, error) {
	info, err := s.client.ContentStore().Info(inNamespace(ctx), d)
	if errdefs.IsNotFound(err) {
		return 0, fmt.Errorf("%s: %w", d, ErrMissing)
	}
	return info.Size, err
}

// Encoding returns the blob in which the node has a layer, or ErrMissing. That is the blob which the manifest lists,
// the plain tar, or the same tar compressed differently for another image.
func (s *Store) Encoding(ctx context.Context, l Layer) (Blob, error) {
	for _, d := range []digest.Digest{l.Digest, l.DiffID} {
		if size, err := s.Size(ctx, d); !errors.Is(err, ErrMissing) {
			return Blob{d, size}, err
		}
	}
	var found Blob
	err := s.client.ContentStore().Walk(inNamespace(ctx), func(info content.Info) error {
		found = Blob{info.Digest, info.Size}
		return nil
	}, fmt.Sprintf("labels.%q==%q", labels.LabelUncompressed, l.DiffID))
	if err == nil && found.Digest == "" {
		err = fmt.Errorf("layer %s: %w", l.Digest, ErrMissing)
	}
	return found, err
}

// Reader reads a blob without verifying it.
type Reader struct {
	*bufio.Reader
	content.ReaderAt
}

// Size returns the size of the blob.
func (r Reader) Size() int64 { return r.ReaderAt.Size() }

// Open returns a blob, whose Read starts at offset.
func (s *Store) Open(ctx context.Context, d digest.Digest, offset int64) (Reader, error) {
	at, err := s.client.ContentStore().ReaderAt(inNamespace(ctx), ocispec.Descriptor{Digest: d})
	if errdefs.IsNotFound(err) {
		return Reader{}, fmt.Errorf("%s: %w", d, ErrMissing)
	} else if err != nil {
		return Reader{}, err
	}
	rest := max(0, at.Size()-offset)
	return Reader{bufio.NewReaderSize(io.NewSectionReader(at, offset, rest), int(min(chunkBytes, rest))), at}, nil
}

// Read copies a blob from offset on to w. If the blob cannot be read, or is read from its start and does not match its
// digest, the node drops it and Read returns ErrCorrupt.
func (s *Store) Read(ctx context.Context, d digest.Digest, offset int64, w io.Writer) error {
	r, err := s.Open(ctx, d, offset)
	if err != nil {
		return err
	}
	defer r.Close()
	verifier := d.Verifier()
	out := &trackedWriter{w: io.MultiWriter(verifier, w)}
	_, err = io.Copy(out, r.Reader)
	switch {
	case err == nil && (offset > 0 || verifier.Verified()):
		return nil
	case err != nil && (out.failed || ctx.Err() != nil || !unreadable(err)):
		return err
	}
	return errors.Join(fmt.Errorf("blob %s: %w", d, ErrCorrupt), s.drop(ctx, d))
}

// unreadable tells a blob whose file is gone, short or on a bad sector from a containerd that is restarting.
func unreadable(err error) bool {
	text := err.Error()
	return errdefs.IsNotFound(err) || strings.Contains(text, "not found") || strings.Contains(text, "input/output error") ||
		strings.Contains(text, "read past object length")
}

type trackedWriter struct {
	w      io.Writer
	failed bool
}

func (t *trackedWriter) Write(p []byte) (int, error) {
	n, err := t.w.Write(p)
	t.failed = err != nil
	return n, err
}

// drop removes a blob and its file. containerd would take a file that is still there for the blob's next copy.
func (s *Store) drop(ctx context.Context, d digest.Digest) error {
	ctx, done, err := s.scratch(ctx)
	if err != nil {
		return err
	}
	defer done(leases.SynchronousDelete)
	unmarked := s.markLost(ctx, d)
	if err := s.client.ContentStore().Delete(ctx, d); err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("remove blob %s: %w", d, err)
	}
	return unmarked
}

// WriteLayer stores b, an encoding of l, under the Draft of ctx. It resumes an earlier attempt, so open is asked for
// the bytes from an offset on. ErrCorrupt discards what was written.
func (s *Store) WriteLayer(ctx context.Context, l Layer, b Blob, open func(offset int64) (io.ReadCloser, error)) error {
	ctx = inNamespace(ctx)
	blobs := s.client.ContentStore()
	w, err := content.OpenWriter(ctx, blobs,
		content.WithRef(ingestOf(b.Digest)), content.WithDescriptor(ocispec.Descriptor{Digest: b.Digest, Size: b.Size}))
	if errdefs.IsAlreadyExists(err) {
		return nil
	} else if err != nil {
		return err
	}
	defer w.Close()
	status, err := w.Status()
	if err != nil {
		return err
	}
	if rest := b.Size - status.Offset; rest > 0 {
		r, err := open(status.Offset)
		if err != nil {
			return err
		}
		defer r.Close()
		// Each write is a round trip to containerd, and the network delivers a few kilobytes at a time.
		buffered := bufio.NewWriterSize(w, int(min(chunkBytes, rest)))
		for ; rest > 0; rest -= syncBytes {
			_, err = io.CopyN(buffered, r, min(rest, syncBytes))
			if err = errors.Join(err, buffered.Flush()); err != nil {
				return err
			}
			if rest > syncBytes { // the commit syncs the end
				s.syncDisk()
			}
		}
	}
	var opts []content.Opt
	if b.Digest != l.Digest && b.Digest != l.DiffID { // a neighbour's word, which unpacking checks
		opts = append(opts, content.WithLabels(map[string]string{labels.LabelUncompressed: l.DiffID.String()}))
	}
	err = w.Commit(ctx, b.Size, b.Digest, opts...)
	if errdefs.IsFailedPrecondition(err) {
		_ = w.Close() // releases the ingest
		return errors.Join(fmt.Errorf("blob %s: %w", b.Digest, ErrCorrupt), blobs.Abort(ctx, ingestOf(b.Digest)))
	} else if errdefs.IsAlreadyExists(err) {
		return nil
	}
	return err
}
