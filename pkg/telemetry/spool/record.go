package spool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// magic ends in the version of the file's layout: magic, CRC-32 of the rest, length of Checkpoint, Checkpoint, Data.
const magic = "ATSP\x01"

var errDamaged = errors.New("the record is damaged")

// Record is one entry of the queue.
type Record struct {
	Data []byte
	// Items and PlainBytes say how many samples or lines Data holds, and its size before compression.
	Items, PlainBytes int
	// Checkpoint is the writer's position after this record. It is stored in the same write, so the two cannot disagree.
	Checkpoint []byte
}

type entry struct {
	number            uint64
	items, plainBytes int
	diskBytes         int64
	damaged           bool
}

func (e entry) name() string { return fmt.Sprintf("%d-%d-%d", e.number, e.items, e.plainBytes) }

func parseName(name string) (e entry, ok bool) {
	_, err := fmt.Sscanf(name, "%d-%d-%d", &e.number, &e.items, &e.plainBytes)
	return e, err == nil && e.name() == name
}

func (r Record) encode() []byte {
	body := append(append(binary.BigEndian.AppendUint32(nil, uint32(len(r.Checkpoint))), r.Checkpoint...), r.Data...)
	return append(binary.BigEndian.AppendUint32([]byte(magic), crc32.ChecksumIEEE(body)), body...)
}

func (s *Spool) read(e entry) (Record, error) {
	data, err := os.ReadFile(filepath.Join(s.dir, e.name()))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EIO) { // one bad sector must not block the queue
		return Record{}, errDamaged
	} else if err != nil {
		return Record{}, err
	}
	if len(data) < len(magic)+8 || string(data[:len(magic)]) != magic {
		return Record{}, errDamaged
	}
	sum, body := binary.BigEndian.Uint32(data[len(magic):]), data[len(magic)+4:]
	length, rest := int64(binary.BigEndian.Uint32(body)), body[4:]
	if sum != crc32.ChecksumIEEE(body) || length > int64(len(rest)) {
		return Record{}, errDamaged
	}
	return Record{Data: rest[length:], Checkpoint: rest[:length], Items: e.items, PlainBytes: e.plainBytes}, nil
}
