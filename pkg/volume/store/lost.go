package store

import (
	"bytes"
	"encoding/binary"
	"errors"
)

// lostMagic starts the content of a block whose data no copy has. The block's offset and its checksum follow, then
// zeros. The mark is in the data because Open would otherwise make the checksum fit the old data after a crash.
const lostMagic = "atoll: the data of this block is lost\x00\x00\x00"

// SetChecksum gives the block at off a checksum without the data that belongs to it, so that reading the block fails
// until it is written or discarded. A resync uses it for a block that no copy can read, instead of leaving older data
// readable. It is durable after the next Flush. The errors are those of WriteAt.
func (c *Copy) SetChecksum(off int64, sum uint64) error {
	b := c.buffer()
	defer c.buffers.Put(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := errors.Join(c.Err(), checkRange(off, BlockSize, c.meta.Size)); err != nil {
		return err
	}
	if err := c.writeInRegion(b, lostBlock(off, sum), off); err != nil {
		return err
	}
	if _, err := c.disk.sums.WriteAt(binary.LittleEndian.AppendUint64(nil, sum), tableOffset(off)); err != nil {
		return c.fail("write checksums", err)
	}
	return nil
}

func lostBlock(off int64, sum uint64) []byte {
	block := append(make([]byte, 0, BlockSize), lostMagic...)
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(block, uint64(off)), sum)[:BlockSize]
}

// lostChecksum returns the checksum that SetChecksum gave to a block, if it did.
func lostChecksum(block []byte, off int64) (sum uint64, lost bool) {
	if string(block[:len(lostMagic)]) != lostMagic {
		return 0, false
	}
	sum = binary.LittleEndian.Uint64(block[len(lostMagic)+8:])
	return sum, bytes.Equal(block, lostBlock(off, sum))
}
