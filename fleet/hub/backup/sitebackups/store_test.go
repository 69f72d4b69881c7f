package sitebackups_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/backup/sitebackups"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	repo = "0123456789abcdef"
	pack = repo + "/pack-1"
)

func newStore(t *testing.T, change func(*sitebackups.Config)) *sitebackups.Store {
	cfg := sitebackups.Config{
		Dir: t.TempDir(), QuotaBytes: 1 << 20, Log: slog.New(slog.DiscardHandler),
		FreeBytes: func(string) (int64, error) { return 1 << 40, nil },
		MayRead: func(_ context.Context, reader, site string) (bool, error) {
			return reader == "standby" && site == "a", nil
		},
	}
	if change != nil {
		change(&cfg)
	}
	return sitebackups.New(cfg)
}

// client returns what the site caller uses to reach the backups of site.
func client(t *testing.T, store *sitebackups.Store, caller, site string) backup.HubClient {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { store.ServeSite(w, r, caller) }))
	t.Cleanup(server.Close)
	return backup.HubClient{Transport: server.Client().Transport, URL: server.URL + wire.PathBackups + site + "/"}
}

var must = checktest.NoError

func TestObjects(t *testing.T) {
	ctx, store := t.Context(), newStore(t, nil)
	a := client(t, store, "a", "a")
	if objects, err := a.List(ctx, ""); err != nil || len(objects) != 0 {
		t.Fatalf("a new site has %v, %v", objects, err)
	}
	must(t, errors.Join(a.Put(ctx, pack, []byte("content")), a.Put(ctx, repo+"/ticket", []byte("t"))))
	for limit, want := range map[int64]string{3: "con", 100: "content"} {
		if got, err := a.Get(ctx, pack, limit); err != nil || string(got) != want {
			t.Errorf("limit %d: %q, %v", limit, got, err)
		}
	}
	if objects, err := a.List(ctx, repo+"/pack-"); err != nil || len(objects) != 1 || objects[0] != (backup.Object{Name: pack, SizeBytes: 7}) {
		t.Errorf("%v, %v", objects, err)
	}
	must(t, errors.Join(a.Delete(ctx, pack), a.Delete(ctx, pack)))
	if _, err := a.Get(ctx, pack, 1); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a deleted object: %v", err)
	}
	if existed, err := store.DeleteRepository(ctx, "a", repo); err != nil || !existed {
		t.Errorf("%v, %v", existed, err)
	}
	if left, err := store.Repositories(ctx, "a"); err != nil || len(left) != 0 {
		t.Errorf("%v, %v", left, err)
	}
}

func TestASiteReachesOnlyItsOwnBackups(t *testing.T) {
	ctx, store := t.Context(), newStore(t, nil)
	must(t, client(t, store, "a", "a").Put(ctx, pack, []byte("content")))
	for caller, reads := range map[string]bool{"b": false, "standby": true} {
		c := client(t, store, caller, "a")
		_, listErr := c.List(ctx, "")
		_, getErr := c.Get(ctx, pack, 100)
		if (listErr == nil) != reads || (getErr == nil) != reads {
			t.Errorf("%s reads: %v, %v", caller, listErr, getErr)
		}
		if put, del := c.Put(ctx, pack, nil), c.Delete(ctx, pack); !errors.Is(put, backup.ErrRefused) || !errors.Is(del, backup.ErrRefused) {
			t.Errorf("%s writes: %v, %v", caller, put, del)
		}
	}
	b := client(t, store, "b", "b")
	for _, name := range []string{"../a/" + pack, "%2e%2e/a/" + pack, repo + "/../../a/" + pack, repo} {
		if _, err := b.Get(ctx, name, 100); !errors.Is(err, backup.ErrRefused) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestQuota(t *testing.T) {
	ctx, store := t.Context(), newStore(t, nil)
	a, data := client(t, store, "a", "a"), make([]byte, 100<<10)
	must(t, a.Put(ctx, pack, make([]byte, 1000<<10)))
	if err := a.Put(ctx, pack+"2", data); !errors.Is(err, backup.ErrRefused) || !strings.Contains(remedy.Of(err), "--backup-quota") {
		t.Errorf("above the quota: %v", err)
	}
	must(t, a.Put(ctx, repo+"/backup-1", data))
	must(t, client(t, store, "b", "b").Put(ctx, pack, data))
	must(t, a.Delete(ctx, pack))
	must(t, a.Put(ctx, pack+"2", data))
}

func TestTheHubKeepsDiskSpaceForItself(t *testing.T) {
	store := newStore(t, func(c *sitebackups.Config) { c.FreeBytes = func(string) (int64, error) { return 500 << 20, nil } })
	if err := client(t, store, "a", "a").Put(t.Context(), pack, []byte{1}); err == nil || !strings.Contains(err.Error(), "500 MiB left") {
		t.Error(err)
	}
}

func TestABrokenUploadLeavesNothing(t *testing.T) {
	var dir string
	store := newStore(t, func(c *sitebackups.Config) { dir = c.Dir })
	body := io.MultiReader(bytes.NewReader(make([]byte, 10)), iotest.ErrReader(io.ErrUnexpectedEOF))
	r, w := httptest.NewRequest(http.MethodPut, wire.PathBackups+"a/"+pack, body), httptest.NewRecorder()
	r.ContentLength = 100
	store.ServeSite(w, r, "a")
	spooled, err := os.ReadDir(filepath.Join(dir, "backups", ".incoming"))
	must(t, err)
	if stored, err := store.Repositories(t.Context(), "a"); err != nil || len(stored)+len(spooled) > 0 || w.Code != http.StatusRequestTimeout {
		t.Errorf("status %d, stored %v, spooled %v, %v", w.Code, stored, spooled, err)
	}
}
