package layerdelta

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/atollhq/atoll/internal/versioned"
)

// Apply writes the targetSize bytes that delta makes of base. Whatever delta holds, Apply writes no more than that, in
// constant memory. Errors: ErrCorrupt, versioned.ErrNewer, and those of reading and writing.
func Apply(ctx context.Context, w io.Writer, base *io.SectionReader, delta io.Reader, targetSize int64) error {
	if err := readHeader(delta, base.Size()); err != nil {
		return err
	}
	decompressor, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(zstdWindow), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		return err
	}
	defer decompressor.Close()
	size := min(pieceBytes, max(0, targetSize))
	d := &decoder{base: base, zstd: decompressor, window: make([]byte, min(windowBytes, base.Size())), literals: make([]byte, size)}
	piece := make([]byte, size)
	for done := int64(0); done < targetSize; done += pieceBytes {
		if err := ctx.Err(); err != nil {
			return err
		}
		piece = piece[:min(pieceBytes, targetSize-done)]
		if err := d.decode(piece, delta); err != nil {
			return fmt.Errorf("piece %d: %w", done/pieceBytes, err)
		}
		if _, err := w.Write(piece); err != nil {
			return err
		}
	}
	if n, _ := io.ReadFull(delta, make([]byte, 1)); n > 0 {
		return fmt.Errorf("%w: data after the last piece", ErrCorrupt)
	}
	return nil
}

func readHeader(delta io.Reader, baseSize int64) error {
	want := header(baseSize)
	got := make([]byte, len(want))
	if _, err := io.ReadFull(delta, got); err != nil {
		return truncated(err)
	}
	if bytes.HasPrefix(got, []byte(magic)) && got[len(magic)] > version {
		return fmt.Errorf("delta of format %d: %w", got[len(magic)], versioned.ErrNewer)
	}
	if !bytes.Equal(got, want) {
		return fmt.Errorf("%w: wrong header", ErrCorrupt)
	}
	return nil
}

func truncated(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: truncated", ErrCorrupt)
	}
	return err
}

type decoder struct {
	base             *io.SectionReader
	zstd             *zstd.Decoder
	encoded          bytes.Buffer
	window, literals []byte
}

// decode fills piece from the next piece of delta.
func (d *decoder) decode(piece []byte, delta io.Reader) error {
	var length uint32
	if err := binary.Read(delta, binary.BigEndian, &length); err != nil {
		return truncated(err)
	}
	if length < 4 || length > maxEncoded {
		return fmt.Errorf("%w: piece of %d bytes", ErrCorrupt, length)
	}
	d.encoded.Reset()
	if _, err := io.CopyN(&d.encoded, delta, int64(length)); err != nil {
		return truncated(err)
	}
	sum := binary.BigEndian.Uint32(d.encoded.Next(4))
	p, ok := parsePiece(&d.encoded, len(piece), d.base.Size())
	if !ok {
		return fmt.Errorf("%w: a number is out of range", ErrCorrupt)
	}
	literals, err := d.decompress(p, d.encoded.Bytes())
	if err != nil {
		return err
	}
	done := 0
	for _, c := range p.copies {
		literals = literals[copy(piece[done:c.start], literals):]
		if n, err := d.base.ReadAt(piece[c.start:c.end()], c.baseOffset); n < c.length {
			return fmt.Errorf("read the base: %w", err)
		}
		done = c.end()
	}
	copy(piece[done:], literals)
	if checksum(piece) != sum {
		return fmt.Errorf("%w: wrong checksum", ErrCorrupt)
	}
	return nil
}

func (d *decoder) decompress(p layout, frame []byte) ([]byte, error) {
	window := d.window[:p.windowLength]
	if n, err := d.base.ReadAt(window, p.windowOffset); n < len(window) {
		return nil, fmt.Errorf("read the base: %w", err)
	}
	if err := d.zstd.ResetWithOptions(nil, zstd.WithDecoderDictRaw(dictionaryID, window)); err != nil {
		return nil, err
	}
	literals, err := d.zstd.DecodeAll(frame, d.literals[:0:p.literals])
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if len(literals) != p.literals {
		return nil, fmt.Errorf("%w: %d literal bytes instead of %d", ErrCorrupt, len(literals), p.literals)
	}
	return literals, nil
}

// layout is what precedes the frame of a piece.
type layout struct {
	copies                     []run
	literals                   int // bytes that no copy covers
	windowOffset, windowLength int64
}

// parsePiece reports false unless every range lies within the piece and the base.
func parsePiece(r io.ByteReader, size int, baseSize int64) (p layout, ok bool) {
	ok = true
	number := func(most int64) int64 {
		v, err := binary.ReadUvarint(r)
		if err != nil || v > uint64(most) {
			ok = false
			return 0
		}
		return int64(v)
	}
	p.literals = size
	done := 0
	for range number(maxCopies) {
		c := run{start: done + int(number(int64(size-done)))}
		c.length = int(number(min(int64(size-c.start), baseSize)))
		c.baseOffset = number(baseSize - int64(c.length))
		p.copies, p.literals, done = append(p.copies, c), p.literals-c.length, c.end()
	}
	p.windowOffset = number(baseSize)
	p.windowLength = number(min(windowBytes, baseSize-p.windowOffset))
	return p, ok
}
