package ext4

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Further offsets in the superblock, and those in a group descriptor (group_descr.rst).
const (
	inodesAt         = 0x00
	freeBlocksAt     = 0x0c
	freeInodesAt     = 0x10
	blocksPerGroupAt = 0x20
	inodesPerGroupAt = 0x28
	incompatibleAt   = 0x60
	descriptorSizeAt = 0xfe
	overheadAt       = 0x248

	groupFreeBlocksAt = 0x0c
	groupFreeInodesAt = 0x0e
)

// The geometry that FormatIfUnused chooses. The upper halves of all counts are zero with it, up to 16 TiB.
const (
	blockBytes      = 4096
	blocksPerGroup  = 8 * blockBytes
	descriptorBytes = 64
	// metaGroups is the feature meta_bg, which scatters the descriptors. The kernel sets it after thousandfold growth.
	metaGroups = 0x10
)

var errGeometry = errors.New("the volume has no file system that atoll has made")

// StatImage returns the usage that an unmounted file system will show at its next mount, which also grows the file
// system to deviceBytes. After a crash the result lacks the changes that are only in the journal.
func StatImage(image io.ReaderAt, deviceBytes int64) (Usage, error) {
	raw := make([]byte, superblockBytes)
	if _, err := image.ReadAt(raw, superblockOffset); err != nil {
		return Usage{}, fmt.Errorf("read the superblock: %w", err)
	}
	le := binary.LittleEndian
	field := func(at int) int64 { return int64(le.Uint32(raw[at:])) }
	blocks, inodes, free, freeInodes := field(blocksLowAt), field(inodesAt), field(freeBlocksAt), field(freeInodesAt)
	if le.Uint16(raw[magicAt:]) != magic || field(logBlockSizeAt) != 2 || field(blocksPerGroupAt) != blocksPerGroup ||
		le.Uint16(raw[descriptorSizeAt:]) != descriptorBytes || blocks*blockBytes > deviceBytes {
		return Usage{}, errGeometry
	}
	// The superblock's counts are right only after a clean unmount.
	if field(incompatibleAt)&metaGroups == 0 {
		table := make([]byte, groups(blocks)*descriptorBytes)
		if _, err := image.ReadAt(table, blockBytes); err != nil {
			return Usage{}, fmt.Errorf("read the group descriptors: %w", err)
		}
		for free, freeInodes = 0, 0; len(table) > 0; table = table[descriptorBytes:] {
			free += int64(le.Uint16(table[groupFreeBlocksAt:]))
			freeInodes += int64(le.Uint16(table[groupFreeInodesAt:]))
		}
	}
	used, usedInodes := blocks-field(overheadAt)-free, inodes-freeInodes
	if used < 0 || usedInodes < 0 {
		return Usage{}, ErrDamaged
	}
	if (superblock{valid: true, sizeBytes: blocks * blockBytes, deviceBytes: deviceBytes}).canGrow() {
		grown := deviceBytes / blockBytes
		freeInodes += (groups(grown) - groups(blocks)) * field(inodesPerGroupAt)
		blocks, free = grown, free+grown-blocks
	}
	reserved := min(blocks/50, 4096) // the kernel's default for reserved_clusters
	return Usage{
		TotalBytes: (used + free) * blockBytes, UsedBytes: used * blockBytes, AvailableBytes: max(0, free-reserved) * blockBytes,
		Inodes: usedInodes + freeInodes, UsedInodes: usedInodes, FreeInodes: freeInodes,
	}, nil
}

func groups(blocks int64) int64 { return (blocks + blocksPerGroup - 1) / blocksPerGroup }
