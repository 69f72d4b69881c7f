package snapshot_test

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
)

// keep runs the keeper of a server that leads until the test ends.
func keep(t *testing.T, cfg snapshot.KeeperConfig, places ...snapshot.Place) *snapshot.Keeper {
	t.Helper()
	cfg.Leading = func() bool { return true }
	cfg.Places = func() []snapshot.Place { return places }
	k := snapshot.NewKeeper(cfg, slog.New(slog.DiscardHandler))
	go func() { _ = k.Run(t.Context(), func() {}) }()
	return k
}

// After a fire, blank boxes with the settings of before are a new site, which makes snapshots. Those of before stay where they are, until they are needed.
func TestSnapshotsOfTheSiteBeforeStay(t *testing.T) {
	before, now := site(t), site(t)
	outside := snapshot.Folder{Dir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		burned := maker(before, []byte("years of work"))
		burned.Now, burned.Folder = nil, outside
		var old []string
		for range 5 {
			h, err := burned.Save(t.Context(), snapshot.Scheduled)
			if err != nil {
				t.Fatal(err)
			}
			old = append(old, h.Name)
			time.Sleep(12 * time.Hour)
		}
		schedule, err := snapshot.ParseSchedule("@every 12h")
		if err != nil {
			t.Fatal(err)
		}
		m := maker(now, []byte("nothing"))
		m.Now = nil
		keep(t, snapshot.KeeperConfig{Maker: m, Schedule: schedule, Keep: 5}, snapshot.Place{Name: "share", Store: outside, SignerOf: outside.SignerOf})
		time.Sleep(4 * 24 * time.Hour) // more snapshots than are kept
		infos, err := outside.List(t.Context())
		if err != nil || len(infos) != 10 {
			t.Errorf("there are %d snapshots, %v; want five of each site", len(infos), err)
		}
		for _, name := range old {
			if _, _, err := snapshot.CheckIn(t.Context(), outside, name); err != nil {
				t.Error(err)
			}
		}
	})
}

// Two shops with one folder save at the same second: the second one has no copy, and says so. What this site has fetched from there is no such thing.
func TestTwoSitesWithOneFolder(t *testing.T) {
	one, two, shared := site(t), site(t), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		other, m := maker(one, []byte("of the other shop")), maker(two, []byte("rows"))
		other.Now, m.Now = nil, nil
		for _, from := range []snapshot.Maker{other, m} {
			if _, err := from.Save(t.Context(), "manual"); err != nil {
				t.Fatal(err)
			}
		}
		for _, row := range []struct {
			name string
			from snapshot.Maker
			told bool
		}{{"the same file", m, false}, {"another one", other, true}} {
			outside := snapshot.Folder{Dir: filepath.Join(shared, row.name)}
			if err := os.CopyFS(outside.Dir, os.DirFS(row.from.Folder.Dir)); err != nil {
				t.Fatal(err)
			}
			k := keep(t, snapshot.KeeperConfig{Maker: m, Keep: 5}, snapshot.Place{Name: "share", Store: outside, SignerOf: outside.SignerOf})
			time.Sleep(2 * time.Minute)
			if p := k.Problems(); len(p) > 0 != row.told || row.told && remedy.Of(p[0]) == "" {
				t.Errorf("%s: the status says %v", row.name, p)
			}
		}
	})
}

// What somebody saves on a server that does not lead is soon on the one that does, and so on all. What was deleted does not come back.
func TestSavedOnAnotherServer(t *testing.T) {
	dir, there := site(t), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		m := maker(dir, []byte("rows"))
		m.Now = nil
		follower := m
		follower.Folder.Dir = there
		var names []string
		for range 4 {
			h, err := follower.Save(t.Context(), "manual")
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, h.Name)
			time.Sleep(time.Second)
		}
		keep(t, snapshot.KeeperConfig{Maker: m, Keep: 2, Record: func(context.Context) (snapshot.Record, error) {
			return snapshot.Record{Deleted: names[3:]}, nil
		}}, snapshot.Place{Name: "n2", Store: follower.Folder})
		time.Sleep(3 * time.Minute)
		infos, err := m.Folder.List(t.Context())
		if err != nil || len(infos) != 2 || infos[0].Name != names[1] || infos[1].Name != names[2] {
			t.Errorf("the leader has %v, %v; want %v", infos, err, names[1:3])
		}
	})
}

// hanging is a share whose server is gone: whoever touches it waits for ever.
type hanging struct {
	snapshot.Folder
	until chan struct{}
}

func (h hanging) List(context.Context) ([]snapshot.Info, error) {
	<-h.until
	return nil, errors.New("stale")
}

// A place that hangs keeps no snapshot from being made, nor a copy from the others, and the status tells.
func TestPlaceThatHangs(t *testing.T) {
	dir, other := site(t), snapshot.Folder{Dir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		schedule, err := snapshot.ParseSchedule("@every 12h")
		if err != nil {
			t.Fatal(err)
		}
		m := maker(dir, []byte("rows"))
		m.Now = nil
		share := hanging{until: make(chan struct{})}
		defer close(share.until)
		k := keep(t, snapshot.KeeperConfig{Maker: m, Schedule: schedule, Keep: 5}, snapshot.Place{Name: "/mnt/share", Store: share}, snapshot.Place{Name: "n2", Store: other})
		time.Sleep(37 * time.Hour)
		if infos, err := other.List(t.Context()); err != nil || len(infos) != 4 {
			t.Errorf("the other place has %v, %v; want 4 snapshots", infos, err)
		}
		if p := k.Problems(); len(p) != 1 || !strings.Contains(p[0].Error(), "/mnt/share") || remedy.Of(p[0]) == "" {
			t.Errorf("the status says %v", p)
		}
	})
}

// Where the folder of a share is missing, or nothing is mounted there, no copy is made on the machine's own disk.
func TestShareThatIsNotMounted(t *testing.T) {
	m := maker(site(t), []byte("rows"))
	h, data := save(t, m)
	share := snapshot.Folder{Dir: filepath.Join(t.TempDir(), "share"), Share: true}
	if err := share.Put(t.Context(), h.Name, strings.NewReader(string(data))); err == nil || remedy.Of(err) == "" {
		t.Errorf("a copy was made: %v", err)
	}
	if _, err := share.List(t.Context()); err == nil {
		t.Error("it looks like a folder without snapshots")
	}
	if _, err := os.Stat(share.Dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the folder was made: %v", err)
	}
}

// Who signed what is in a bucket is known without fetching it.
func TestSignerInABucket(t *testing.T) {
	b, s := bucket(t, "backups/shop")
	m := maker(site(t), []byte(strings.Repeat("rows", 1000)))
	h, data := save(t, m)
	if err := b.Put(t.Context(), h.Name, strings.NewReader(string(data))); err != nil {
		t.Fatal(err)
	}
	if got, err := b.SignerOf(t.Context(), h.Name); err != nil || got != key(t, m.DataDir).Signer() {
		t.Errorf("it is %s, %v; want %s", got, err, key(t, m.DataDir).Signer())
	}
	short := snapshot.NewName("scheduled", at)
	s.objects["shop/"+short+snapshot.Extension] = []byte("x")
	if got, err := b.SignerOf(t.Context(), short); !errors.Is(err, snapshot.ErrDamaged) {
		t.Errorf("of one that was cut off: %s, %v", got, err)
	}
}
