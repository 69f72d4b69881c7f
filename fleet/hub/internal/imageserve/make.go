package imageserve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/layerdelta"
)

// reserveBytes of the scratch directory's disk stay free, because the hub's databases are usually on that disk.
const reserveBytes = 1 << 30

// deltaLimit is the size above which a delta is not offered: the plain tar that it yields takes more of a site's disk
// than the compressed layer.
func deltaLimit(layerSize int64) int64 { return layerSize - layerSize/10 }

// plainLimit bounds the work for a layer that unpacks to far more than any real one.
func plainLimit(layerSize int64) int64 { return 64<<20 + 50*layerSize }

// store makes a pair's delta, and stores the delta and its record. It returns nil if a delta would save too little.
func (d *deltas) store(ctx context.Context, j job) (*wire.DeltaOffer, error) {
	if err := os.MkdirAll(d.cfg.ScratchDir, 0o700); err != nil {
		return nil, err
	}
	file, err := layerdelta.Scratch(d.cfg.ScratchDir, "delta")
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

func (d *deltas) make(ctx context.Context, j job, out *os.File) (*wire.DeltaOffer, error) {
	target, err := d.cfg.Images.OpenBlob(ctx, j.reference, j.target)
	if err != nil {
		return nil, err
	}
	defer func() { _ = target.Close() }()
	scratch, err := layerdelta.Scratch(d.cfg.ScratchDir, "base")
	if err != nil {
		return nil, err
	}
	defer func() { _ = scratch.Close() }()
	base, err := d.unpackBase(ctx, j, scratch, deltaLimit(target.Size()))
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
	offer.TargetSize, err = layerdelta.Make(ctx, io.MultiWriter(out, digester.Hash()), base, plain, deltaLimit(target.Size()))
	if errors.Is(err, layerdelta.ErrTooLarge) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	offer.Digest = wire.Digest(digester.Digest())
	offer.Size, err = out.Seek(0, io.SeekCurrent)
	return offer, err
}

// unpackBase leaves room on the disk for a delta of deltaBytes.
func (d *deltas) unpackBase(ctx context.Context, j job, scratch *os.File, deltaBytes int64) (*io.SectionReader, error) {
	var disk unix.Statfs_t
	if err := unix.Fstatfs(int(scratch.Fd()), &disk); err != nil {
		return nil, err
	}
	room := int64(disk.Bavail)*int64(disk.Bsize) - reserveBytes - deltaBytes
	blob, err := d.cfg.Images.OpenBlob(ctx, j.reference, j.base)
	if err != nil {
		return nil, err
	}
	defer func() { _ = blob.Close() }()
	// Hiding ReadAt has even a plain layer copied: in a bucket, each of the many small reads would be a request.
	base, err := layerdelta.UnpackBase(ctx, struct{ io.Reader }{blob}, 0, min(room, plainLimit(blob.Size())), scratch)
	if errors.Is(err, layerdelta.ErrTooLarge) && room < plainLimit(blob.Size()) {
		return nil, fmt.Errorf("too little free space in %s", d.cfg.ScratchDir)
	}
	return base, err
}
