package snapshot_test

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
	snapshotcli "github.com/atollhq/atoll/pkg/cli/snapshot"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/status"
)

// call runs one command line and returns what atoll's exit code would be, standard output and standard error.
func call(t *testing.T, socket string, args ...string) (code int, out, errs string) {
	t.Helper()
	var o, e strings.Builder
	app := cli.NewApp()
	app.ExitErrHandler = func(*cli.Context, error) {}
	app.Commands = []*cli.Command{snapshotcli.Command(snapshotcli.Streams{Out: &o, Err: &e}, snapshotcli.Sockets{Datastore: socket, Status: socket + "-status"})}
	err := app.RunContext(t.Context(), append([]string{"atoll"}, args...))
	var usage argument.UsageError
	switch {
	case err == nil:
	case errors.Is(err, snapshotcli.ErrProblems):
		code = 3
	case errors.As(err, &usage):
		code = 2
		remedy.Fprint(&e, err)
	default:
		code = 1
		remedy.Fprint(&e, err)
	}
	return code, o.String(), e.String()
}

// store runs the datastore of a server until stop is called.
func store(t *testing.T, dataDir, socket string) (client *clientv3.Client, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ready, done := make(chan struct{}), make(chan error, 1)
	st := datastore.New(datastore.Config{Dir: filepath.Join(dataDir, "server", "db"), Socket: socket}, slog.New(slog.DiscardHandler))
	go func() { done <- st.Run(ctx, func() { close(ready) }) }()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		_ = client.Close()
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	select {
	case <-ready:
	case err := <-done:
		t.Fatalf("the datastore ended: %v", err)
	case <-time.After(time.Minute):
		t.Fatal("the datastore is not ready")
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + socket}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return client, stop
}

func subject() pki.Subject {
	return pki.Subject{NodeName: "box-1", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, ServiceIPs: []netip.Addr{netip.MustParseAddr("10.43.0.1")}}
}

// ensure makes the certificates of a server as its start does, and returns the hash of its authority.
func ensure(t *testing.T, dataDir string) string {
	t.Helper()
	set, err := pki.Ensure(dataDir, subject(), &pki.Clock{}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return set.CAHash
}

// TestSnapshotOfASite saves a site and restores it on a blank box: same objects, same authorities, same tokens.
func TestSnapshotOfASite(t *testing.T) {
	old, blank := t.TempDir(), filepath.Join(t.TempDir(), "data")
	socket := filepath.Join(t.TempDir(), "s")
	hash := ensure(t, old)
	if _, _, err := pki.EnsureTokens(old, hash, "first-secret", ""); err != nil {
		t.Fatal(err)
	}
	if _, err := pki.RotateToken(old, pki.UserServer, "first-secret", ""); err != nil {
		t.Fatal(err)
	}
	token, err := sitetoken.Generate("shop", 3, time.Now().Add(-time.Hour)) // it has expired since
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(old, "server", "site-token"), []byte(token.Full()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	client, stop := store(t, old, socket)
	put, err := client.Put(t.Context(), "/registry/pods/shop/pos", "a pod")
	if err != nil {
		t.Fatal(err)
	}

	code, out, errs := call(t, socket, "snapshot", "save", "--data-dir", old, "--name", "before")
	file := strings.TrimSpace(out)
	if code != 0 || !strings.HasPrefix(filepath.Base(file), "before-") {
		t.Fatalf("save: %d %s%s", code, out, errs)
	}
	name := strings.TrimSuffix(filepath.Base(file), snapshot.Extension)
	code, out, _ = call(t, socket, "snapshot", "list", "-o", "json", "--data-dir", old)
	var infos []snapshot.Info
	if err := json.Unmarshal([]byte(out), &infos); code != 0 || err != nil || len(infos) != 1 || infos[0].Name != name {
		t.Errorf("list: %d %s %v", code, out, err)
	}
	if code, out, errs = call(t, socket, "snapshot", "check", "--data-dir", old, name); code != 0 || !strings.Contains(out, "is whole") {
		t.Errorf("check: %d %s%s", code, out, errs)
	}
	code, key, errs := call(t, socket, "snapshot", "key", "--data-dir", old)
	if code != 0 {
		t.Fatalf("key: %d %s", code, errs)
	}
	if r, err := snapshot.ReadRecord(t.Context(), client); err != nil || !r.KeyRead || len(r.Deleted) != 0 {
		t.Errorf("after the key was read: %+v, %v", r, err)
	}
	if code, out, errs = call(t, socket, "snapshot", "save", "--data-dir", old, "--name", "unwanted"); code != 0 {
		t.Fatalf("save: %d %s", code, errs)
	}
	unwanted := strings.TrimSuffix(filepath.Base(strings.TrimSpace(out)), snapshot.Extension)
	if code, out, errs = call(t, socket, "snapshot", "delete", "--data-dir", old, unwanted); code != 0 || strings.Contains(errs, "were not notified") {
		t.Errorf("delete: %d %s%s", code, out, errs)
	}
	if r, err := snapshot.ReadRecord(t.Context(), client); err != nil || !slices.Equal(r.Deleted, []string{unwanted}) {
		t.Errorf("after one was deleted: %+v, %v", r, err)
	}
	keyFile := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(keyFile, []byte(key), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, errs = call(t, socket, "snapshot", "restore", "--data-dir", old, "--replace", name); code != 1 || !strings.Contains(errs, "atoll runs") {
		t.Errorf("restore under a running server: %d %s%s", code, out, errs)
	}
	stop()
	if code, out, errs = call(t, socket, "snapshot", "restore", "--data-dir", blank, file); code != 1 || !strings.Contains(errs, "--key") {
		t.Errorf("restore without a key: %d %s%s", code, out, errs)
	}

	code, out, errs = call(t, socket, "snapshot", "restore", "--data-dir", blank, "--key", keyFile, file)
	if renewed, err := sitetoken.Parse(out); code != 0 || err != nil || renewed.Original() != token || renewed.Renewal() == "" {
		t.Fatalf("restore: %d %v %s%s", code, err, out, errs)
	}
	if got := ensure(t, blank); got != hash {
		t.Errorf("the restored site has another authority")
	}
	for _, path := range []string{"server/token", "server/former-tokens", "server/tls/service-account.key", "server/tls/client-ca.key", "server/cred/encryption-config.json"} {
		was, err := os.ReadFile(filepath.Join(old, path))
		is, err2 := os.ReadFile(filepath.Join(blank, path))
		if err != nil || err2 != nil || string(was) != string(is) {
			t.Errorf("%s differs: %v %v", path, err, err2)
		}
	}
	// What a server does at its start.
	pending := filepath.Join(blank, filepath.FromSlash(snapshot.Pending))
	if _, err := datastore.Restore(t.Context(), filepath.Join(blank, "server", "db"), pending, "box-9", "https://box-9:1"); err != nil {
		t.Fatal(err)
	}
	again, _ := store(t, blank, filepath.Join(t.TempDir(), "s"))
	got, err := again.Get(t.Context(), "/registry/pods/shop/pos")
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "a pod" || got.Kvs[0].ModRevision != put.Header.Revision {
		t.Errorf("restored: %v %v", got, err)
	}

	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)/2] ^= 1
	bad := filepath.Join(t.TempDir(), filepath.Base(file))
	if err := os.WriteFile(bad, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, errs = call(t, socket, "snapshot", "check", "--data-dir", old, bad); code != 3 || !strings.Contains(errs, "damaged") {
		t.Errorf("check of a changed file: %d %s%s", code, out, errs)
	}
	empty := filepath.Join(t.TempDir(), "data")
	code, out, errs = call(t, socket, "snapshot", "restore", "--data-dir", empty, "--key", keyFile, bad)
	if _, err := os.Stat(filepath.Join(empty, "server")); code != 1 || !strings.Contains(errs, "damaged") || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("restore of a changed file: %d %s%s %v", code, out, errs, err)
	}
}

// Only the service of a server may have been told where its data folder is: the server says it. A folder without the keys of a site is no site.
func TestSnapshotOfTheServerThatRuns(t *testing.T) {
	dir, socket := t.TempDir(), filepath.Join(t.TempDir(), "s")
	ensure(t, dir)
	page := status.New(socket+"-status", func(context.Context) status.Report { return status.Report{} }, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(node.Settings{DataDir: dir, SnapshotDir: filepath.Join(dir, "kept")})
	}), slog.New(slog.DiscardHandler))
	ready := make(chan struct{})
	go func() { _ = page.Run(t.Context(), func() { close(ready) }) }()
	<-ready
	// It waits for the other boxes of its site, so there is no datastore yet.
	if code, _, errs := call(t, socket, "snapshot", "restore", "--replace", filepath.Join(dir, "x.atollsnap")); code != 1 || !strings.Contains(errs, "atoll runs") {
		t.Errorf("restore under a server that waits: %d %s", code, errs)
	}
	store(t, dir, socket)
	code, out, errs := call(t, socket, "snapshot", "save")
	if code != 0 || filepath.Dir(strings.TrimSpace(out)) != filepath.Join(dir, "kept") {
		t.Errorf("save: %d %s%s", code, out, errs)
	}
	if code, out, errs := call(t, socket, "snapshot", "save", "--data-dir", t.TempDir()); code != 1 || !strings.Contains(errs, "no server/tls/server-ca.key") {
		t.Errorf("save of a folder that is no site: %d %s%s", code, out, errs)
	}
}

func TestSnapshotAskedWrongly(t *testing.T) {
	dir := t.TempDir()
	for _, row := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"save"}, 1, "no server runs here"},
		{[]string{"save", "--name", "../x"}, 2, "--name"},
		{[]string{"save", "--recipient", "AGE-SECRET-KEY-1"}, 2, "age1"},
		{[]string{"restore"}, 2, "name one snapshot"},
		{[]string{"restore", "manual-20260901T120000Z"}, 1, "no such snapshot"},
		{[]string{"check", filepath.Join(dir, "none")}, 1, "no such file"},
		{[]string{"prune", "--keep", "0"}, 2, "at least one"},
		{[]string{"delete", "../../etc/passwd"}, 1, "no such snapshot"},
		{[]string{"key"}, 1, "no key for snapshots"},
	} {
		code, out, errs := call(t, filepath.Join(dir, "none"), append([]string{"snapshot", row.args[0], "--data-dir", dir}, row.args[1:]...)...)
		if code != row.code || !strings.Contains(errs, row.says) || !strings.Contains(errs, "Try:") && row.says != "no such file" {
			t.Errorf("%v: exit code %d\n%s%s", row.args, code, out, errs)
		}
	}
}

// TestPrune removes the old ones of each series, and says which.
func TestPrune(t *testing.T) {
	dir := t.TempDir()
	folder := snapshot.Folder{Dir: filepath.Join(dir, "server", "snapshots")}
	names := []string{"before-20260901T000000Z", "scheduled-20260901T000000Z", "scheduled-20260902T000000Z", "scheduled-20260903T000000Z"}
	rest := func() (left []string) {
		infos, err := folder.List(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range infos {
			left = append(left, i.Name)
		}
		slices.Sort(left)
		return left
	}
	if err := os.MkdirAll(folder.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(folder.Dir, name+snapshot.Extension), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if code, _, errs := call(t, "", "snapshot", "prune", "--data-dir", dir, "--keep", "0"); code != 2 || !strings.Contains(errs, "at least one") || !slices.Equal(rest(), names) {
		t.Errorf("keep none: %d %s, left %v", code, errs, rest())
	}
	code, out, errs := call(t, "", "snapshot", "prune", "--data-dir", dir, "--keep", "2")
	if !strings.Contains(errs, "other servers of the site were not notified") {
		t.Errorf("with no server running it says %s", errs)
	}
	if want := slices.Delete(slices.Clone(names), 1, 2); code != 0 || strings.TrimSpace(out) != names[1] || !slices.Equal(rest(), want) {
		t.Errorf("keep two: %d %s%s, left %v", code, out, errs, rest())
	}
}
