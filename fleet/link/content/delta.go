package content

import (
	"errors"
	"fmt"
	"io"
	"math/bits"
	"sync"

	"bytes"

	"github.com/klauspost/compress/zstd"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// dictionaryID stands in frames that need a dictionary. Which one is said outside of the frame, by digest.
const dictionaryID = 0x61746f6c // "atol"

// maxDictionary bounds what a blob is compressed against: memory on small sites is dear.
const maxDictionary = 8 << 20

// Compress returns data as one zstd frame; with a dictionary, an older blob mostly, only what differs from it costs bytes.
// Equal arguments give equal bytes, or transfers could not go on after a cut.
func Compress(data, dictionary []byte) ([]byte, error) {
	options := []zstd.EOption{
		zstd.WithEncoderLevel(zstd.SpeedDefault), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), // the digest is the check
		zstd.WithWindowSize(windowFor(len(data) + len(dictionary))), zstd.WithLowerEncoderMem(true),
	}
	if len(dictionary) == 0 {
		return compressAlone(data, options)
	}
	enc, err := zstd.NewWriter(nil, append(options, zstd.WithEncoderDictRaw(dictionaryID, dictionary))...)
	if err != nil {
		return nil, fmt.Errorf("compress: %w", err)
	}
	out := enc.EncodeAll(data, nil)
	return out, enc.Close()
}

// idleEncoders are those without a dictionary, by the logarithm of their window. The tables of a new encoder take more
// than a megabyte, for a bundle of a few kilobytes.
var idleEncoders [bits.UintSize]sync.Pool

func compressAlone(data []byte, options []zstd.EOption) ([]byte, error) {
	idle := &idleEncoders[bits.Len(uint(windowFor(len(data))))]
	enc, ok := idle.Get().(*zstd.Encoder)
	if !ok {
		var err error
		if enc, err = zstd.NewWriter(nil, options...); err != nil {
			return nil, fmt.Errorf("compress: %w", err)
		}
	}
	defer idle.Put(enc)
	return enc.EncodeAll(data, nil), nil
}

// windowFor is the smallest window that reaches back over n bytes.
func windowFor(n int) int {
	size := zstd.MinWindowSize
	for size < n && size < maxDictionary {
		size *= 2
	}
	return size
}

// Decompress is the reverse of Compress. It returns at most limit bytes; frames that hold more are an error, whatever they claim.
func Decompress(frame, dictionary []byte, limit int64) ([]byte, error) {
	options := []zstd.DOption{
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(2 * maxDictionary), // the stream is read no further than limit
	}
	if len(dictionary) > 0 {
		options = append(options, zstd.WithDecoderDictRaw(dictionaryID, dictionary))
	}
	dec, err := zstd.NewReader(bytes.NewReader(frame), options...)
	if err != nil {
		return nil, fmt.Errorf("decompress: %w", err)
	}
	defer dec.Close()
	out, err := io.ReadAll(io.LimitReader(dec, limit+1))
	if err != nil {
		return nil, fmt.Errorf("decompress: %w", err)
	}
	if int64(len(out)) > limit {
		return nil, fmt.Errorf("decompress: more than the %d bytes that were promised", limit)
	}
	return out, nil
}

// open undoes the coding of a body that was fetched and compares it with the digest.
func open(body []byte, coding string, want wire.Digest, size int64, dictionary func(wire.Digest) ([]byte, error)) ([]byte, error) {
	var data []byte
	kind, dict, err := parseCoding(coding)
	if err != nil {
		return nil, err
	}
	switch {
	case kind == "":
		data = body
	case dict == "":
		data, err = Decompress(body, nil, size)
	default:
		var old []byte
		if old, err = dictionary(dict); err == nil {
			data, err = Decompress(body, old, size)
		}
	}
	if err != nil {
		return nil, err
	}
	if got := wire.DigestOf(data); got != want {
		return nil, fmt.Errorf("what arrived is blob %s", got.Short())
	}
	return data, nil
}

var errWrongBytes = errors.New("not what was asked for")
