package sitebackups_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/backup/sitebackups"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/checktest"
)

// written is one repository in the hub's directory, written in the order in which a site does.
type written struct {
	testing.TB
	root string
}

func (w written) path(name string) string { return filepath.Join(w.root, "backups", "a", repo, name) }

func (w written) put(name string, data []byte) {
	must(w, errors.Join(os.MkdirAll(w.path(""), 0o700), os.WriteFile(w.path(name), data, 0o600)))
}

func (w written) remove(names ...string) {
	for _, name := range names {
		must(w, os.Remove(w.path(name)))
	}
}

func (w written) putInventory(hour int, text string) {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	_, err := io.WriteString(z, text)
	must(w, errors.Join(err, z.Close()))
	w.put("inventory-"+backupAt(hour), out.Bytes())
}

func backupAt(hour int) string { return fmt.Sprintf("%d-20300101T%02d0000Z", hour, hour) }

func (w written) commit(hour int, packs ...string) {
	text := "atoll-inventory 1\nbackup-" + backupAt(hour) + " 8\n"
	for _, pack := range packs {
		w.put(pack, []byte("data"))
		text += pack + " 4\n"
	}
	w.putInventory(hour, text)
	w.put("backup-"+backupAt(hour), []byte("manifest"))
}

func (w written) check(in objects.Store, before time.Time) hubapi.BackupCheck {
	check, err := sitebackups.New(sitebackups.Config{Dir: w.root, Bucket: in}).Check(w.Context(), "a", "", before)
	must(w, err)
	return check
}

func TestCheck(t *testing.T) {
	for name, row := range map[string]struct {
		change func(written)
		before int    // hour
		want   string // state, hour of the usable backup, detail
	}{
		"untouched":                {func(written) {}, 0, "complete 2 "},
		"an upload is under way":   {func(w written) { w.commit(3, "pack-3"); w.remove("backup-" + backupAt(3)) }, 0, "complete 2 "},
		"only the older is broken": {func(w written) { w.remove("pack-1") }, 0, "complete 2 "},
		"and is asked for":         {func(w written) { w.remove("pack-1") }, 1, "damaged 0 pack-1 is missing"},
		"a new pack is gone":       {func(w written) { w.remove("pack-2") }, 0, "damaged 1 pack-2 is missing"},
		"both packs are gone":      {func(w written) { w.remove("pack-0", "pack-2") }, 0, "damaged 0 pack-0 is missing, one of 2"},
		"a pack is truncated":      {func(w written) { w.put("pack-2", []byte("d")) }, 0, "damaged 1 pack-2 has 1 bytes instead of 4"},
		"the manifest is empty":    {func(w written) { w.put("backup-"+backupAt(2), nil) }, 0, "damaged 1 backup-2-"},
		"the next backup heals":    {func(w written) { w.remove("pack-0"); w.commit(3, "pack-3") }, 0, "complete 3 "},
		"the site knows of damage": {func(w written) { w.putInventory(2, "atoll-inventory 1\npack-2 0\n") }, 0, "damaged 1 pack-2 has failed"},
		"an older site":            {func(w written) { w.remove("inventory-" + backupAt(2)) }, 0, "unchecked 2 the backup has no inventory"},
		"a newer site":             {func(w written) { w.putInventory(2, "atoll-inventory 2\npack-9 4\n") }, 0, "unchecked 2 "},
		"a truncated inventory":    {func(w written) { must(w, os.Truncate(w.path("inventory-"+backupAt(2)), 60)) }, 0, "unchecked 2 "},
		"no backup":                {func(w written) { w.remove("backup-"+backupAt(1), "backup-"+backupAt(2)) }, 0, "none 0 "},
	} {
		t.Run(name, func(t *testing.T) {
			w := written{t, t.TempDir()}
			w.commit(1, "pack-0", "pack-1")
			w.commit(2, "pack-0", "pack-2")
			row.change(w)
			var before time.Time
			if row.before > 0 {
				before = time.Date(2030, 1, 1, row.before, 0, 0, 0, time.UTC)
			}
			check := w.check(nil, before)
			if got := fmt.Sprint(check.State, " ", check.Usable.Hour(), " ", check.Detail); !strings.HasPrefix(got, row.want) {
				t.Errorf("%s, want %s", got, row.want)
			}
		})
	}
}

// torn is a store whose listings miss one object each, as a listing may while a site writes.
type torn struct {
	objects.Store
	misses *[]string
}

func (s torn) Walk(ctx context.Context, dir string, visit func(objects.Info) error) error {
	missed := "nothing"
	if len(*s.misses) > 0 {
		missed, *s.misses = (*s.misses)[0], (*s.misses)[1:]
	}
	return s.Store.Walk(ctx, dir, func(o objects.Info) error {
		if strings.HasSuffix(o.Key, missed) {
			return nil
		}
		return visit(o)
	})
}

func TestATornListingIsNoDamage(t *testing.T) {
	w := written{t, t.TempDir()}
	w.commit(1, "pack-0", "pack-1")
	if check := w.check(torn{objects.Dir(w.root), &[]string{"pack-1", "pack-0"}}, time.Time{}); check.State != hubapi.BackupComplete {
		t.Errorf("%+v", check)
	}
}

func TestNoAlarmWhileASiteBacksUpAndPrunes(t *testing.T) {
	w, done := written{t, t.TempDir()}, make(chan struct{})
	site := client(t, newStore(t, func(c *sitebackups.Config) { c.Dir = w.root }), "a", "a")
	staged := written{t, t.TempDir()}
	objectsOf := func(hour int) []string {
		return []string{fmt.Sprint("pack-a", hour), fmt.Sprint("pack-b", hour), "inventory-" + backupAt(hour), "backup-" + backupAt(hour)}
	}
	for hour := 1; hour < 24; hour++ {
		staged.commit(hour, objectsOf(hour)[:2]...)
	}
	var failure error
	go func() {
		defer close(done)
		for hour := 1; hour < 24; hour++ {
			for _, name := range objectsOf(hour) {
				failure = errors.Join(failure, site.Put(t.Context(), repo+"/"+name, checktest.Must(os.ReadFile(staged.path(name)))))
			}
			for _, i := range []int{3, 0, 1, 2} { // the inventory last, which is the worst case
				failure = errors.Join(failure, site.Delete(t.Context(), repo+"/"+objectsOf(hour - 1)[i]))
			}
		}
	}()
	replica := sitebackups.New(sitebackups.Config{Dir: w.root})
	for {
		if check, _ := replica.Check(t.Context(), "a", "", time.Time{}); check.State == hubapi.BackupDamaged {
			t.Errorf("%+v", check)
		}
		select {
		case <-done:
			if check := w.check(nil, time.Time{}); failure != nil || check.State != hubapi.BackupComplete || check.Usable.Hour() != 23 {
				t.Errorf("%+v, %v", check, failure)
			}
			return
		default:
		}
	}
}

func FuzzInventory(f *testing.F) {
	for _, seed := range []string{"atoll-inventory 1\npack-0 4\n", "atoll-inventory 1\n\x1b[2J 4\n", "atoll-inventory 1\npack-0 -4\n", "atoll-inventory 1\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		w := written{t, t.TempDir()}
		w.commit(1, "pack-0")
		w.putInventory(1, text)
		check := w.check(nil, time.Time{})
		if check.SizeBytes < 0 || (check.State == hubapi.BackupComplete && check.Objects == 0) || strings.ContainsFunc(check.Detail, func(r rune) bool { return r < ' ' }) {
			t.Errorf("%+v", check)
		}
	})
}

// BenchmarkCheck is one site with 1,000 packs, which is about 4 GiB, beside the listing that every backup begins with.
func BenchmarkCheck(b *testing.B) {
	w := written{b, b.TempDir()}
	packs := make([]string, 1000)
	for i := range packs {
		packs[i] = fmt.Sprintf("pack-0123456789abcdef-%d-89abcdef", i)
	}
	w.commit(1, packs...)
	store := sitebackups.New(sitebackups.Config{Dir: w.root})
	b.Run("check", func(b *testing.B) {
		for b.Loop() {
			checktest.Must(store.Check(b.Context(), "a", "", time.Time{}))
		}
	})
	b.Run("listing", func(b *testing.B) {
		for b.Loop() {
			checktest.Must(store.Repositories(b.Context(), "a"))
		}
	})
}
