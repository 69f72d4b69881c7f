package store

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

const (
	sumSize     = 8
	regionTable = RegionBlocks * sumSize // bytes of the checksum table that describe one region

	// pieceSize is how much of a long operation is done under the lock at a time.
	pieceSize = 256 << 10

	// The XXH64 of a block of zeros, and of a region's table of zeros. They are XORed in so that zeros have the
	// checksum and the digest 0: a hole in the table then describes a hole in the data.
	zeroBlockHash = 0xac869b6f32d8bbdb
	zeroTableHash = 0x02b5073505a48fb4
)

// buffer is the scratch space of one call.
type buffer struct {
	table [regionTable]byte
	index [RegionBlocks * entrySize]byte
	data  *[pieceSize]byte // allocated on first use, since plain reads and writes do not need it
}

func (b *buffer) piece() []byte {
	if b.data == nil {
		b.data = new([pieceSize]byte)
	}
	return b.data[:]
}

func (c *Copy) buffer() *buffer { return c.buffers.Get().(*buffer) }

// Checksum returns the checksum of one block. It is 0 for a block of zeros, and does not depend on the block's place.
func Checksum(block []byte) uint64 { return xxhash.Sum64(block) ^ zeroBlockHash }

// table is consecutive checksums as the file "sums" stores them.
type table []byte

func (t table) len() int              { return len(t) / sumSize }
func (t table) at(i int) uint64       { return binary.LittleEndian.Uint64(t[i*sumSize:]) }
func (t table) set(i int, sum uint64) { binary.LittleEndian.PutUint64(t[i*sumSize:], sum) }

func (t table) empty() bool {
	for i := range t.len() {
		if t.at(i) != 0 {
			return false
		}
	}
	return true
}

// compute fills the table with the checksums of data.
func (t table) compute(data []byte) {
	for i := range len(data) / BlockSize {
		t.set(i, Checksum(data[i*BlockSize:][:BlockSize]))
	}
}

// mismatches appends the offsets of the blocks of data, which was read at off, that differ from their checksums.
func (t table) mismatches(bad []int64, data []byte, off int64) []int64 {
	for i := range len(data) / BlockSize {
		if Checksum(data[i*BlockSize:][:BlockSize]) != t.at(i) {
			bad = append(bad, off+int64(i)*BlockSize)
		}
	}
	return bad
}

// tableOffset converts an offset or a length in the volume to one in the checksum table.
func tableOffset(off int64) int64 { return off / BlockSize * sumSize }

// tableSize covers whole regions, so that growing a volume does not change the digest of its last region.
func tableSize(size int64) int64 { return Regions(size) * regionTable }
