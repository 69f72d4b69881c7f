package layerdelta

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"
)

const (
	gzipMagic = "\x1f\x8b\x08"
	zstdMagic = "\x28\xb5\x2f\xfd"
	// maxLayerWindow bounds the memory for a zstd layer. Levels up to 20 stay within it.
	maxLayerWindow = 32 << 20
)

// Unpack returns the plain tar of a layer that is compressed with gzip or zstd, or not at all. Reading more than limit
// bytes fails with ErrTooLarge. Closing the result does not close layer.
func Unpack(ctx context.Context, layer io.Reader, limit int64) (io.ReadCloser, error) {
	buffered := bufio.NewReaderSize(layer, 64<<10)
	start, err := buffered.Peek(len(zstdMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	plain := io.NopCloser(buffered)
	switch {
	case bytes.HasPrefix(start, []byte(gzipMagic)):
		if plain, err = gzip.NewReader(buffered); err != nil {
			return nil, err
		}
	case bytes.HasPrefix(start, []byte(zstdMagic)):
		d, err := zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxLayerWindow))
		if err != nil {
			return nil, err
		}
		plain = d.IOReadCloser()
	}
	return &boundedReader{ReadCloser: plain, left: min(limit, MaxSize), cancelled: ctx.Err}, nil
}

type boundedReader struct {
	io.ReadCloser
	left      int64
	cancelled func() error
}

func (r *boundedReader) Read(p []byte) (int, error) {
	if err := r.cancelled(); err != nil {
		return 0, err
	}
	n, err := r.ReadCloser.Read(p)
	if r.left -= int64(n); r.left < 0 {
		return 0, ErrTooLarge
	}
	return n, err
}

// UnpackBase is Unpack with random access. A plain layer that is an io.ReaderAt of known size is used in place; any
// other is written to scratch. size is that of the plain tar if the layer is plain.
func UnpackBase(ctx context.Context, layer io.Reader, size, limit int64, scratch Scratch) (*io.SectionReader, error) {
	if at, ok := layer.(io.ReaderAt); ok {
		start := make([]byte, len(zstdMagic))
		n, _ := at.ReadAt(start, 0) // the read below reports an error
		if n == len(start) && !bytes.HasPrefix(start, []byte(gzipMagic)) && !bytes.HasPrefix(start, []byte(zstdMagic)) {
			return io.NewSectionReader(at, 0, size), nil
		}
	}
	plain, err := Unpack(ctx, layer, limit)
	if err != nil {
		return nil, err
	}
	n, err := io.Copy(scratch, plain)
	return io.NewSectionReader(scratch, 0, n), errors.Join(err, plain.Close())
}

// Scratch is an empty temporary file.
type Scratch interface {
	io.Writer
	io.ReaderAt
}
