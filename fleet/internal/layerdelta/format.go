// Package layerdelta makes and applies deltas between the plain tars of two image layers.
//
// The target is cut into pieces of 2 MiB. Long runs that the base also has become copies, wherever in the base they
// are. The rest of a piece is one zstd frame, whose dictionary is a window of at most 4 MiB of the base. Copies serve
// moved files and incompressible data such as model weights; the dictionary serves rebuilt binaries. Memory does not
// grow with the layers: about 60 MiB to make a delta, and 10 MiB to apply one. Equal inputs give equal bytes.
//
// Format, version 1. Numbers are unsigned varints unless a width is given; those with a width are big-endian.
//
//	delta:  "atolldelta" version(1 byte) baseSize piece...
//	piece:  length(4 bytes) of the rest, CRC-32C(4 bytes) of the output, count, copy..., windowOffset, windowLength, frame
//	copy:   literalsBefore length baseOffset
//
// Each piece but the last yields 2 MiB. The frame holds all literals of the piece, and is absent when there are none.
// The checksums only detect a wrong base early; the caller verifies the output against the layer's diffID.
package layerdelta

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

const (
	magic   = "atolldelta"
	version = 1

	// MaxSize is the size limit of a plain tar, in bytes.
	MaxSize = 64 << 30

	pieceBytes   = 2 << 20
	marginBytes  = 1 << 20 // of the window, on each side of where the literals are expected in the base
	windowBytes  = pieceBytes + 2*marginBytes
	zstdWindow   = 8 << 20 // covers the dictionary and the piece
	minCopyBytes = 1 << 10 // zstd encodes shorter runs better
	maxCopies    = pieceBytes / minCopyBytes
	maxEncoded   = pieceBytes + 128<<10 // incompressible literals, their framing and the copies
	dictionaryID = 1
)

var (
	// ErrCorrupt means that a delta is malformed, or was made against another base.
	ErrCorrupt = errors.New("the delta is corrupt or does not fit its base")
	// ErrTooLarge means that a delta or a plain tar exceeds the limit that the caller gave.
	ErrTooLarge = errors.New("size limit exceeded")
)

// run says that length bytes at start in a piece equal those at baseOffset in the base.
type run struct {
	start, length int
	baseOffset    int64
}

func (r run) end() int { return r.start + r.length }

func header(baseSize int64) []byte {
	return binary.AppendUvarint(append([]byte(magic), version), uint64(baseSize))
}

func checksum(data []byte) uint32 { return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)) }
