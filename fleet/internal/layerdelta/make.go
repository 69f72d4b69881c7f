package layerdelta

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// Make writes the delta from base to target, and returns the size of target. It stops with ErrTooLarge as soon as the
// delta exceeds limit bytes. The caller bounds target, for example with Unpack.
func Make(ctx context.Context, w io.Writer, base *io.SectionReader, target io.Reader, limit int64) (targetSize int64, err error) {
	if base.Size() > MaxSize {
		return 0, ErrTooLarge
	}
	e := &encoder{window: make([]byte, windowBytes)}
	if e.index, err = newIndex(ctx, base); err != nil {
		return 0, fmt.Errorf("index the base: %w", err)
	}
	// The default level hardly uses a dictionary of megabytes; "best" takes three times as long for a tenth less.
	e.zstd, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBetterCompression), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(zstdWindow), zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
	if err != nil {
		return 0, err
	}
	var piece bytes.Buffer
	piece.Grow(pieceBytes + bytes.MinRead)
	for out := header(base.Size()); ; {
		if limit -= int64(len(out)); limit < 0 {
			return 0, ErrTooLarge
		}
		if _, err := w.Write(out); err != nil {
			return 0, err
		}
		piece.Reset()
		// Not io.ReadFull: its error for a short last piece is also gzip's error for a truncated layer.
		n, err := piece.ReadFrom(io.LimitReader(target, pieceBytes))
		if err = errors.Join(err, ctx.Err()); err != nil || n == 0 {
			return targetSize, err
		}
		if out, err = e.encode(piece.Bytes()); err != nil {
			return 0, err
		}
		targetSize += n
	}
}

type encoder struct {
	index    *index
	zstd     *zstd.Encoder
	expected int64 // where the next piece would start in the base
	window   []byte
	literals []byte
	out      []byte
}

// encode returns one piece of the delta, valid until the next call.
func (e *encoder) encode(piece []byte) ([]byte, error) {
	runs, err := e.index.runs(piece, e.expected)
	if err != nil {
		return nil, fmt.Errorf("read the base: %w", err)
	}
	origin, similar := e.expected, len(runs) > 0
	if similar {
		last := runs[len(runs)-1]
		origin, e.expected = medianOrigin(runs), last.baseOffset-int64(last.start)
	}
	e.expected += int64(len(piece))
	copies := slices.DeleteFunc(runs, func(r run) bool { return r.length < minCopyBytes })

	out := binary.BigEndian.AppendUint32(append(e.out[:0], 0, 0, 0, 0), checksum(piece))
	out = binary.AppendUvarint(out, uint64(len(copies)))
	e.literals = e.literals[:0]
	done := 0
	for _, c := range copies {
		out = appendUvarints(out, int64(c.start-done), int64(c.length), c.baseOffset)
		e.literals, done = append(e.literals, piece[done:c.start]...), c.end()
	}
	e.literals = append(e.literals, piece[done:]...)

	var from, to int64
	if similar && len(e.literals) > 0 { // indexing a window costs more than the rest, and unrelated data gains nothing
		first, last := literalSpan(copies, len(piece))
		from = min(max(0, origin+int64(first)-marginBytes), e.index.base.Size())
		to = min(max(from, origin+int64(last)+marginBytes), e.index.base.Size())
	}
	out = appendUvarints(out, from, to-from)
	if len(e.literals) > 0 {
		if out, err = e.compress(out, from, to); err != nil {
			return nil, err
		}
	}
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	e.out = out
	return out, nil
}

// compress appends the frame of the literals to out, with base[from:to] as the dictionary.
func (e *encoder) compress(out []byte, from, to int64) ([]byte, error) {
	window := e.window[:to-from]
	if n, err := e.index.base.ReadAt(window, from); n < len(window) {
		return nil, fmt.Errorf("read the base: %w", err)
	}
	frame := bytes.NewBuffer(out)
	if err := e.zstd.ResetWithOptions(frame, zstd.WithEncoderDictRaw(dictionaryID, window)); err != nil {
		return nil, err
	}
	if _, err := e.zstd.Write(e.literals); err != nil {
		return nil, err
	}
	err := e.zstd.Close()
	return frame.Bytes(), err
}

// medianOrigin estimates where a piece starts in the base. The median ignores common strings that match far away.
func medianOrigin(runs []run) int64 {
	origins := make([]int64, len(runs))
	for i, r := range runs {
		origins[i] = r.baseOffset - int64(r.start)
	}
	slices.Sort(origins)
	return origins[len(origins)/2]
}

// literalSpan returns the bounds of a piece without a leading and a trailing copy.
func literalSpan(copies []run, size int) (first, last int) {
	if len(copies) > 0 && copies[0].start == 0 {
		first = copies[0].end()
	}
	if len(copies) > 0 && copies[len(copies)-1].end() == size {
		return first, copies[len(copies)-1].start
	}
	return first, size
}

func appendUvarints(out []byte, values ...int64) []byte {
	for _, v := range values {
		out = binary.AppendUvarint(out, uint64(v))
	}
	return out
}
