package datastore_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/needtest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/network/porttest"
)

// TestStartsOnAFullDisk: whoever frees space needs a datastore that runs.
func TestStartsOnAFullDisk(t *testing.T) {
	n, disk := onSmallDisk(t)
	n.put("/a", "1")
	reserve := filepath.Join(n.dir, "reserve")
	awaitFile(t, reserve, true)
	n.stop()

	filler, err := os.Create(filepath.Join(disk, "filler"))
	if err != nil {
		t.Fatal(err)
	}
	defer filler.Close()
	for block := make([]byte, 1<<20); ; {
		if _, err := filler.Write(block); errors.Is(err, unix.ENOSPC) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	n.start()
	n.awaitReady()
	awaitFile(t, reserve, false)
	if _, err := n.client.Delete(t.Context(), "/a"); err != nil {
		t.Errorf("a deletion on a full disk: %v", err)
	}
	if err := filler.Truncate(0); err != nil {
		t.Fatal(err)
	}
	awaitFile(t, reserve, true)
}

// onSmallDisk starts a member alone on a disk of its own.
func onSmallDisk(t *testing.T) (n *node, disk string) {
	t.Helper()
	disk = smallDisk(t)
	n = &node{t: t, name: "n1", dir: filepath.Join(disk, "db"), peer: porttest.Reserve(t).String()}
	n.words = "n1=" + n.peer
	n.adjust = func(c *datastore.Config) { c.Socket = filepath.Join(t.TempDir(), "s") }
	n.start()
	n.awaitReady()
	return n, disk
}

func smallDisk(t *testing.T) string {
	t.Helper()
	needtest.Mounts(t)
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=240m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(disk, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return disk
}

// leave fills a disk until so many bytes are free, and returns the file that does it.
func leave(t *testing.T, disk string, bytes int64) string {
	t.Helper()
	var left unix.Statfs_t
	if err := unix.Statfs(disk, &left); err != nil {
		t.Fatal(err)
	}
	filler := filepath.Join(disk, "filler")
	takeRoom(t, filler, int64(left.Bavail)*left.Bsize-bytes)
	return filler
}

// oneOnSmallDisk starts three members, one of them on a disk of its own. copies counts the snapshots that the others make.
func oneOnSmallDisk(t *testing.T) (full *node, others []*node, disk string, copies *atomic.Int32) {
	t.Helper()
	disk, copies = smallDisk(t), new(atomic.Int32)
	nodes := unstarted(t, 3)
	full, others = nodes[0], nodes[1:]
	full.dir = filepath.Join(disk, "db")
	full.adjust = func(c *datastore.Config) { c.Socket = filepath.Join(t.TempDir(), "s") }
	for _, n := range others {
		n.adjust = func(c *datastore.Config) {
			c.FailPoint = func(at string) {
				if at == "state:snapshot:begin" {
					copies.Add(1)
				}
			}
		}
	}
	var wg sync.WaitGroup
	for _, n := range nodes {
		n.start()
		wg.Go(n.awaitReady)
	}
	wg.Wait()
	awaitFile(t, filepath.Join(full.dir, "reserve"), true)
	return full, others, disk, copies
}

// cutOff damages the file of a member beyond use, and stops it.
func (n *node) cutOff() {
	n.t.Helper()
	n.stop()
	if err := os.Truncate(filepath.Join(n.dir, "state.db"), 5000); err != nil {
		n.t.Fatal(err)
	}
}

// keepsDamaged starts a member that has no room for the data of the others: it says so, gives up nothing, and has nobody copy anything.
func (n *node) keepsDamaged(copies *atomic.Int32) {
	n.t.Helper()
	before := copies.Load()
	n.start()
	kept := filepath.Join(n.dir, "state.db.damaged")
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if trouble := n.store.Trouble(); len(trouble) == 1 && strings.Contains(remedy.Of(trouble[0]), "free disk space") && strings.Contains(remedy.Of(trouble[0]), kept) {
			break
		}
		if time.Now().After(deadline) {
			n.t.Fatalf("trouble: %q", n.store.Trouble())
		}
	}
	time.Sleep(3 * time.Second) // it asks again meanwhile
	if made := copies.Load() - before; made > 0 {
		n.t.Errorf("%d copies were made in vain", made)
	}
	if left, _ := filepath.Glob(filepath.Join(n.dir, "*damaged*")); len(left) != 2 {
		n.t.Errorf("it gave up what did not help, or what may have lost values: %q are left", left)
	}
}

// TestRepairOnAFullDisk: a member whose file is beyond use gets another one's. That takes room, and nobody is there to make it.
func TestRepairOnAFullDisk(t *testing.T) {
	full, others, disk, copies := oneOnSmallDisk(t)
	others[0].put("/a", "1")
	reserve, kept, aside := filepath.Join(full.dir, "reserve"), filepath.Join(full.dir, "state.db.damaged"), filepath.Join(full.dir, "damaged-20260101T000000Z")
	for _, row := range []struct {
		name    string
		aside   int64 // bytes of a damaged file of before
		reserve bool  // is left
	}{
		{"an earlier damaged file goes", 24 << 20, true},
		{"the reserve goes as well", 4 << 20, false},
	} {
		full.want("/a", "1")
		full.cutOff()
		if err := os.MkdirAll(aside, 0o700); err != nil {
			t.Fatal(err)
		}
		takeRoom(t, filepath.Join(aside, "state.db"), row.aside)
		takeRoom(t, kept, 1<<20)
		filler := leave(t, disk, 20<<20)
		full.start()
		full.awaitReady()
		if _, err := os.Stat(reserve); (err == nil) != row.reserve {
			t.Errorf("%s: the reserve: %v", row.name, err)
		}
		if err := os.Remove(filler); err != nil {
			t.Fatal(err)
		}
	}
	// All that it can do without is not enough.
	full.want("/a", "1")
	full.cutOff()
	if err := errors.Join(os.RemoveAll(reserve), os.MkdirAll(aside, 0o700)); err != nil {
		t.Fatal(err)
	}
	takeRoom(t, filepath.Join(aside, "state.db"), 1<<20)
	takeRoom(t, kept, 1<<20)
	filler := leave(t, disk, 20<<20)
	full.keepsDamaged(copies)
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	full.awaitReady()
	full.want("/a", "1")
}

// TestRemainsOfLostValues: what is left of them makes room for the data of another member if that has them all, and not before.
func TestRemainsOfLostValues(t *testing.T) {
	t.Parallel() // mostly waits for timers
	full, others, disk, copies := oneOnSmallDisk(t)
	others[0].put("/bad", "a value that rots")
	full.want("/bad", "a value that rots")
	full.cutOff()
	aside := filepath.Join(full.dir, "damaged-20260101T000000Z")
	if err := errors.Join(os.Remove(filepath.Join(full.dir, "reserve")), os.Mkdir(aside, 0o700)); err != nil {
		t.Fatal(err)
	}
	takeRoom(t, filepath.Join(full.dir, "state.db.damaged"), 40<<20)
	leave(t, disk, 20<<20)
	for _, n := range others {
		n.stop()
		flipBit(t, n.dir, "a value that rots")
	}
	for _, n := range others {
		n.start()
	}
	for _, n := range others {
		n.awaitReady()
		if err := os.WriteFile(filepath.Join(n.dir, "rotten"), nil, 0o600); err != nil { // it has asked the others in vain, and goes on
			t.Fatal(err)
		}
	}
	full.keepsDamaged(copies)
	others[0].put("/bad", "made again")
	got, err := others[0].client.Get(t.Context(), "/bad")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := others[0].client.Compact(t.Context(), got.Header.Revision); err != nil {
		t.Fatal(err)
	}
	full.awaitReady()
	full.want("/bad", "made again")
}

// TestDamagedFilesGiveWay: what is kept of a damaged file does not stop a shop. Where it may have what the data lacks, a person decides.
func TestDamagedFilesGiveWay(t *testing.T) {
	n, disk := onSmallDisk(t)
	n.put("/good", "good")
	n.put("/bad", "a value that rots")
	kept, aside := filepath.Join(n.dir, "state.db.damaged"), filepath.Join(n.dir, "damaged-20260101T000000Z")
	if err := os.Mkdir(aside, 0o700); err != nil {
		t.Fatal(err)
	}
	takeRoom(t, filepath.Join(aside, "state.db"), 4<<20)
	takeRoom(t, kept, 60<<20)
	filler := leave(t, disk, 40<<20)
	awaitFile(t, kept, false)
	awaitFile(t, aside, false)
	if alarms := n.store.Status().Alarms; len(alarms) > 0 {
		t.Errorf("alarms: %q", alarms)
	}
	n.stop()
	flipBit(t, n.dir, "a value that rots")
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	takeRoom(t, kept, 60<<20)
	leave(t, disk, 40<<20)
	n.start()
	n.awaitReady()
	for deadline := time.Now().Add(time.Minute); len(n.store.Status().Alarms) == 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("there is no alarm")
		}
	}
	awaitFile(t, kept, true)
	if trouble := n.store.Trouble(); !slices.ContainsFunc(trouble, func(err error) bool { return strings.Contains(remedy.Of(err), kept) }) {
		t.Errorf("it does not say what can be moved away: %q", trouble)
	}
}

// TestSalvageOnAFullDisk: what can be read of a damaged file is copied, which takes room. Nobody else can give the data, and nobody is there to make room.
func TestSalvageOnAFullDisk(t *testing.T) {
	for _, row := range []struct {
		name    string
		earlier int64 // bytes of the damaged file of an earlier time
		reserve bool  // is left
	}{
		{"an earlier damaged file goes", 24 << 20, true},
		{"the reserve goes as well", 4 << 20, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			n, disk := onSmallDisk(t)
			n.put("/good", "good")
			n.put("/long", long)
			reserve := filepath.Join(n.dir, "reserve")
			awaitFile(t, reserve, true)
			n.stop()
			losePage(t, n.dir)
			takeRoom(t, filepath.Join(n.dir, "state.db.damaged"), row.earlier)
			leave(t, disk, 20<<20)
			n.start()
			n.awaitReady()
			n.want("/good", "good")
			if _, err := os.Stat(reserve); (err == nil) != row.reserve {
				t.Errorf("the reserve: %v", err)
			}
		})
	}
}

func takeRoom(t *testing.T, path string, bytes int64) {
	t.Helper()
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(unix.Fallocate(int(file.Fd()), 0, 0, bytes), file.Close()); err != nil {
		t.Fatal(err)
	}
}

// awaitFile waits until a file is there, or is not.
func awaitFile(t *testing.T, path string, want bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		_, err := os.Stat(path)
		if (err == nil) == want && (err == nil || errors.Is(err, fs.ErrNotExist)) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v, want it there: %v", path, err, want)
		}
	}
}
