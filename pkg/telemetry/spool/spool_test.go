package spool_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/versioned"
	"github.com/atollhq/atoll/pkg/telemetry/spool"
)

var must = checktest.NoError

func open(t *testing.T, dir string) *spool.Spool {
	t.Helper()
	s, err := spool.Open(dir)
	must(t, err)
	return s
}

// add appends a record of ten items for each letter.
func add(t *testing.T, s *spool.Spool, limitBytes int64, letters string) {
	t.Helper()
	for _, letter := range []byte(letters) {
		must(t, s.Append(spool.Record{Data: []byte{letter}, Items: 10, PlainBytes: 1, Checkpoint: []byte{letter}}, limitBytes))
	}
}

func wantOffer(t *testing.T, s *spool.Spool, want string) spool.Offer {
	t.Helper()
	o, _, err := s.Offer(spool.Limits{Records: 3, Items: 100, PlainBytes: 100})
	got := ""
	for _, r := range o.Records {
		got += string(r.Data)
	}
	if got != want || err != nil {
		t.Fatalf("the offer is %q, %v; want %q", got, err, want)
	}
	return o
}

func TestOfferStaysUntilAcknowledged(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	add(t, s, 1<<20, "ab")
	first := wantOffer(t, s, "ab")
	add(t, s, 1<<20, "cdef")
	s = open(t, dir)
	must(t, s.Acknowledge(first.Spool+1, first.Last, 0))
	wantOffer(t, s, "ab")
	must(t, errors.Join(s.Acknowledge(first.Spool, first.Last, 7), s.Acknowledge(first.Spool, first.Last, 7)))
	for _, want := range []string{"cde", "f"} {
		o := wantOffer(t, s, want)
		must(t, s.Acknowledge(o.Spool, o.Last, 0))
	}
	// As after a power cut between the state and the deletion, and in a write.
	must(t, errors.Join(os.WriteFile(filepath.Join(dir, "6-10-1"), nil, 0o600), os.WriteFile(filepath.Join(dir, ".7-10-1.tmp"), nil, 0o600)))
	s = open(t, dir)
	wantOffer(t, s, "")
	if files, _ := os.ReadDir(dir); string(s.Checkpoint()) != "f" || s.Dropped() != (spool.Dropped{Refused: 7}) || s.Bytes() != 0 || len(files) != 1 {
		t.Errorf("checkpoint %q, dropped %+v, %d bytes, files %v", s.Checkpoint(), s.Dropped(), s.Bytes(), files)
	}
	add(t, s, 1<<20, "g")
	if s = open(t, dir); wantOffer(t, s, "g").Last != 7 || string(s.Checkpoint()) != "g" {
		t.Errorf("the numbers start again, or the checkpoint is %q", s.Checkpoint())
	}
}

func TestFullSpoolDropsTheOldestAndCounts(t *testing.T) {
	const limit = 4*4096 + 1000
	dir := t.TempDir()
	s := open(t, dir)
	add(t, s, limit, "abcd")
	wantOffer(t, s, "abc")
	add(t, s, limit, "e")
	wantOffer(t, s, "de")
	if s = open(t, dir); s.Dropped().Full != 30 || s.Bytes() > limit {
		t.Errorf("dropped %+v, %d bytes", s.Dropped(), s.Bytes())
	}
}

func TestDamage(t *testing.T) {
	dir := t.TempDir()
	add(t, open(t, dir), 1<<20, "abc")
	must(t, os.WriteFile(filepath.Join(dir, "2-10-1"), []byte("ATSP\x01 not the record"), 0o600))
	s := open(t, dir)
	o := wantOffer(t, s, "ac")
	must(t, s.Acknowledge(o.Spool, o.Last, 0))
	if s.Dropped() != (spool.Dropped{Damaged: 10}) {
		t.Errorf("dropped %+v", s.Dropped())
	}
	add(t, s, 1<<20, "d")
	must(t, os.WriteFile(filepath.Join(dir, "state.json"), []byte("\x00"), 0o600))
	if wantOffer(t, open(t, dir), "d").Spool == o.Spool {
		t.Error("a spool that has lost its state keeps its ID")
	}
	must(t, os.WriteFile(filepath.Join(dir, "state.json"), []byte(`{"format":2}`), 0o600))
	if _, err := spool.Open(dir); !errors.Is(err, versioned.ErrNewer) {
		t.Errorf("a newer format: %v", err)
	}
}
