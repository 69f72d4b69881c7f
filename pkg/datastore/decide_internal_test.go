package datastore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore/group"
)

func TestSpaceVerdict(t *testing.T) {
	const mib, quota = 1 << 20, 1000 << 20
	for _, row := range []struct {
		name       string
		free, used int64
		raised     bool
		want       verdict
	}{
		{"plenty", 10000 * mib, 10 * mib, false, keep},
		{"disk nearly full", 63 * mib, 10 * mib, false, raise},
		{"quota used up", 10000 * mib, 1001 * mib, false, raise},
		{"still full", 100 * mib, 10 * mib, true, keep},
		{"room again", 129 * mib, 10 * mib, true, lower},
		{"still near the quota", 10000 * mib, 950 * mib, true, keep},
		{"well below the quota", 10000 * mib, 800 * mib, true, lower},
	} {
		t.Run(row.name, func(t *testing.T) {
			if got := spaceVerdict(row.free, minFree, row.used, quota, row.raised); got != row.want {
				t.Errorf("%v, want %v", got, row.want)
			}
		})
	}
}

func TestSlowDiskIsTold(t *testing.T) {
	for _, row := range []struct {
		name string
		of   group.Status
		want bool
	}{
		{"quick", group.Status{Syncs: 1024, SyncP99: 20 * time.Millisecond}, false},
		{"slow", group.Status{Syncs: 1024, SyncP99: 600 * time.Millisecond}, true},
		{"one accident after a start", group.Status{Syncs: 90, SyncP99: 2 * time.Second}, false},
	} {
		if err := slowDisk(row.of, "/data"); (err != nil) != row.want || err != nil && remedy.Of(err) == "" {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

func TestOutliers(t *testing.T) {
	for _, row := range []struct {
		name      string
		contents  []content
		different []uint64
		certain   bool
	}{
		{"all alike", []content{{1, 7, 5}, {2, 7, 5}, {3, 7, 5}}, nil, true},
		{"one differs", []content{{1, 7, 5}, {2, 8, 5}, {3, 7, 5}}, []uint64{2}, true},
		{"the leader differs", []content{{1, 9, 5}, {2, 8, 5}, {3, 8, 5}}, []uint64{1}, true},
		{"another compaction says nothing", []content{{1, 7, 5}, {2, 8, 4}, {3, 7, 5}}, nil, true},
		{"two that differ are undecided", []content{{1, 7, 5}, {2, 8, 5}}, []uint64{1, 2}, false},
		{"three opinions", []content{{1, 7, 5}, {2, 8, 5}, {3, 9, 5}}, []uint64{1, 2, 3}, false},
		{"alone", []content{{1, 7, 5}}, nil, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			different, certain := outliers(row.contents, 5)
			if !slices.Equal(different, row.different) || certain != row.certain {
				t.Errorf("%v, %v; want %v, %v", different, certain, row.different, row.certain)
			}
		})
	}
}

func TestTrailingSum(t *testing.T) {
	data := bytes.Repeat([]byte("snapshot"), 1000)
	sum := sha256.Sum256(data)
	whole := append(bytes.Clone(data), sum[:]...)
	for _, row := range []struct {
		name string
		in   []byte
		ok   bool
	}{
		{"whole", whole, true},
		{"cut", whole[:len(whole)-1], false},
		{"changed", append([]byte("x"), whole[1:]...), false},
		{"empty", nil, false},
		{"sum of nothing", func() []byte { s := sha256.Sum256(nil); return s[:] }(), true},
	} {
		for _, step := range []int{1, 31, 32, 33, 5000} {
			var out bytes.Buffer
			w := &trailing{to: &out, sum: sha256.New()}
			for part := range slices.Chunk(row.in, step) {
				if _, err := w.Write(part); err != nil {
					t.Fatal(err)
				}
			}
			if err := w.check(); (err == nil) != row.ok {
				t.Errorf("%s in steps of %d: %v", row.name, step, err)
			}
			if row.ok && out.Len() != len(row.in)-sha256.Size {
				t.Errorf("%s in steps of %d: %d bytes came out", row.name, step, out.Len())
			}
		}
	}
}

// Reads are up to date again as soon as there is a leader, not when the member looks for one the next time.
func TestNotDegradedOnceThereIsALeader(t *testing.T) {
	s := New(Config{Dir: t.TempDir(), Socket: filepath.Join(t.TempDir(), "s"), DegradedAfter: time.Second}, slog.New(slog.DiscardHandler))
	ready, ended := make(chan struct{}), make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	go func() { ended <- s.Run(ctx, func() { close(ready) }) }()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	<-ready
	m := s.current()
	before := time.Now().Add(-time.Minute)
	m.leaderless.Store(&before)
	if m.degraded() {
		t.Error("reads are answered from the local state although there is a leader")
	}
}
