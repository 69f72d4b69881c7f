package repository

import (
	"errors"
	"io"

	"github.com/cespare/xxhash/v2"
)

// BlockBytes is the unit in which changes are found and stored.
const BlockBytes = 4096

// zeroBlockHash is the XXH64 of a block of zeros.
const zeroBlockHash = 0xac869b6f32d8bbdb

// Checksum identifies the content of a block. It is 0 for zeros, and equals the checksum that a volume's copies keep.
func Checksum(block []byte) uint64 { return xxhash.Sum64(block) ^ zeroBlockHash }

// View is content that does not change while it is backed up.
type View interface {
	Size() int64 // in bytes
	// Checksums fills sums with the Checksum of each block from the block number first on.
	Checksums(first int64, sums []uint64) error
	// ReadAt is called for whole blocks, at most 1 MiB at a time.
	io.ReaderAt
}

func blocksOf(sizeBytes int64) int64 { return (sizeBytes + BlockBytes - 1) / BlockBytes }

// FileView makes a View of content that has no stored checksums. Its last block is padded with zeros.
func FileView(r io.ReaderAt, sizeBytes int64) View {
	return fileView{io.NewSectionReader(r, 0, sizeBytes)}
}

type fileView struct{ *io.SectionReader }

func (v fileView) ReadAt(p []byte, offset int64) (int, error) {
	n, err := v.SectionReader.ReadAt(p, offset)
	if errors.Is(err, io.EOF) && offset+int64(n) >= v.Size() {
		clear(p[n:])
		return len(p), nil
	}
	return n, err
}

func (v fileView) Checksums(first int64, sums []uint64) error {
	block := make([]byte, BlockBytes)
	for i := range sums {
		if _, err := v.ReadAt(block, (first+int64(i))*BlockBytes); err != nil {
			return err
		}
		sums[i] = Checksum(block)
	}
	return nil
}
