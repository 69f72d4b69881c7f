package supervisor

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// View is a volume's content at one instant, as a power cut could have left it. Its methods are safe for concurrent
// use. Offsets and lengths are multiples of 4096. Errors: store.ErrViewLost, store.ErrChecksum, store.ErrRange.
type View struct {
	*stream
	size int64
}

// Freeze returns a view of a volume that this node owns. It waits until the volume is open and the local copy is
// current. The view ends with Close, with ctx, or with this process or the replicator.
func (s *Supervisor) Freeze(ctx context.Context, volume string) (*View, error) {
	c, reply, err := s.openVolume(ctx, control.Request{Operation: control.OpFreeze, Volume: volume})
	if err != nil {
		return nil, fmt.Errorf("freeze volume %s: %w", volume, err)
	}
	return &View{stream: c, size: reply.SizeBytes}, nil
}

// Size returns the view's size in bytes.
func (v *View) Size() int64 { return v.size }

// ReadAt reads and verifies len(p) bytes.
func (v *View) ReadAt(p []byte, offset int64) (n int, err error) {
	for piece := range slices.Chunk(p, control.MaxDataBytes) {
		request := control.Request{Operation: control.OpRead, Offset: offset + int64(n), Length: int64(len(piece))}
		if _, err := v.exchange(request, nil, piece); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}

// Checksums fills out with store.Checksum of each block from firstBlock on, without reading the blocks. A block of
// zeros has the checksum 0.
func (v *View) Checksums(firstBlock int64, out []uint64) error {
	for piece := range slices.Chunk(out, control.MaxDataBytes/8) {
		data := make([]byte, 8*len(piece))
		request := control.Request{
			Operation: control.OpChecksums, Offset: firstBlock * record.BlockSize, Length: int64(len(piece)) * record.BlockSize,
		}
		if _, err := v.exchange(request, nil, data); err != nil {
			return err
		}
		for i := range piece {
			piece[i] = binary.LittleEndian.Uint64(data[8*i:])
		}
		firstBlock += int64(len(piece))
	}
	return nil
}

// Import empties a volume that this node owns, calls write, and makes what was written durable. Writes may come in any
// order and concurrently; offsets and lengths are multiples of 4096, and blocks of zeros take no space.
// Errors: control.ErrInUse if the volume is attached.
func (s *Supervisor) Import(ctx context.Context, volume string, write func(ctx context.Context, to io.WriterAt) error) error {
	return s.fill(ctx, control.OpImport, volume, write)
}

// Resume is Import without emptying the volume.
func (s *Supervisor) Resume(ctx context.Context, volume string, write func(ctx context.Context, to io.WriterAt) error) error {
	return s.fill(ctx, control.OpResume, volume, write)
}

func (s *Supervisor) fill(ctx context.Context, operation control.Operation, volume string, write func(context.Context, io.WriterAt) error) error {
	c, _, err := s.openVolume(ctx, control.Request{Operation: operation, Volume: volume})
	if err == nil {
		defer c.Close()
		err = write(ctx, importer{c})
	}
	if err == nil {
		_, err = c.exchange(control.Request{Operation: control.OpCommit}, nil, nil)
	}
	if err != nil {
		return fmt.Errorf("fill volume %s: %w", volume, err)
	}
	return nil
}

type importer struct{ stream *stream }

func (i importer) WriteAt(p []byte, offset int64) (n int, err error) {
	for piece := range slices.Chunk(p, control.MaxDataBytes) {
		if _, err := i.stream.exchange(control.Request{Operation: control.OpWrite, Offset: offset + int64(n)}, piece, nil); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}

// Scrub verifies all copies of a volume that this node owns, repairs them, and returns when that is done.
func (s *Supervisor) Scrub(ctx context.Context, volume string) error {
	c, _, err := s.openVolume(ctx, control.Request{Operation: control.OpScrub, Volume: volume})
	if err != nil {
		return fmt.Errorf("scrub volume %s: %w", volume, err)
	}
	return c.Close()
}

func (s *Supervisor) openVolume(ctx context.Context, request control.Request) (*stream, control.Reply, error) {
	if _, err := s.awaitOpen(ctx, request.Volume); err != nil {
		return nil, control.Reply{}, err
	}
	return s.open(ctx, request)
}
