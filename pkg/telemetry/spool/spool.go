// Package spool is a bounded queue of numbered records on disk, which survives power cuts.
//
// Each record is a file that is synced before it gets its name, NUMBER-ITEMS-PLAINBYTES. state.json says which records
// are done and which are on offer. It is written before records are deleted, so Open can finish any step.
package spool

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	format    versioned.Format = 1
	stateFile                  = "state.json"
	// blockBytes is the least that a file takes on most file systems.
	blockBytes = 4096
)

// Dropped counts items that will never be delivered.
type Dropped struct {
	Full    int64 `json:"full,omitempty"`
	Refused int64 `json:"refused,omitempty"`
	Damaged int64 `json:"damaged,omitempty"`
}

type state struct {
	ID      uint64  `json:"id"`
	Done    uint64  `json:"done"`    // records up to this one are delivered or dropped
	Offered uint64  `json:"offered"` // the last record of the open offer, if above Done
	Dropped Dropped `json:"dropped"`
	// Checkpoint is that of record Newest, which may have been deleted.
	Newest     uint64 `json:"newest"`
	Checkpoint []byte `json:"checkpoint,omitempty"`
}

// Spool is one queue. It is not safe for concurrent use.
type Spool struct {
	dir     string
	state   state
	entries []entry // by number
	bytes   int64
}

// Open reads a spool's directory, which it creates if needed.
func Open(dir string) (*Spool, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	s := &Spool{dir: dir}
	data, err := os.ReadFile(filepath.Join(dir, stateFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := format.Check(filepath.Join(dir, stateFile), data); err != nil {
		return nil, err
	}
	if json.Unmarshal(data, &s.state) != nil || s.state.ID == 0 {
		// A new ID, because the hub would take numbers that start again for repeats.
		s.state = state{ID: 1 + rand.Uint64N(1<<42-1)}
	}
	if err := s.scan(); err != nil {
		return nil, err
	}
	return s, s.commit(s.state)
}

func (s *Spool) scan() error {
	files, err := os.ReadDir(s.dir)
	if err != nil {
		return err
	}
	for _, file := range files {
		e, ok := parseName(file.Name())
		if !ok {
			if file.Name() != stateFile {
				_ = os.Remove(filepath.Join(s.dir, file.Name())) // a write that was cut off
			}
			continue
		}
		info, err := file.Info()
		if err != nil {
			return err
		}
		e.diskBytes = onDisk(info.Size())
		s.entries, s.bytes = append(s.entries, e), s.bytes+e.diskBytes
	}
	slices.SortFunc(s.entries, func(a, b entry) int { return cmp.Compare(a.number, b.number) })
	// The newest intact record has the checkpoint, so that the writer repeats what a damaged one after it held.
	for _, e := range slices.Backward(s.entries[s.after(s.state.Newest):]) {
		s.state.Newest = max(s.state.Newest, e.number)
		if r, err := s.read(e); err == nil {
			s.state.Checkpoint = r.Checkpoint
			break
		}
	}
	return nil
}

func onDisk(size int64) int64 { return (size + blockBytes - 1) / blockBytes * blockBytes }

// after returns the index of the first entry above a number.
func (s *Spool) after(number uint64) int {
	i, _ := slices.BinarySearchFunc(s.entries, number+1, func(e entry, n uint64) int { return cmp.Compare(e.number, n) })
	return i
}

// commit stores a state, and then deletes the records that it calls done.
func (s *Spool) commit(next state) error {
	data, err := format.Marshal(next)
	if err != nil {
		return err
	}
	if err := atomicfile.Write(filepath.Join(s.dir, stateFile), data, 0o600); err != nil {
		return err
	}
	s.state = next
	done := s.after(next.Done)
	for _, e := range s.entries[:done] {
		s.bytes -= e.diskBytes
		_ = os.Remove(filepath.Join(s.dir, e.name())) // Open tries again
	}
	s.entries = s.entries[done:]
	return nil
}

// Checkpoint returns that of the newest record, even if the record has left the spool.
func (s *Spool) Checkpoint() []byte { return s.state.Checkpoint }

// Bytes returns the disk space that the records take.
func (s *Spool) Bytes() int64 { return s.bytes }

// Dropped returns the counts since the spool was created.
func (s *Spool) Dropped() Dropped { return s.state.Dropped }

// Append stores a record, after dropping the oldest ones if it would not fit into limitBytes.
func (s *Spool) Append(r Record, limitBytes int64) error {
	data := r.encode()
	e := entry{number: s.state.Newest + 1, items: r.Items, plainBytes: r.PlainBytes, diskBytes: onDisk(int64(len(data)))}
	if s.bytes+e.diskBytes > limitBytes && len(s.entries) > 0 {
		if err := s.shrink(limitBytes - limitBytes/64 - e.diskBytes); err != nil { // with room to spare, to write the state less often
			return err
		}
	}
	path := filepath.Join(s.dir, e.name())
	if err := atomicfile.Write(path, data, 0o600); err != nil {
		_ = os.Remove(path) // the file may have its name, and the number will be used again
		return err
	}
	s.entries, s.bytes = append(s.entries, e), s.bytes+e.diskBytes
	s.state.Newest, s.state.Checkpoint = e.number, r.Checkpoint
	return nil
}

// CountRefused counts items as dropped that the writer has refused to append.
func (s *Spool) CountRefused(items int) error {
	next := s.state
	next.Dropped.Refused += int64(items)
	return s.commit(next)
}

// shrink drops an open offer as a whole, because the rest of it would look like a new batch to the hub.
func (s *Spool) shrink(toBytes int64) error {
	next, left := s.state, s.bytes
	for _, e := range s.entries {
		if left <= toBytes && e.number > s.state.Offered {
			break
		}
		left, next.Done = left-e.diskBytes, e.number
		next.Dropped.Full += int64(e.items)
	}
	return s.commit(next)
}

// Limits bound an offer. Its first record is exempt.
type Limits struct{ Records, Items, PlainBytes int }

// Offer is the oldest records of a spool.
type Offer struct {
	Spool, Last uint64
	Records     []Record // without the damaged ones
	More        bool
}

// Offer returns the oldest records, and returns the same ones until Acknowledge, also after a restart. ok is false if
// the spool is empty.
func (s *Spool) Offer(limits Limits) (o Offer, ok bool, err error) {
	if len(s.entries) == 0 {
		return Offer{}, false, nil
	}
	if s.after(s.state.Offered) == 0 {
		next, items, plainBytes := s.state, 0, 0
		for i, e := range s.entries {
			items, plainBytes = items+e.items, plainBytes+e.plainBytes
			if i > 0 && (i >= limits.Records || items > limits.Items || plainBytes > limits.PlainBytes) {
				break
			}
			next.Offered = e.number
		}
		if err := s.commit(next); err != nil {
			return Offer{}, false, err
		}
	}
	end := s.after(s.state.Offered)
	o = Offer{Spool: s.state.ID, Last: s.state.Offered, More: end < len(s.entries)}
	for i, e := range s.entries[:end] {
		r, err := s.read(e)
		s.entries[i].damaged = errors.Is(err, errDamaged)
		if err == nil {
			o.Records = append(o.Records, r)
		} else if !s.entries[i].damaged {
			return Offer{}, false, fmt.Errorf("read record %d: %w", e.number, err)
		}
	}
	return o, true, nil
}

// Acknowledge deletes the records of the open offer, and counts those items as dropped that the receiver has refused. It
// ignores any other offer.
func (s *Spool) Acknowledge(spool, last uint64, refused int) error {
	if spool != s.state.ID || last != s.state.Offered || last <= s.state.Done {
		return nil
	}
	next := s.state
	next.Done = last
	next.Dropped.Refused += int64(refused)
	for _, e := range s.entries[:s.after(last)] {
		if e.damaged {
			next.Dropped.Damaged += int64(e.items)
		}
	}
	return s.commit(next)
}
