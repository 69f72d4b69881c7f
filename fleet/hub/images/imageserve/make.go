package imageserve

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/internal/layerdelta"
)

// deltaLimit is the size above which a delta is not offered: the plain tar that it yields takes more of a site's disk
// than the compressed layer.
func deltaLimit(layerSize int64) int64 { return layerSize - layerSize/10 }

// plainLimit bounds the work for a layer that unpacks to far more than any real one.
func plainLimit(layerSize int64) int64 { return 64<<20 + 50*layerSize }

// store makes a pair's delta, and stores the delta and its record. It returns nil if a delta would save too little.
func (d *deltas) store(ctx context.Context, j job) (*wire.DeltaOffer, error) {
	file, err := d.cfg.Scratch()
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	offer, err := d.make(ctx, j, file)
	if err != nil {
		return nil, err
	}
	if offer != nil {
		err := d.cfg.Derived.PutDerived(ctx, j.target, dataName(offer.Digest), func(w io.Writer) error {
			_, err := io.Copy(w, io.NewSectionReader(file, 0, offer.Size))
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	data, err := recordFormat.Marshal(record{Offer: offer})
	if err != nil {
		return nil, err
	}
	return offer, d.cfg.Derived.PutDerived(ctx, j.target, recordName(j.base), func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

func (d *deltas) make(ctx context.Context, j job, file io.Writer) (*wire.DeltaOffer, error) {
	target, err := d.cfg.Images.OpenBlob(ctx, j.reference, j.target)
	if err != nil {
		return nil, err
	}
	defer func() { _ = target.Close() }()
	scratch, err := d.cfg.Scratch()
	if err != nil {
		return nil, err
	}
	defer func() { _ = scratch.Close() }()
	base, err := d.unpackBase(ctx, j, scratch)
	if err != nil {
		return nil, fmt.Errorf("unpack the base: %w", err)
	}
	plain, err := layerdelta.Unpack(ctx, target, plainLimit(target.Size()))
	if err != nil {
		return nil, err
	}
	defer func() { _ = plain.Close() }()
	digester := digest.SHA256.Digester()
	offer := &wire.DeltaOffer{BaseSize: base.Size()}
	out := io.MultiWriter(file, digester.Hash(), countingWriter{&offer.Size})
	offer.TargetSize, err = layerdelta.Make(ctx, out, base, plain, deltaLimit(target.Size()))
	if errors.Is(err, layerdelta.ErrTooLarge) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	offer.Digest = wire.Digest(digester.Digest())
	return offer, nil
}

func (d *deltas) unpackBase(ctx context.Context, j job, scratch imagestore.Scratch) (*io.SectionReader, error) {
	blob, err := d.cfg.Images.OpenBlob(ctx, j.reference, j.base)
	if err != nil {
		return nil, err
	}
	defer func() { _ = blob.Close() }()
	// Hiding ReadAt has even a plain layer copied: in a bucket, each of the many small reads would be a request.
	return layerdelta.UnpackBase(ctx, struct{ io.Reader }{blob}, 0, plainLimit(blob.Size()), scratch)
}

// countingWriter adds the bytes that it is given to a count.
type countingWriter struct{ count *int64 }

func (w countingWriter) Write(p []byte) (int, error) {
	*w.count += int64(len(p))
	return len(p), nil
}
