package ext4

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
)

// Offsets in the superblock, from the kernel's Documentation/filesystems/ext4/super.rst.
const (
	superblockOffset = 1024
	superblockBytes  = 1024

	blocksLowAt    = 0x04
	logBlockSizeAt = 0x18
	mountTimeAt    = 0x2c
	mountCountAt   = 0x34
	magicAt        = 0x38
	blocksHighAt   = 0x150
	errorCountAt   = 0x194

	magic = 0xef53
)

type superblock struct {
	valid, everMounted, hasErrors bool
	sizeBytes, deviceBytes        int64
}

func readSuperblock(device string) (superblock, error) {
	f, err := os.Open(device)
	if err != nil {
		return superblock{}, err
	}
	defer f.Close()
	raw := make([]byte, superblockBytes)
	if _, err := f.ReadAt(raw, superblockOffset); err != nil {
		return superblock{}, fmt.Errorf("read the superblock: %w", err)
	}
	var block superblock
	if block.deviceBytes, err = f.Seek(0, io.SeekEnd); err != nil {
		return superblock{}, err
	}
	le := binary.LittleEndian
	if le.Uint16(raw[magicAt:]) != magic {
		return block, nil
	}
	blocks := int64(le.Uint32(raw[blocksHighAt:]))<<32 | int64(le.Uint32(raw[blocksLowAt:]))
	block.valid, block.sizeBytes = true, blocks<<10<<le.Uint32(raw[logBlockSizeAt:])
	block.everMounted = le.Uint32(raw[mountTimeAt:]) != 0 || le.Uint16(raw[mountCountAt:]) != 0
	block.hasErrors = le.Uint32(raw[errorCountAt:]) != 0
	return block, nil
}

// canGrow ignores a rest that is too small for the metadata of a new block group, which ext4 leaves unused.
func (s superblock) canGrow() bool {
	const groupBytes, smallestGroupBytes = 128 << 20, 8 << 20
	rest := s.deviceBytes - s.sizeBytes
	return s.valid && rest > 0 && (s.sizeBytes%groupBytes != 0 || rest >= smallestGroupBytes)
}
