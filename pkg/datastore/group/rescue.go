package group

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// A bad sector in the log is no loss if everything after it can be read and the state has the rest: see DESIGN.md, "A log that is damaged where
// nobody needs it".

// asideSuffix is added to the name of a log's folder for the damaged one, of which only the latest is kept.
const asideSuffix = ".damaged"

// rescueLog has a damaged log begin anew at what the state holds. damage is what was found in it, and is returned if more is lost than the state has.
func (g *Group) rescueLog(ctx context.Context, metadata []byte, damage error) (*Contents, error) {
	index, term, cs, err := g.sm.Sync(ctx)
	if err == nil {
		err = g.store.Rescue(metadata, walpb.Snapshot{Index: new(index), Term: new(term), ConfState: &cs})
	}
	switch {
	case errors.Is(err, ErrDamaged):
		return nil, damage
	case err != nil:
		// There may be room at the next start. Nobody should give this member up because of that, so it does not count as damaged.
		return nil, fmt.Errorf("do without the damaged part of the log (%v): %w", damage, err) //nolint:errorlint // see above
	}
	g.log.Error("a part of the datastore's log was damaged, and not needed any more; a failing disk is the usual cause", "err", damage)
	return g.store.Read()
}

// Salvage returns what the damaged log of a member that does not run holds from the last entry of its state on, and changes nothing. damage is what was
// found in it, and is returned if more is lost than the state has.
func Salvage(dir string, st StateMachine, damage error) (*Contents, error) {
	id := st.Identity()
	metadata, err := proto.Marshal(&pb.Metadata{NodeID: new(id.MemberID), ClusterID: new(id.ClusterID)})
	if err != nil {
		return nil, err
	}
	index, term := st.Applied()
	snap := walpb.Snapshot{Index: new(index), Term: new(term)}
	hs, held, err := (&walStore{dir: filepath.Join(dir, "log")}).rescuable(metadata, snap)
	if errors.Is(err, ErrDamaged) {
		return nil, damage
	}
	return &Contents{Metadata: metadata, HardState: hs, Snapshots: []walpb.Snapshot{snap}, Entries: held}, err
}

// rescuable returns what of a damaged log goes on from a state: its entries begin with the state's.
func (s *walStore) rescuable(metadata []byte, snap walpb.Snapshot) (hs raftpb.HardState, held []raftpb.Entry, err error) {
	c, err := salvage(s.dir)
	if err != nil {
		return hs, nil, err
	}
	if !bytes.Equal(c.Metadata, metadata) {
		return hs, nil, fmt.Errorf("%w: whose it is cannot be read", ErrDamaged)
	}
	// The entry itself has to be there: whatever was logged after it then is, too. A mark alone would not tell.
	held = c.After(snap.GetIndex() - 1)
	if snap.GetIndex() == 0 || len(held) == 0 || held[0].GetIndex() != snap.GetIndex() || held[0].GetTerm() != snap.GetTerm() || c.HardState.GetCommit() > held[len(held)-1].GetIndex() {
		return hs, nil, fmt.Errorf("%w: what can be read of it does not go on from entry %d", ErrDamaged, snap.GetIndex())
	}
	hs = c.HardState
	hs.Commit = new(max(hs.GetCommit(), snap.GetIndex()))
	return hs, held, nil
}

func (s *walStore) Rescue(metadata []byte, snap walpb.Snapshot) error {
	hs, held, err := s.rescuable(metadata, snap)
	if err != nil {
		return err
	}
	aside := walStore{dir: s.dir + asideSuffix, log: s.log}
	if err := os.RemoveAll(aside.dir); err != nil {
		return s.explain("remove an older damaged log", err)
	}
	l, err := aside.Create(metadata, hs, snap)
	if err != nil {
		return err
	}
	if held = held[1:]; len(held) > 0 {
		err = l.Save(hs, held)
	}
	if err := errors.Join(err, l.Close()); err != nil {
		return err
	}
	// The two change places at once: there is a log whenever power fails.
	if err := unix.Renameat2(unix.AT_FDCWD, aside.dir, unix.AT_FDCWD, s.dir, unix.RENAME_EXCHANGE); err != nil {
		return fmt.Errorf("%w, and the file system cannot put another log in its place: %w", ErrDamaged, err)
	}
	return atomicfile.SyncDir(filepath.Dir(s.dir))
}

// salvage reads what a log holds after its last damage. Errors: ErrDamaged if that is not even the last write.
func salvage(dir string) (*Contents, error) {
	all, err := segments(dir)
	if err != nil {
		return nil, err
	}
	var s salvager
	for i, segment := range all {
		if i > 0 && segment.seq != all[i-1].seq+1 {
			s.forget()
		}
		if err := s.read(filepath.Join(dir, segment.name), i == len(all)-1); err != nil {
			return nil, err
		}
	}
	if !s.sure || s.c.HardState.GetTerm() == 0 {
		return nil, fmt.Errorf("%w: nothing after the damage can be read", ErrDamaged)
	}
	for i := range s.c.Entries {
		if s.c.Entries[i].GetTerm() > s.c.HardState.GetTerm() {
			return nil, fmt.Errorf("%w: entry %d of it has a term that was not reached", ErrDamaged, s.c.Entries[i].GetIndex())
		}
	}
	return &s.c.Contents, nil
}

// salvager reads a log from one damaged place to the next. Each time it begins anew: what counts is what comes after the last.
type salvager struct {
	c    contents
	crc  uint32
	sure bool // crc is the checksum of the record before
}

func (s *salvager) forget() {
	s.c, s.sure = contents{Contents: Contents{Metadata: s.c.Metadata}}, false
}

func (s *salvager) read(path string, last bool) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open the log: %w", err)
	}
	defer f.Close()
	data, err := readable(f)
	if err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	for at := 0; ; {
		if !s.sure {
			if at, s.crc, s.sure = resume(data, at); !s.sure {
				return nil
			}
		}
		rec, length := frame(data[at:])
		if rec != nil && continues(s.crc, rec) && s.take(rec) == nil {
			s.crc, at = rec.GetCrc(), at+length
			continue
		}
		if at == len(data) {
			return nil
		}
		if last {
			cause := error(walpb.ErrCRCMismatch)
			if len(data)-at < frameBytes || binary.LittleEndian.Uint64(data[at:]) == 0 {
				cause = io.EOF
			}
			if _, err := tornTail(f, int64(at), int64(len(data)), cause); err == nil {
				return nil
			}
		}
		s.forget()
		at += frameBytes
	}
}

func (s *salvager) take(rec *walpb.Record) error {
	if rec.GetType() == wal.CrcType {
		return nil
	}
	return s.c.record(rec)
}

// readable returns what is in a file, with zeroes where the disk does not give it.
func readable(f *os.File) ([]byte, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	data := make([]byte, info.Size())
	if _, err := f.ReadAt(data, 0); err == nil {
		return data, nil
	}
	const page = 4096
	for at := 0; at < len(data); at += page {
		part := data[at:min(len(data), at+page)]
		if _, err := f.ReadAt(part, int64(at)); err != nil {
			clear(part)
		}
	}
	return data, nil
}

// resume finds the first record from a place on that continues the checksum of one before it, which nothing proves and which is left out.
func resume(data []byte, from int) (at int, crc uint32, ok bool) {
	for at := from; at < len(data); at += frameBytes {
		before, length := frame(data[at:])
		if before == nil {
			continue
		}
		if rec, _ := frame(data[at+length:]); rec != nil && continues(before.GetCrc(), rec) {
			return at + length, before.GetCrc(), true
		}
	}
	return 0, 0, false
}
