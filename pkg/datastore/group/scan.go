package group

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
)

// Reading etcd's WAL has to tell two things apart that look alike. A torn tail is what a power cut leaves of the write that was under
// way: nobody was told that it is there, and it is cut off. Damage further up would take acknowledged entries with it if it was cut off
// the same way, as etcd's own reader does when it meets zeroes or an impossible length. So what follows the first bad record is
// searched for good ones. Our writer ends every write with a hard state or a mark and syncs before the next begins (see walLog):
// a record after a hard state or mark was written after the bad place had been synced, so the bad place is damage.

// frame is the length in front of a record.
const (
	frameBytes  = 8
	sectorBytes = 512
	maxRecord   = 64 << 20
	headRecords = 2 // checksum and metadata, in every file
)

// segment is one file of a log. Its name has the sequence number and the index of the first entry.
type segment struct {
	name       string
	seq, index uint64
}

// segments lists the files of a log in order. None is no error.
func segments(dir string) ([]segment, error) {
	names, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list the log: %w", err)
	}
	var all []segment
	for _, n := range names {
		s := segment{name: n.Name()}
		if !strings.HasSuffix(s.name, ".wal") {
			continue
		}
		if _, err := fmt.Sscanf(s.name, "%016x-%016x.wal", &s.seq, &s.index); err != nil {
			continue
		}
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b segment) int { return strings.Compare(a.name, b.name) })
	return all, nil
}

// tail is a torn write at the end of a log's last file.
type tail struct {
	path string
	at   int64
	size int64 // 0: there is none
}

// scan reads a log from its first file to its last good record.
func scan(dir string) (*Contents, tail, error) {
	all, err := segments(dir)
	if err != nil {
		return nil, tail{}, err
	}
	if len(all) == 0 {
		return nil, tail{}, fmt.Errorf("log in %s: %w", dir, os.ErrNotExist)
	}
	var c contents
	var crc uint32
	var torn tail
	for i, s := range all {
		if i > 0 && s.seq != all[i-1].seq+1 {
			return nil, tail{}, fmt.Errorf("%w: file %d of it is missing, between %s and %s", ErrDamaged, all[i-1].seq+1, all[i-1].name, s.name)
		}
		last := i == len(all)-1
		torn.path = filepath.Join(dir, s.name)
		if crc, err = scanSegment(&torn, &c, crc, i == 0, last); err != nil {
			return nil, tail{}, err
		}
	}
	for i := range c.Entries {
		if c.Entries[i].GetTerm() > c.HardState.GetTerm() {
			return nil, tail{}, fmt.Errorf("%w: entry %d of it has term %d, but only %d was reached", ErrDamaged, c.Entries[i].GetIndex(), c.Entries[i].GetTerm(), c.HardState.GetTerm())
		}
	}
	c.Torn = torn.size
	return &c.Contents, torn, nil
}

// scanSegment reads the file torn.path. crc is that of the file before it.
func scanSegment(torn *tail, c *contents, crc uint32, first, last bool) (uint32, error) {
	path := torn.path
	f, err := os.Open(path)
	if err != nil {
		return 0, fmt.Errorf("open the log: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, fmt.Errorf("open the log: %w", err)
	}
	d := wal.NewDecoder(fileutil.NewFileReader(f))
	var rec walpb.Record
	records, whole := 0, int64(0) // whole is up to where complete writes go
	for {
		err = d.Decode(&rec)
		if err != nil {
			break
		}
		if records == 0 {
			if rec.GetType() != wal.CrcType {
				return 0, damaged(path, 0, errors.New("it does not begin with a checksum"))
			}
			if !first && rec.GetCrc() != crc {
				return 0, damaged(path, 0, errors.New("it does not continue the file before it"))
			}
		}
		records++
		if rec.GetType() == wal.CrcType {
			if records > 1 && rec.GetCrc() != d.LastCRC() {
				return 0, damaged(path, d.LastOffset(), errors.New("checksum of what was before differs"))
			}
			d.UpdateCRC(rec.GetCrc())
			continue
		}
		if err := c.record(&rec); err != nil {
			return 0, damaged(path, d.LastOffset(), err)
		}
		// What wal.Create writes, before the first hard state, is complete when the file gets its name.
		if rec.GetType() == wal.StateType || records <= headRecords || first && records == headRecords+1 {
			whole = d.LastOffset()
		}
	}
	offset := d.LastOffset()
	switch {
	case records < headRecords:
		return 0, damaged(path, offset, fmt.Errorf("its head, which was synced before the file got its name: %w", err))
	case !last && errors.Is(err, io.EOF) && offset == info.Size():
		return d.LastCRC(), nil
	case !last:
		return 0, damaged(path, offset, err)
	}
	end, err := tornTail(f, offset, info.Size(), err)
	if err != nil {
		return 0, damaged(path, offset, err)
	}
	torn.at, torn.size = whole, end-whole
	return d.LastCRC(), nil
}

func damaged(path string, offset int64, err error) error {
	return fmt.Errorf("%w: %s at byte %d: %w", ErrDamaged, filepath.Base(path), offset, err)
}

// record takes in what one record says. Its checksum covers the data, but not the type: each kind is looked at closely enough not to
// be taken for another.
func (c *contents) record(rec *walpb.Record) error {
	switch rec.GetType() {
	case wal.MetadataType:
		if c.Metadata != nil && string(c.Metadata) != string(rec.Data) {
			return errors.New("it is of two members")
		}
		c.Metadata = rec.Data
	case wal.StateType:
		var hs raftpb.HardState
		if err := decodeRecord(rec.Data, &hs); err != nil {
			return err
		}
		if hs.GetTerm() == 0 {
			return errors.New("a hard state without a term")
		}
		if !c.hard(hs) {
			return fmt.Errorf("entries before %d do not follow", c.written[len(c.written)-1].GetIndex())
		}
	case wal.EntryType:
		var e raftpb.Entry
		if err := decodeRecord(rec.Data, &e); err != nil {
			return err
		}
		if e.GetType() > raftpb.EntryConfChangeV2 || e.GetTerm() == 0 {
			return fmt.Errorf("an impossible entry: type %d, term %d", e.GetType(), e.GetTerm())
		}
		c.written = append(c.written, e)
	case wal.SnapshotType:
		var s walpb.Snapshot
		if err := decodeRecord(rec.Data, &s); err != nil {
			return err
		}
		c.mark(s)
	default:
		return fmt.Errorf("record of unknown type %d", rec.GetType())
	}
	return nil
}

// tornTail judges what follows the last good record of the last file, at offset. It returns up to where anything was written, or an
// error if that is damage. cause is what the decoder said.
func tornTail(f *os.File, offset, size int64, cause error) (int64, error) {
	rest, err := written(f, offset, size)
	end := len(rest)
	if err != nil || end == 0 {
		return offset, err
	}
	if offset%8 != 0 {
		return 0, errors.New("a record of a wrong length")
	}
	types := followers(rest)
	for i, t := range types {
		if endsWrite(t) && i < len(types)-1 {
			return 0, fmt.Errorf("a bad record with good ones after it: %w", cause)
		}
	}
	length, known := frameLength(rest)
	switch {
	case errors.Is(cause, io.EOF):
		// Zeroes in the place of a record: a sector that was not written, and perhaps later ones of the same write that were.
		return offset + int64(end), nil
	case len(types) == 0 && (known && end < length-padding(rest) || end <= frameBytes):
		// The end of the last record is missing.
		return offset + int64(end), nil
	case known && !endsWrite(typeOf(rest)) && missesSector(rest[:min(length, end)], offset):
		return offset + int64(end), nil
	}
	// Files are full of zeroes before they are written, and sectors are written whole: a torn write leaves nothing else.
	return 0, fmt.Errorf("a bad record: %w", cause)
}

// endsWrite tells whether a record of a type is synced at once: then whatever follows it is of a later write.
func endsWrite(recordType int64) bool {
	return recordType == wal.StateType || recordType == wal.SnapshotType
}

// typeOf reads the type in what is left of a record, which begins with a tag and that, a byte each; 0 if it is gone. Its length would not tell: an entry
// can be as short as a hard state.
func typeOf(b []byte) int64 {
	if len(b) <= frameBytes+1 {
		return 0
	}
	return int64(b[frameBytes+1])
}

// missesSector tells whether a whole sector of a record, or all of it that is in a sector, is zero. offset is where it begins in the file.
func missesSector(record []byte, offset int64) bool {
	for from := 0; from < len(record); {
		to := min(len(record), from+sectorBytes-int((offset+int64(from))%sectorBytes))
		if len(bytes.Trim(record[from:to], "\x00")) == 0 {
			return true
		}
		from = to
	}
	return false
}

// padding is how many bytes at the end of a frame do not belong to its record.
func padding(b []byte) int {
	if b[7]&0x80 == 0 {
		return 0
	}
	return int(b[7] & 7)
}

// written returns what is in a file from offset on, without the zeroes at its end.
func written(f *os.File, offset, size int64) ([]byte, error) {
	buf := make([]byte, 256<<10)
	for end := size; end > offset; {
		b := buf[:min(end-offset, int64(len(buf)))]
		if _, err := f.ReadAt(b, end-int64(len(b))); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		n := len(b)
		for n > 0 && b[n-1] == 0 {
			n--
		}
		if end -= int64(len(b) - n); n == 0 {
			continue
		}
		rest := make([]byte, end-offset)
		_, err := f.ReadAt(rest, offset)
		return rest, err
	}
	return nil, nil
}

// frameLength returns the size in bytes of the frame at the start of b, its length included; known is false if there can be none such.
func frameLength(b []byte) (length int, known bool) {
	if len(b) < frameBytes {
		return 0, false
	}
	field := binary.LittleEndian.Uint64(b)
	record := field &^ (uint64(0xff) << 56)
	pad := uint64(0)
	if int64(field) < 0 {
		pad = field >> 56 & 7
	}
	if record == 0 || record > maxRecord || (record+pad)%8 != 0 {
		return 0, false
	}
	return frameBytes + int(record+pad), true
}

// followers finds the first chain of good records after the head of the bad one, and returns their types. Records are aligned to eight bytes.
func followers(b []byte) []int64 {
	var lone []int64
	for at := frameBytes; at+frameBytes < len(b); at += 8 {
		if binary.LittleEndian.Uint64(b[at:]) == 0 {
			continue
		}
		types := chain(b[at:])
		if len(types) > 1 {
			return types
		}
		if len(types) == 1 && lone == nil {
			lone = types // without a neighbour there is no checksum to prove it; a longer chain may follow
		}
	}
	return lone
}

// frame reads the record at the start of b; nil if there is none.
func frame(b []byte) (rec *walpb.Record, length int) {
	length, ok := frameLength(b)
	if !ok || length > len(b) {
		return nil, 0
	}
	rec = new(walpb.Record)
	if decodeRecord(b[frameBytes:length-padding(b)], rec) != nil || rec.GetType() < wal.MetadataType || rec.GetType() > wal.SnapshotType {
		return nil, 0
	}
	return rec, length
}

// continues tells whether a record's checksum continues that of the one before it.
func continues(crc uint32, rec *walpb.Record) bool {
	return crc32.Update(crc, crc32.MakeTable(crc32.Castagnoli), rec.Data) == rec.GetCrc()
}

// chain returns the types of the records from the start of b on, each of which continues the checksum of the one before it.
func chain(b []byte) []int64 {
	var types []int64
	var crc uint32
	for {
		rec, length := frame(b)
		if rec == nil || len(types) > 0 && !continues(crc, rec) || len(types) == 0 && (&contents{}).record(rec) != nil {
			return types
		}
		types, crc, b = append(types, rec.GetType()), rec.GetCrc(), b[length:]
	}
}
