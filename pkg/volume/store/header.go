package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// The header file has two slots of one block each, written in turn and in place. A torn write leaves the other slot,
// and an update allocates nothing, so a copy on a full disk can still promise an epoch.
//
// A slot, little-endian: magic, version (4 bytes), sequence, size and epoch (8 each), volume, ID and note (each after a
// length of 2), the number of write-intent regions (2) and the regions (4 each), zeros, and the XXH64 of all that (8).
// Later versions must keep the magic, the version and the checksum where they are.
const (
	headerMagic   = "atollvol"
	headerVersion = 1
	slotSize      = BlockSize
	slotBody      = slotSize - 8
	headerSize    = 2 * slotSize
)

type header struct {
	Meta
	sequence uint64
	intent   []uint32
}

func (h header) encode() []byte {
	le := binary.LittleEndian
	b := append(make([]byte, 0, slotSize), headerMagic...)
	b = le.AppendUint32(b, headerVersion)
	b = le.AppendUint64(le.AppendUint64(le.AppendUint64(b, h.sequence), uint64(h.Size)), h.Epoch)
	for _, text := range []string{h.Volume, h.ID, h.Note} {
		b = append(le.AppendUint16(b, uint16(len(text))), text...)
	}
	b = le.AppendUint16(b, uint16(len(h.intent)))
	for _, region := range h.intent {
		b = le.AppendUint32(b, region)
	}
	b = b[:slotBody]
	return le.AppendUint64(b, xxhash.Sum64(b))
}

func decodeSlot(slot []byte) (header, error) {
	le := binary.LittleEndian
	if len(slot) != slotSize || string(slot[:len(headerMagic)]) != headerMagic ||
		le.Uint64(slot[slotBody:]) != xxhash.Sum64(slot[:slotBody]) {
		return header{}, fmt.Errorf("%w: its header has a bad checksum", ErrDamaged)
	}
	rest, short := slot[len(headerMagic):slotBody], false
	take := func(n int) []byte {
		if n > len(rest) {
			short = true
			return make([]byte, n)
		}
		field := rest[:n]
		rest = rest[n:]
		return field
	}
	text := func() string { return string(take(int(le.Uint16(take(2))))) }

	version := le.Uint32(take(4))
	if version > headerVersion {
		return header{}, remedy.Wrap(fmt.Errorf("the copy was %w: it has format %d, and this binary reads up to format %d",
			versioned.ErrNewer, version, headerVersion), "install the newer version of atoll again; the copy has not been changed")
	}
	var h header
	h.sequence, h.Size, h.Epoch = le.Uint64(take(8)), int64(le.Uint64(take(8))), le.Uint64(take(8))
	h.Volume, h.ID, h.Note = text(), text(), text()
	count := int(le.Uint16(take(2)))
	valid := version == headerVersion && count <= maxIntent && h.validate() == nil
	for i := 0; valid && i < count; i++ {
		h.intent = append(h.intent, le.Uint32(take(4)))
		valid = int64(h.intent[i]) < Regions(h.Size)
	}
	if short || !valid {
		return header{}, fmt.Errorf("%w: its header is not valid", ErrDamaged)
	}
	return h, nil
}

// readHeader returns the newer of the valid slots.
func readHeader(f io.ReaderAt) (header, error) {
	var newest header
	var found bool
	var failure error
	slot := make([]byte, slotSize)
	for i := range int64(2) {
		n, err := f.ReadAt(slot, i*slotSize)
		if err != nil && !errors.Is(err, io.EOF) {
			// An unreadable slot may be the newer one, and the next attempt may read it.
			return header{}, diskError("read the header", err)
		}
		h, err := decodeSlot(slot[:n])
		switch {
		case errors.Is(err, versioned.ErrNewer):
			return header{}, err
		case err != nil:
			failure = err
		case !found || h.sequence > newest.sequence:
			newest, found = h, true
		}
	}
	if !found {
		return header{}, failure
	}
	return newest, nil
}

// write durably replaces the slot that the sequence selects.
func (h header) write(f file) error {
	if _, err := f.WriteAt(h.encode(), int64(h.sequence%2)*slotSize); err != nil {
		return err
	}
	return f.Datasync()
}
