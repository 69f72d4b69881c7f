package repository

import (
	"context"
	"fmt"
	"io"

	"github.com/atollhq/atoll/internal/contract/backup"
)

// Restore writes content into a target that reads as zeros, in no particular order and some blocks more than once. Each
// pack is authenticated before any of it is written. After an error the target is incomplete. Errors: ErrDamaged.
func (r *Repository) Restore(ctx context.Context, c Content, to io.WriterAt) error {
	buffer := make([]byte, readBlocks*BlockBytes)
	for _, pack := range c.Packs {
		object := r.packObject(c.Stream, pack)
		if err := r.replay(ctx, object, clipped{to, c.SizeBytes}, buffer); err != nil {
			if unreadable(err) {
				r.bad.Store(object, true) // so that the next backup uploads its blocks again
			}
			return err
		}
	}
	return nil
}

// Verify downloads content and checks every block. Errors: ErrDamaged.
func (r *Repository) Verify(ctx context.Context, c Content) error {
	var first error
	for _, pack := range c.Packs { // go on after damage, so that one backup heals all of it
		part := c
		part.Packs = []string{pack}
		if err := r.Restore(ctx, part, discard{}); err != nil && !unreadable(err) {
			return err
		} else if first == nil {
			first = err
		}
	}
	return first
}

// ReadAll restores content of at most limit bytes into memory.
func (r *Repository) ReadAll(ctx context.Context, c Content, limit int64) ([]byte, error) {
	if c.SizeBytes > limit {
		return nil, fmt.Errorf("the backup's %s has %d bytes, and the limit is %d", c.Stream, c.SizeBytes, limit)
	}
	data := make(memory, c.SizeBytes)
	return data, r.Restore(ctx, c, data)
}

func (r *Repository) replay(ctx context.Context, name string, to clipped, buffer []byte) error {
	object, err := r.get(ctx, name, backup.MaxObjectBytes)
	if err != nil {
		return err
	}
	head, body, err := r.key.open(name, object)
	if err != nil {
		return err
	}
	return replayPack(ctx, name, head, body, to, buffer)
}

func replayPack(ctx context.Context, name string, head, body []byte, to clipped, buffer []byte) error {
	x, err := decodeIndex(head)
	if err != nil {
		return backup.Damaged(name, "%v", err)
	}
	z, err := newDecompressor(body)
	if err != nil {
		return err
	}
	defer z.Close()
	for _, e := range x {
		for done := int64(0); done < e.count && e.first+done < blocksOf(to.sizeBytes); done += readBlocks {
			data := buffer[:min(e.count-done, readBlocks)*BlockBytes]
			if e.sums == nil {
				clear(data)
			} else if _, err := io.ReadFull(z, data); err != nil || !matches(data, e.sums[done:]) {
				return backup.Damaged(name, "holds blocks that do not match its index")
			}
			if err := to.write(data, (e.first+done)*BlockBytes); err != nil {
				return fmt.Errorf("write the restored data: %w", err)
			}
			if err := ctx.Err(); err != nil {
				return err
			}
		}
	}
	return nil
}

func matches(data []byte, sums []uint64) bool {
	for i := range len(data) / BlockBytes {
		if Checksum(data[i*BlockBytes:][:BlockBytes]) != sums[i] {
			return false
		}
	}
	return true
}

// clipped drops what lies beyond the content's end: padding, or blocks from when the stream was longer.
type clipped struct {
	to        io.WriterAt
	sizeBytes int64
}

func (c clipped) write(data []byte, offset int64) error {
	_, err := c.to.WriteAt(data[:min(int64(len(data)), c.sizeBytes-offset)], offset)
	return err
}

type discard struct{}

func (discard) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }

type memory []byte

func (m memory) WriteAt(p []byte, offset int64) (int, error) { return copy(m[offset:], p), nil }
