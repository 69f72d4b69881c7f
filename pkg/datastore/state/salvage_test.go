package state_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/datastore/state"
)

// TestSalvage: a page in the middle of each of two long values is gone, and nobody else has the data. All else is there afterwards, whenever power fails meanwhile.
func TestSalvage(t *testing.T) {
	s := newMember(t, state.Config{FlushEvery: time.Hour})
	s.must(&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 5, TTL: 60}})
	lost := []string{"long", "long too"}
	for i := range 300 {
		s.must(put(fmt.Sprint("k", i%70), strings.Repeat(fmt.Sprint(i), i*5)))
		if i%200 == 0 {
			s.must(put(lost[i/200], strings.Repeat("x", 10000)+"the middle"+strings.Repeat("x", 10000)))
		}
	}
	s.must(compact(150))
	want := allBut(t, s.State)
	if err := s.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	damaged := damage(t, s.dir, func(data []byte) {
		for range lost {
			page := bytes.Index(data, []byte("the middle")) / 4096 * 4096
			clear(data[page : page+4096])
		}
	})
	if _, err := state.Open(t.Context(), state.Config{Dir: s.dir}, quiet()); !errors.Is(err, state.ErrSalvageable) || !errors.Is(err, state.ErrDamaged) {
		t.Fatalf("opened with %v", err)
	}
	dirs := []string{s.dir}
	saved := open(t, state.Config{Dir: s.dir, Salvage: true, FailPoint: func(string) { dirs = append(dirs, copyFiles(t, s.dir)) }})
	if damage := saved.Status().Damage; damage == nil || !strings.Contains(damage.Error(), `2 of its values can not be read any more, those of "long", "long too"`) {
		t.Errorf("it does not say what is lost: %v", damage)
	}
	if err := saved.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	if kept, err := os.ReadFile(filepath.Join(s.dir, state.DamagedName)); err != nil || !bytes.Equal(kept, damaged) {
		t.Errorf("the damaged file is not kept as it was: %v", err)
	}
	if len(dirs) < 3 {
		t.Errorf("%d steps", len(dirs))
	}
	for _, dir := range dirs {
		again := open(t, state.Config{Dir: dir})
		if got := allBut(t, again.State); got != want {
			t.Errorf("afterwards it is another state\n got %s\nwant %s", got, want)
		}
		for _, key := range lost {
			if _, err := again.Range(t.Context(), &pb.RangeRequest{Key: []byte(key)}); !errors.Is(err, state.ErrDamaged) {
				t.Errorf("the lost value of %q: %v", key, err)
			}
		}
	}
}

// TestSalvageFollowsNoKeys: a key of an inner page of the table has changed. Whoever looks for a row by its ID goes astray there, and nothing is lost.
func TestSalvageFollowsNoKeys(t *testing.T) {
	s := newMember(t, state.Config{})
	for i := range 1000 {
		s.must(put(fmt.Sprint("k", i), strings.Repeat(fmt.Sprint(i), 50)))
	}
	want := describe(t, s.store)
	if err := s.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	damage(t, s.dir, func(data []byte) { misdirect(t, data) })
	if _, err := state.Open(t.Context(), state.Config{Dir: s.dir}, quiet()); !errors.Is(err, state.ErrSalvageable) {
		t.Fatalf("opened with %v", err)
	}
	saved := open(t, state.Config{Dir: s.dir, Salvage: true})
	if damage := saved.Status().Damage; damage != nil {
		t.Errorf("it says that something is lost: %v", damage)
	}
	if got := describe(t, saved); got != want {
		t.Error("afterwards it is another state")
	}
}

// misdirect makes the key in the middle of a table's inner page that of a much earlier row.
func misdirect(t *testing.T, file []byte) {
	t.Helper()
	const page, inner, head = 4096, 5, 12
	for at := page; at < len(file); at += page {
		cells := int(binary.BigEndian.Uint16(file[at+3:]))
		if file[at] != inner || cells < 10 {
			continue
		}
		cell := at + int(binary.BigEndian.Uint16(file[at+head+cells/2*2:]))
		key := file[cell+4:] // after the number of the page below; seven bits in each byte, the highest first
		key[0], key[1] = 0x80, 0x80
		return
	}
	t.Fatal("the table has no inner page")
}

// allBut says everything that a state holds but for the long values.
func allBut(t *testing.T, s *state.State) string {
	t.Helper()
	k, err := s.Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")})
	if err != nil {
		t.Fatal(err)
	}
	status := s.Status()
	return fmt.Sprint(k, status.AppliedIndex, status.Compacted, status.Keys, status.Versions, s.Leases(), s.Members(), new(s.ConfState()), s.Identity())
}
