package hub_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// A backup of the running hub has everything; one that is not whole, or not ours to open, is refused and leaves nothing.
// What a single wrong bit does is in the tests of the package backup.
func TestBackupOfARunningHub(t *testing.T) {
	ctx := t.Context()
	if _, err := shared.objects.Resource(sitesResource).Create(ctx, site("saved-a", nil, nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	stranger, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	fetched := filepath.Join("archives", strings.Repeat("a", 64), "Chart.yaml")
	for _, name := range []string{fetched, "archives/.fetch-1/half"} {
		path := filepath.Join(shared.dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	var plain, sealed bytes.Buffer
	if err := backup.Save(ctx, shared.dir, &plain, backup.Options{Program: "test", Now: time.Now()}); err != nil {
		t.Fatal(err)
	}
	if err := backup.Save(ctx, shared.dir, &sealed, backup.Options{Program: "test", Now: time.Now(), Recipients: []age.Recipient{key.Recipient()}}); err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		name string
		data []byte
		ids  []age.Identity
		want error
		fail bool
	}{
		{name: "plain", data: plain.Bytes()},
		{name: "sealed", data: sealed.Bytes(), ids: []age.Identity{key}},
		{name: "sealed, no key", data: sealed.Bytes(), fail: true},
		{name: "sealed, another key", data: sealed.Bytes(), ids: []age.Identity{stranger}, fail: true},
		{name: "cut off", data: plain.Bytes()[:plain.Len()*2/3], want: backup.ErrDamaged, fail: true},
		{name: "not a backup", data: []byte("hello"), want: backup.ErrDamaged, fail: true},
		{name: "nothing", data: nil, fail: true},
	} {
		t.Run(row.name, func(t *testing.T) {
			parent := t.TempDir()
			dir := filepath.Join(parent, "hub")
			m, err := backup.Restore(ctx, bytes.NewReader(row.data), dir, row.ids)
			if row.fail {
				if err == nil || (row.want != nil && !errors.Is(err, row.want)) {
					t.Errorf("got %v", err)
				}
				if left, _ := os.ReadDir(parent); len(left) != 0 {
					t.Errorf("left behind: %v", left)
				}
				return
			}
			if err != nil || m.Program != "test" || !m.Running {
				t.Fatalf("%+v, %v", m, err)
			}
			for _, name := range []string{"server/tls/server-ca.key", "site-ca/site-ca.pem", "signing/signing.key", "git/fleet.git/HEAD", "datastore/state.install", fetched} {
				if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
					t.Error(err)
				}
			}
			if _, err := os.Stat(filepath.Join(dir, "archives", ".fetch-1")); err == nil {
				t.Error("half an archive is in the backup")
			}
			store := openStore(t, filepath.Join(dir, "sites.db"))
			if _, err := store.Get(ctx, "saved-a"); err != nil {
				t.Error(err)
			}
			if _, err := backup.Restore(ctx, bytes.NewReader(row.data), dir, row.ids); err == nil {
				t.Error("restored over a hub that is there")
			}
		})
	}
}

func openStore(t *testing.T, path string) *sites.Store {
	t.Helper()
	s, err := sites.Open(t.Context(), sites.Config{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}
