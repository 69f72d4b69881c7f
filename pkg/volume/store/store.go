// Package store keeps one copy of a replicated volume in a directory on a node's disk.
//
// A copy is three files: "data" is the volume as a sparse file, "sums" has a 64-bit checksum for each block, and
// "header" has the copy's identity, its promised epoch and the write-intent map. Flush makes only the data durable, so
// it costs one fdatasync. The checksums follow later: a region enters the write-intent map, durably, before its first
// write, and Open computes the checksums of those regions again. DESIGN.md has the crash analysis.
//
// Offsets and lengths are in bytes and must be multiples of BlockSize. All methods may be called concurrently.
package store

import (
	"errors"
	"fmt"
	"syscall"
)

const (
	// BlockSize is the unit of reads, writes and checksums.
	BlockSize = 4096
	// RegionSize is the unit of digests, of verification and of the write-intent map.
	RegionSize = 4 << 20
	// RegionBlocks is the number of blocks in a whole region.
	RegionBlocks = RegionSize / BlockSize
	// MaxSize is the size of the largest volume.
	MaxSize = 1 << 40
	// MaxName is the longest Meta.Volume and Meta.ID, in bytes.
	MaxName = 255
	// MaxNote is the longest Meta.Note, in bytes.
	MaxNote = 1024
)

var (
	// ErrChecksum matches a *ChecksumError.
	ErrChecksum = errors.New("checksum mismatch")
	// ErrFull means that the node's disk has no room. The refused write may have been applied to some of its blocks.
	// Everything else is intact, and the call can be repeated once there is room.
	ErrFull = errors.New("the node's disk is full")
	// ErrFailed means that the disk did not take data that the copy had accepted. Writes since the last flush may be
	// lost, so every later call fails too, until the copy is closed and opened again.
	ErrFailed = errors.New("the copy has failed")
	// ErrDamaged means that the copy's files cannot be used. The copy must be removed and refilled from another one.
	ErrDamaged = errors.New("the copy is damaged")
	// ErrStaleEpoch is returned by Promise for an epoch below the promised one.
	ErrStaleEpoch = errors.New("a newer epoch has been promised")
	// ErrRange is returned for an offset, length or size that is out of bounds or not a multiple of BlockSize.
	ErrRange = errors.New("out of range or not aligned to 4096 bytes")
	// ErrBusy means that the copy is open, in this process or in another one.
	ErrBusy = errors.New("the copy is in use")
	// ErrClosed is returned by a copy or a view after Close.
	ErrClosed = errors.New("the copy is closed")
	// ErrViewLost means that a view was given up so that the volume's own writes could go on. Freeze a new one.
	ErrViewLost = errors.New("the frozen view was given up")
)

// ChecksumError lists the blocks of a read that do not match their checksums. The other blocks of the read are valid.
// Writing or discarding a block repairs it. If the disk cannot read the range, every block of the read is listed.
type ChecksumError struct {
	Offsets []int64 // of each bad block, in bytes from the start of the volume, ascending
}

func (e *ChecksumError) Error() string {
	return fmt.Sprintf("%v in %d blocks, the first at offset %d", ErrChecksum, len(e.Offsets), e.Offsets[0])
}

// Is makes errors.Is(err, ErrChecksum) true.
func (e *ChecksumError) Is(target error) bool { return target == ErrChecksum }

// Meta is what a copy durably knows about itself.
type Meta struct {
	Volume string // name of the volume
	ID     string // distinguishes this copy from an earlier one of the same volume on the same node
	Size   int64  // bytes
	Epoch  uint64 // the highest epoch promised
	Note   string // opaque bytes that the replication protocol keeps with the copy
}

func (m Meta) validate() error {
	switch {
	case m.Size <= 0 || m.Size > MaxSize || m.Size%BlockSize != 0:
		return fmt.Errorf("size %d (at most %d): %w", m.Size, int64(MaxSize), ErrRange)
	case len(m.Volume) > MaxName || len(m.ID) > MaxName:
		return fmt.Errorf("the volume's name and the copy's ID may have at most %d bytes each", MaxName)
	case len(m.Note) > MaxNote:
		return fmt.Errorf("the note has %d bytes, and at most %d fit", len(m.Note), MaxNote)
	}
	return nil
}

// Regions returns the number of regions in a volume of the given size. The last region may be short.
func Regions(size int64) int64 { return (size + RegionSize - 1) / RegionSize }

func checkRange(off, length, size int64) error {
	if off < 0 || length < 0 || off%BlockSize != 0 || length%BlockSize != 0 || off > size || length > size-off {
		return fmt.Errorf("%d bytes at offset %d of %d: %w", length, off, size, ErrRange)
	}
	return nil
}

// diskError adds what was being done to an error of the file system, and ErrFull where that applies.
func diskError(doing string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%s: %w: %w", doing, ErrFull, err)
	}
	return fmt.Errorf("%s: %w", doing, err)
}
