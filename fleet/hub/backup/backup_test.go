package backup_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/pkg/datastore"
)

// One wrong bit, wherever it is, makes a backup damaged, also where only the name or the mode of a file is. The few bits that mean nothing in zstd, such
// as padding, are no exception: the hub is then restored as it was saved.
func TestEveryWrongBitIsSeen(t *testing.T) {
	ctx := t.Context()
	dir := t.TempDir()
	for name, text := range map[string]string{"server/tls/ca.key": "a key", "server/token": "a token", "git/fleet.git/HEAD": "ref: refs/heads/main\n", "blobs/ab/abcd": "a bundle"} {
		write(t, filepath.Join(dir, name), text)
	}
	if err := openSites(t, dir).Close(); err != nil {
		t.Fatal(err)
	}
	var saved bytes.Buffer
	if err := backup.Save(ctx, dir, &saved, backup.Options{Program: "test", Now: time.Now()}); err != nil {
		t.Fatal(err)
	}
	parent := t.TempDir()
	restore := func(data []byte) (map[string]string, error) {
		to := filepath.Join(parent, "hub")
		defer os.RemoveAll(to)
		if _, err := backup.Restore(ctx, bytes.NewReader(data), to, nil); err != nil {
			return nil, err
		}
		return filesIn(t, to), nil
	}
	whole, err := restore(saved.Bytes())
	if err != nil || len(whole) < 5 {
		t.Fatalf("untouched: %v, %v", whole, err)
	}
	step := max(1, saved.Len()/400)
	for at := 0; at < saved.Len(); at += step {
		flipped := bytes.Clone(saved.Bytes())
		flipped[at] ^= 1 << (at % 8)
		if files, err := restore(flipped); !errors.Is(err, backup.ErrDamaged) && (err != nil || !maps.Equal(files, whole)) {
			t.Errorf("bit %d of byte %d of %d: %v", at%8, at, saved.Len(), err)
		}
	}
}

// With Postgres the folder has keys, repositories and bundles, and no database. A folder that has lost one of its two databases is something else.
func TestHubWithADatabaseOfItsOwn(t *testing.T) {
	ctx := t.Context()
	dir := t.TempDir()
	want := map[string]string{"server/tls/ca.key": "a key", "site-ca/site-ca.pem": "another", "signing/signing.key": "a third", "git/fleet.git/HEAD": "ref: refs/heads/main\n", "blobs/ab/abcd": "a bundle"}
	for name, text := range want {
		write(t, filepath.Join(dir, name), text)
	}
	if err := os.Mkdir(filepath.Join(dir, "datastore"), 0o700); err != nil { // every start makes it
		t.Fatal(err)
	}
	var saved bytes.Buffer
	if err := backup.Save(ctx, dir, &saved, backup.Options{Program: "test", Now: time.Now()}); err != nil {
		t.Fatal(err)
	}
	to := filepath.Join(t.TempDir(), "hub")
	m, err := backup.Restore(ctx, &saved, to, nil)
	if err != nil || !m.Database {
		t.Fatalf("%+v, %v", m, err)
	}
	if got := filesIn(t, to); len(got) != len(want) || !strings.HasSuffix(got["/site-ca/site-ca.pem"], "another") {
		t.Errorf("restored %v", got)
	}
	write(t, filepath.Join(dir, "datastore", "state.db"), "objects")
	if err := backup.Save(ctx, dir, &saved, backup.Options{Program: "test", Now: time.Now()}); err == nil {
		t.Error("a hub that has lost its sites was saved without a word")
	}
}

// What sites have is not known after a restore until they say it: each counts as one with something newer.
func TestSitesAfterARestore(t *testing.T) {
	ctx := t.Context()
	dir, to := t.TempDir(), filepath.Join(t.TempDir(), "hub")
	write(t, filepath.Join(dir, "server/token"), "a token")
	store := openSites(t, dir)
	for _, name := range []string{"a", "b", "new"} {
		if _, err := store.Create(ctx, &api.Site{ObjectMeta: metav1.ObjectMeta{Name: name}}); err != nil {
			t.Fatal(err)
		}
	}
	has := map[string]int64{}
	for _, name := range []string{"a", "b"} {
		told, err := store.Assign(ctx, []sites.Assignment{{Site: name, Release: "r-1", Apps: []wire.App{{Name: "pos", Bundle: wire.DigestOf([]byte("1")), Size: 1}}}})
		if err != nil {
			t.Fatal(err)
		}
		has[name] = told[0].Generation
		if _, err := store.Report(ctx, name, &wire.Report{Generation: has[name], All: true}); err != nil {
			t.Fatal(err)
		}
	}
	ahead := func(store *sites.Store, want string) {
		t.Helper()
		got := ""
		err := store.EachSeat(ctx, nil, func(s *sites.Seat) {
			if s.Accepted > s.Generation {
				got += s.Site
			}
		})
		if err != nil || got != want {
			t.Errorf("ahead is %q, not %q: %v", got, want, err)
		}
	}
	ahead(store, "")
	var saved bytes.Buffer
	if err := errors.Join(store.Close(), backup.Save(ctx, dir, &saved, backup.Options{Program: "test", Now: time.Now()})); err != nil {
		t.Fatal(err)
	}
	if _, err := backup.Restore(ctx, &saved, to, nil); err != nil {
		t.Fatal(err)
	}
	store = openSites(t, to)
	ahead(store, "ab")
	if err := store.Connected(ctx, "a", "hub-1", wire.Hello{Node: "n1", Generation: has["a"], States: wire.StatesHash(nil)}); err != nil {
		t.Fatal(err)
	}
	ahead(store, "b")
	other := wire.StatesHash([]wire.AppStatus{{Name: "pos", State: wire.StateHealthy}}) // since the backup
	if err := store.Connected(ctx, "b", "hub-1", wire.Hello{Node: "n1", Generation: has["b"], States: other}); err != nil {
		t.Fatal(err)
	}
	ahead(store, "")
}

// Whatever a file holds, a restore leaves a folder of plain files or nothing, and nothing beside it.
func FuzzRestore(f *testing.F) {
	dir := f.TempDir()
	write(f, filepath.Join(dir, "server/token"), "a token")
	var saved bytes.Buffer
	if err := backup.Save(f.Context(), dir, &saved, backup.Options{Program: "test", Now: time.Now()}); err != nil {
		f.Fatal(err)
	}
	plain, err := zstd.DecodeTo(nil, saved.Bytes())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(saved.Bytes(), false)
	f.Add(plain, true)
	f.Add(plain[:len(plain)/2], true)
	f.Fuzz(func(t *testing.T, data []byte, pack bool) {
		if pack { // or few changes would get as far as the entries
			data = zstd.EncodeTo(nil, data)
		}
		root := t.TempDir()
		_, err := backup.Restore(t.Context(), bytes.NewReader(data), filepath.Join(root, "lib", "hub"), nil)
		for name, file := range filesIn(t, root) {
			if err != nil || !strings.HasPrefix(name, "/lib/hub/") || !strings.HasPrefix(file, "-rw-") {
				t.Errorf("%s is there, %.10s, after %v", name, file, err)
			}
		}
	})
}

func openSites(t *testing.T, dir string) *sites.Store {
	t.Helper()
	store, err := sites.Open(t.Context(), sites.Config{Path: filepath.Join(dir, "sites.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return store
}

// rubbish is a datastore whose copy is of no use.
type rubbish struct {
	etcdserverpb.UnimplementedMaintenanceServer
}

func (rubbish) Snapshot(_ *etcdserverpb.SnapshotRequest, to etcdserverpb.Maintenance_SnapshotServer) error {
	data := bytes.Repeat([]byte("rubbish."), 512)
	sum := sha256.Sum256(data)
	return errors.Join(to.Send(&etcdserverpb.SnapshotResponse{Blob: data}), to.Send(&etcdserverpb.SnapshotResponse{Blob: sum[:]}))
}

// What cannot be restored is no backup, and whoever keeps the latest few has to know.
func TestObjectsThatCannotBeRestored(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "server", "token"), "a token")
	write(t, filepath.Join(dir, "sites.db"), "")
	running, err := os.Create(filepath.Join(dir, ".lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	if err := syscall.Flock(int(running.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", filepath.Join(dir, "datastore.sock"))
	if err != nil {
		t.Fatal(err)
	}
	objects := grpc.NewServer()
	etcdserverpb.RegisterMaintenanceServer(objects, &rubbish{})
	served := make(chan error, 1)
	go func() { served <- objects.Serve(l) }()
	defer func() {
		objects.Stop()
		<-served
	}()
	if err := backup.Save(t.Context(), dir, io.Discard, backup.Options{Program: "test", Now: time.Now()}); !errors.Is(err, datastore.ErrDamaged) {
		t.Errorf("saved with %v", err)
	}
}

func write(t testing.TB, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// filesIn returns mode and content of all files of a folder, by name.
func filesIn(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		data, err := os.ReadFile(path)
		files[strings.TrimPrefix(path, dir)] = info.Mode().String() + " " + string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
