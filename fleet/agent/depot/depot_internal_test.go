package depot

import (
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
)

type server struct {
	*Depot
	dir string
}

func openServer(t *testing.T, kv records.KV, dir string) server {
	t.Helper()
	store, err := content.Open(filepath.Join(dir, "blobs"))
	mustSucceed(t, err)
	d, err := Open(filepath.Join(dir, "releases"), store, kv, slog.New(slog.DiscardHandler))
	mustSucceed(t, err)
	return server{d, dir}
}

var releaseKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

// release is a document with bundles of some size, put into a server's store.
func (s server) release(t *testing.T, generation int64, at time.Time, sizes ...int) (wire.Envelope, *wire.Desired) {
	t.Helper()
	d := &wire.Desired{Site: "a", Generation: generation, Release: fmt.Sprintf("r-%06d", generation), IssuedAt: at.UTC(), Apps: []wire.App{}}
	for i, size := range sizes {
		data := make([]byte, size) // which does not compress
		chance := rand.New(rand.NewPCG(uint64(generation), uint64(i)))
		for j := range data {
			data[j] = byte(chance.Uint32())
		}
		digest, err := s.Store.Put(data)
		mustSucceed(t, err)
		d.Apps = append(d.Apps, wire.App{Name: fmt.Sprint("app", i), Bundle: digest, Size: int64(size)})
	}
	env, err := wire.SealDesired(d, releaseKey)
	mustSucceed(t, err)
	return env, d
}

func TestReleasesAreOnAllServers(t *testing.T) {
	kv := recordstest.NewKV()
	a, b := openServer(t, kv, t.TempDir()), openServer(t, kv, t.TempDir())
	began := time.Now()
	for g := int64(1); g <= 6; g++ {
		env, d := a.release(t, g, began.Add(time.Duration(g)*time.Second), 100, 1_500_000)
		mustSucceed(t, a.Accept(t.Context(), env, d))
		mustSucceed(t, b.Mirror(t.Context()))
		if now := b.Current(); now == nil || now.Generation != g || b.whole(now) != nil {
			t.Fatalf("the other server has %+v", now)
		}
	}
	for _, s := range []server{a, b} {
		files, err := s.files()
		if err != nil || len(files) != keepOnDisk {
			t.Errorf("%d releases on the disk, %v", len(files), err)
		}
		again := openServer(t, kv, s.dir)
		if again.Current().Generation != 6 {
			t.Errorf("after a start: %+v", again.Current())
		}
	}
	if blobs, _ := kv.List(t.Context(), keyBlob); len(blobs) != 3 {
		t.Errorf("the datastore keeps %d blobs of older releases", len(blobs)-3)
	}
}

func TestOldReleasesAreNotTakenAgain(t *testing.T) {
	kv := recordstest.NewKV()
	s := openServer(t, kv, t.TempDir())
	began := time.Now()
	first, one := s.release(t, 5, began, 10)
	second, two := s.release(t, 6, began.Add(time.Minute), 20)
	mustSucceed(t, s.Accept(t.Context(), first, one))
	mustSucceed(t, s.Accept(t.Context(), second, two))
	if err := s.Accept(t.Context(), first, one); err == nil || s.Current().Generation != 6 {
		t.Errorf("a release that somebody has kept and sends again: %v", err)
	}
	restored, three := s.release(t, 2, began.Add(time.Hour), 30) // a hub from a backup counts from where it was
	if err := s.Accept(t.Context(), restored, three); err != nil || s.Current().Generation != 2 {
		t.Errorf("a hub that was restored: %v", err)
	}
}

// A power cut, or a datastore without a majority, at every write on the way: what is there afterwards is the old release or the new one, whole.
func TestCutAtEveryWrite(t *testing.T) {
	for writes := 0; ; writes++ {
		kv := recordstest.NewKV()
		a, b := openServer(t, kv, t.TempDir()), openServer(t, kv, t.TempDir())
		began := time.Now()
		env, d := a.release(t, 1, began, 1_000_000)
		mustSucceed(t, a.Accept(t.Context(), env, d))
		env, d = a.release(t, 2, began.Add(time.Second), 1_000_000, 50)
		kv.Writes = writes
		err := a.Accept(t.Context(), env, d)
		if mirrorErr := b.Mirror(t.Context()); mirrorErr != nil {
			t.Fatalf("after %d writes the others cannot copy: %v", writes, mirrorErr)
		}
		now := b.Current()
		if now == nil || b.whole(now) != nil || (err == nil) != (now.Generation == 2) {
			t.Fatalf("after %d writes (%v) the others have %+v", writes, err, now)
		}
		kv.Writes = -1
		if err == nil {
			t.Logf("%d writes", writes)
			return
		}
		if again := a.Accept(t.Context(), env, d); again != nil {
			t.Fatalf("once more after %d writes: %v", writes, again)
		}
	}
}

func TestDamagedDiskFallsBackToTheReleaseBefore(t *testing.T) {
	kv := recordstest.NewKV()
	s := openServer(t, kv, t.TempDir())
	began := time.Now()
	for g := int64(1); g <= 2; g++ {
		env, d := s.release(t, g, began.Add(time.Duration(g)*time.Second), 100)
		mustSucceed(t, s.Accept(t.Context(), env, d))
	}
	files, err := s.files()
	mustSucceed(t, err)
	mustSucceed(t, os.WriteFile(filepath.Join(s.Depot.dir, files[1]), []byte("{torn"), 0o600))
	again := openServer(t, kv, s.dir)
	if now := again.Current(); now == nil || now.Generation != 1 {
		t.Fatalf("has %+v", now)
	}
	if err := again.Settle(t.Context()); err != nil || again.Current().Generation != 2 {
		t.Errorf("the datastore has the newer one: %v", err)
	}
}
