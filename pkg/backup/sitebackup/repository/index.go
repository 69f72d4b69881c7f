package repository

import (
	"encoding/binary"
	"errors"
)

const (
	// maxBlocks limits a volume to 16 TiB.
	maxBlocks = 1 << 32
	// maxPackEntries limits the extents of a pack, and separately its data blocks, and so the size of its index.
	maxPackEntries = 16384
)

// extent is a run of blocks in a pack.
type extent struct {
	first, count int64
	sums         []uint64 // one for each block; nil for blocks that have become zeros
}

func (e extent) end() int64 { return e.first + e.count }

// index lists a pack's extents in ascending order. The pack's body holds the data blocks in the same order.
type index []extent

// add appends one block, which must lie after all others.
func (x index) add(block int64, sum uint64) index {
	if n := len(x); n == 0 || x[n-1].end() != block || (x[n-1].sums == nil) != (sum == 0) {
		x = append(x, extent{first: block})
	}
	last := &x[len(x)-1]
	last.count++
	if sum != 0 {
		last.sums = append(last.sums, sum)
	}
	return x
}

func (x index) dataBlocks() (n int64) {
	for _, e := range x {
		n += int64(len(e.sums))
	}
	return n
}

func (x index) encode() []byte {
	var out []byte
	var end int64
	for _, e := range x {
		out = binary.AppendUvarint(out, uint64(e.first-end))
		count := uint64(e.count) << 1
		if e.sums != nil {
			count |= 1
		}
		out = binary.AppendUvarint(out, count)
		for _, sum := range e.sums {
			out = binary.BigEndian.AppendUint64(out, sum)
		}
		end = e.end()
	}
	return out
}

var errIndex = errors.New("has a malformed index")

func decodeIndex(data []byte) (index, error) {
	var x index
	var end, dataBlocks int64
	for len(data) > 0 {
		var fields [2]uint64
		for i := range fields {
			value, n := binary.Uvarint(data)
			if n <= 0 || value > 2*maxBlocks {
				return nil, errIndex
			}
			fields[i], data = value, data[n:]
		}
		e := extent{first: end + int64(fields[0]), count: int64(fields[1] >> 1)}
		if end = e.end(); e.count == 0 || end > maxBlocks || len(x) == maxPackEntries {
			return nil, errIndex
		}
		if fields[1]&1 != 0 {
			if dataBlocks += e.count; dataBlocks > maxPackEntries || int64(len(data)) < 8*e.count {
				return nil, errIndex
			}
			e.sums = make([]uint64, e.count)
			for i := range e.sums {
				e.sums[i], data = binary.BigEndian.Uint64(data), data[8:]
			}
		}
		x = append(x, e)
	}
	return x, nil
}
