package snapshot_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
)

// content is a datastore that consists of some bytes.
type content struct {
	data []byte
	then func() // after each save
}

func (c content) Save(_ context.Context, w io.Writer) (int64, error) {
	_, err := w.Write(c.data)
	if c.then != nil {
		c.then()
	}
	return 42, err
}

var at = time.Date(2026, 9, 1, 3, 0, 0, 0, time.UTC)

func maker(dir string, data []byte) snapshot.Maker {
	return snapshot.Maker{
		DataDir: dir, Site: "store-0421", Node: "box-1", Program: "v1", Datastore: content{data: data},
		Check:  func(context.Context, string) error { return nil },
		Folder: snapshot.Folder{Dir: filepath.Join(dir, "server", "snapshots")}, Now: func() time.Time { return at },
	}
}

// site is a data folder with everything that belongs to a site.
func site(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"server/token": "K10secret", "server/tls/server-ca.crt": "cert", "server/tls/server-ca.key": "key", "server/tls/apiserver.pem": "leaf",
		"server/tls/service-account.key": "sa", "server/cred/encryption-config.json": "{}", "server/cred/admin.kubeconfig": "no",
		"server/manifests/shop/pos.yaml": "kind: Deployment", "server/manifests/notes.txt": "no", "server/manifests/a b.yaml": "no",
		"server/db/state.db": "no",
	} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func save(t testing.TB, m snapshot.Maker) (snapshot.Header, []byte) {
	t.Helper()
	h, err := m.Save(t.Context(), "manual")
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(filepath.Join(m.Folder.Dir, h.Name+snapshot.Extension))
	if err != nil {
		t.Fatal(err)
	}
	return h, data
}

func key(t testing.TB, dir string) snapshot.Key {
	t.Helper()
	k, err := snapshot.EnsureKey(dir)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// tree lists files with their content.
func tree(t *testing.T, dir string) string {
	t.Helper()
	var out []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		rel, _ := filepath.Rel(dir, path)
		if len(data) > 20 {
			data = data[:20]
		}
		out = append(out, rel+"="+string(data))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}

func TestSaveAndOpen(t *testing.T) {
	dir := site(t)
	big := bytes.Repeat([]byte("row of the datastore, "), 100_000)
	h, data := save(t, maker(dir, big))
	if h.Name != "manual-20260901T030000Z" || h.Revision != 42 || h.Site != "store-0421" || len(data) > len(big)/20 {
		t.Errorf("%+v, %d bytes", h, len(data))
	}
	if bytes.Contains(data, []byte("K10secret")) {
		t.Error("a secret can be read without the key")
	}
	to := filepath.Join(t.TempDir(), "out")
	got, signer, file, err := snapshot.Open(t.Context(), bytes.NewReader(data), []age.Identity{key(t, dir).Identity}, []snapshot.Signer{key(t, dir).Signer()}, to)
	if err != nil || got != h || signer != key(t, dir).Signer() {
		t.Fatalf("%+v %v %v", got, signer, err)
	}
	if back, err := os.ReadFile(file); err != nil || !bytes.Equal(back, big) {
		t.Errorf("datastore: %d bytes, %v", len(back), err)
	}
	want := "datastore.snapshot=row of the datastore\nserver/cred/encryption-config.json={}\nserver/cred/snapshot.key=# Opens and signs th\n" +
		"server/manifests/shop/pos.yaml=kind: Deployment\nserver/tls/server-ca.crt=cert\nserver/tls/server-ca.key=key\nserver/tls/service-account.key=sa\nserver/token=K10secret"
	if got := tree(t, to); got != want {
		t.Errorf("laid down:\n%s\nwant:\n%s", got, want)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "server", "snapshots", ".*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// A snapshot from which no datastore can be restored would push out one that can.
func TestWhatCannotBeRestoredIsNotSaved(t *testing.T) {
	m := maker(site(t), []byte("rows"))
	rotten := errors.New("a value is lost")
	m.Check = func(_ context.Context, saved string) error {
		if data, err := os.ReadFile(saved); err != nil || string(data) != "rows" {
			t.Errorf("asked about %q, %v", data, err)
		}
		return rotten
	}
	if _, err := m.Save(t.Context(), "manual"); !errors.Is(err, rotten) {
		t.Errorf("saved with %v", err)
	}
	if left, err := os.ReadDir(m.Folder.Dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestForTheOwnersKeyOnly(t *testing.T) {
	dir := site(t)
	owner, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	m := maker(dir, []byte("x"))
	if m.Recipients, err = snapshot.ParseRecipients([]string{owner.Recipient().String()}); err != nil {
		t.Fatal(err)
	}
	_, data := save(t, m)
	to := filepath.Join(t.TempDir(), "out")
	_, _, _, err = snapshot.Open(t.Context(), bytes.NewReader(data), []age.Identity{key(t, dir).Identity}, nil, to)
	if !errors.Is(err, snapshot.ErrKey) || remedy.Of(err) == "" {
		t.Errorf("with the site's key: %v", err)
	}
	if _, _, _, err = snapshot.Open(t.Context(), bytes.NewReader(data), []age.Identity{owner}, nil, to); err != nil {
		t.Error(err)
	}
	if _, err := snapshot.ParseRecipients([]string{owner.String()}); err == nil {
		t.Error("a secret key was taken for a public one")
	}
}

// TestEveryByteCounts changes each byte and cuts at each length.
func TestEveryByteCounts(t *testing.T) {
	dir := site(t)
	_, data := save(t, maker(dir, []byte("rows")))
	ids, parent := []age.Identity{key(t, dir).Identity}, t.TempDir()
	refused := func(what string, bad []byte, open bool) {
		t.Helper()
		if _, _, err := snapshot.Check(bytes.NewReader(bad)); err == nil {
			t.Fatalf("%s: checked as whole", what)
		}
		if !open {
			return
		}
		to := filepath.Join(parent, "out")
		if _, _, _, err := snapshot.Open(t.Context(), bytes.NewReader(bad), ids, nil, to); !errors.Is(err, snapshot.ErrDamaged) && !errors.Is(err, snapshot.ErrNewer) {
			t.Fatalf("%s: %v", what, err)
		}
		if _, err := os.Stat(to); err == nil {
			t.Fatalf("%s: something was laid down", what)
		}
	}
	for i := range data {
		bad := bytes.Clone(data)
		bad[i] ^= 1 << (i % 8)
		refused(fmt.Sprint("byte ", i), bad, i%50 == 0)
		refused(fmt.Sprint("cut at ", i), data[:i], i%50 == 0)
	}
	refused("longer", append(bytes.Clone(data), 0), true)
	refused("twice", append(bytes.Clone(data), data...), true)
	refused("empty", nil, true)
}

// TestSignedBySomebodyElse is about changes by somebody who signs the result, which needs no secret of the site.
func TestSignedBySomebodyElse(t *testing.T) {
	dir := site(t)
	_, data := save(t, maker(dir, []byte("rows")))
	_, thief, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	ids, ours := []age.Identity{key(t, dir).Identity}, []snapshot.Signer{key(t, dir).Signer()}
	open := func(data []byte, signers []snapshot.Signer) error {
		_, _, _, err := snapshot.Open(t.Context(), bytes.NewReader(data), ids, signers, filepath.Join(t.TempDir(), "out"))
		return err
	}
	same, err := snapshot.Resign(data, func(*snapshot.Header) {}, thief)
	if err != nil {
		t.Fatal(err)
	}
	if err := open(same, ours); !errors.Is(err, snapshot.ErrSigner) || !strings.Contains(remedy.Of(err), "--signer SHA256:") {
		t.Errorf("another signer: %v, %q", err, remedy.Of(err))
	}
	other, err := snapshot.Resign(data, func(h *snapshot.Header) { h.Name = "manual-20270101T000000Z" }, thief)
	if err != nil {
		t.Fatal(err)
	}
	if err := open(other, nil); !errors.Is(err, snapshot.ErrDamaged) {
		t.Errorf("another header: %v", err)
	}
}

func TestNewerForm(t *testing.T) {
	dir := site(t)
	_, data := save(t, maker(dir, []byte("rows")))
	binary.BigEndian.PutUint32(data[8:], 2)
	if _, _, err := snapshot.Check(bytes.NewReader(data)); !errors.Is(err, snapshot.ErrNewer) || remedy.Of(err) == "" {
		t.Errorf("%v", err)
	}
}

func TestFilesOfTheSameMoment(t *testing.T) {
	dir := site(t)
	changes := 0
	m := maker(dir, nil)
	m.Datastore = content{[]byte("rows"), func() {
		if changes++; changes == 1 { // a key is rotated while the datastore is copied
			if err := os.WriteFile(filepath.Join(dir, "server/cred/encryption-config.json"), []byte("new"), 0o600); err != nil {
				t.Error(err)
			}
		}
	}}
	_, data := save(t, m)
	to := filepath.Join(t.TempDir(), "out")
	if _, _, _, err := snapshot.Open(t.Context(), bytes.NewReader(data), []age.Identity{key(t, dir).Identity}, nil, to); err != nil {
		t.Fatal(err)
	}
	if got := tree(t, to); changes != 2 || !strings.Contains(got, "encryption-config.json=new") {
		t.Errorf("%d copies:\n%s", changes, got)
	}
	m.Datastore = content{[]byte("rows"), func() {
		changes++
		_ = os.WriteFile(filepath.Join(dir, "server/token"), fmt.Append(nil, changes), 0o600)
	}}
	if _, err := m.Save(t.Context(), "manual"); err == nil {
		t.Error("saved although the keys changed all the time")
	}
}

func TestNames(t *testing.T) {
	dir := site(t)
	for _, bad := range []string{"", "../x", "A", "a b", "-a", strings.Repeat("a", 63)} {
		if _, err := maker(dir, nil).Save(t.Context(), bad); err == nil {
			t.Errorf("series %q was taken", bad)
		}
	}
	f := snapshot.Folder{Dir: t.TempDir()}
	for _, bad := range []string{"../../etc/passwd", "manual", "manual-2026", "x/manual-20260901T030000Z"} {
		if _, err := f.Get(t.Context(), bad); !errors.Is(err, snapshot.ErrNone) {
			t.Errorf("get %q: %v", bad, err)
		}
		if err := f.Put(t.Context(), bad, strings.NewReader("x")); err == nil {
			t.Errorf("put %q", bad)
		}
		if err := f.Delete(t.Context(), bad); err == nil {
			t.Errorf("delete %q", bad)
		}
	}
}

func TestFolderTakesWholeSnapshotsOnly(t *testing.T) {
	dir := site(t)
	h, data := save(t, maker(dir, bytes.Repeat([]byte("abc"), 1_000_000)))
	f := snapshot.Folder{Dir: filepath.Join(t.TempDir(), "copies")}
	for what, bad := range map[string][]byte{"cut off": data[:len(data)-1], "longer": append(bytes.Clone(data), 1), "nothing": nil} {
		if err := f.Put(t.Context(), h.Name, bytes.NewReader(bad)); !errors.Is(err, snapshot.ErrDamaged) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := f.Put(t.Context(), "manual-20270101T000000Z", bytes.NewReader(data)); !errors.Is(err, snapshot.ErrDamaged) {
		t.Errorf("under another name: %v", err)
	}
	if err := f.Put(t.Context(), h.Name, bytes.NewReader(data)); err != nil {
		t.Fatal(err)
	}
	infos, err := f.List(t.Context())
	if err != nil || len(infos) != 1 || infos[0].Name != h.Name || infos[0].Bytes != int64(len(data)) || !infos[0].Created.Equal(at) {
		t.Fatalf("%+v %v", infos, err)
	}
	if got, signer, err := snapshot.CheckIn(t.Context(), f, h.Name); err != nil || got != h || signer != key(t, dir).Signer() {
		t.Errorf("%v %v %v", got, signer, err)
	}
	entries, err := os.ReadDir(f.Dir)
	if err != nil || len(entries) != 1 {
		t.Errorf("left behind: %v %v", entries, err)
	}
}

// crash is the environment variable that makes this program end at a label, as a power cut would.
const crash = "ATOLL_TEST_SNAPSHOT_CRASH"

func TestMain(m *testing.M) {
	if label, dir := os.Getenv(crash), os.Getenv(crash+"_DIR"); label != "" {
		end := func(at string) {
			if at == label {
				os.Exit(7)
			}
		}
		var err error
		if file := os.Getenv(crash + "_FILE"); file != "" {
			err = restorer(dir, file, end)
		} else {
			mk := maker(dir, bytes.Repeat([]byte("new"), 1000))
			mk.FailPoint = end
			_, err = mk.Save(context.Background(), "manual")
		}
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func restorer(dir, file string, end func(string)) error {
	ids, err := snapshot.LoadIdentities(os.Getenv(crash + "_KEY"))
	if err != nil {
		return err
	}
	_, err = snapshot.Restorer{DataDir: dir, Identities: ids, Replace: true, FailPoint: end, Check: sound}.Restore(context.Background(), file)
	return err
}

func sound(_ context.Context, saved string) error {
	data, err := os.ReadFile(saved)
	if err == nil && string(data) != "rows" {
		err = fmt.Errorf("%q", data)
	}
	return err
}

func crashed(t *testing.T, label string, env ...string) {
	t.Helper()
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(append(os.Environ(), crash+"="+label), env...)
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 7 {
		t.Fatalf("%s: %v\n%s", label, err, out)
	}
}

func TestSaveCrashes(t *testing.T) {
	for label, there := range map[string]int{"save:content": 0, "save:written": 0, "save:renamed": 1} {
		dir := site(t)
		crashed(t, label, crash+"_DIR="+dir)
		f := maker(dir, nil).Folder
		if err := f.Clean(); err != nil {
			t.Fatal(err)
		}
		infos, err := f.List(t.Context())
		entries, _ := os.ReadDir(f.Dir)
		if err != nil || len(infos) != there || len(entries) != there {
			t.Errorf("%s: %v, files %v, %v", label, infos, entries, err)
		}
		for _, i := range infos {
			if _, _, err := snapshot.CheckIn(t.Context(), f, i.Name); err != nil {
				t.Errorf("%s: %v", label, err)
			}
		}
	}
}

func TestRestore(t *testing.T) {
	dir := site(t)
	m := maker(dir, []byte("rows"))
	h, _ := save(t, m)
	file := filepath.Join(m.Folder.Dir, h.Name+snapshot.Extension)
	r := snapshot.Restorer{DataDir: filepath.Join(t.TempDir(), "blank"), Identities: []age.Identity{key(t, dir).Identity}, Check: sound, Marks: []snapshot.File{{Path: "server/began-alone", Mode: 0o600}}, Now: func() time.Time { return at }}
	res, err := r.Restore(t.Context(), file)
	if err != nil || res.Header != h || res.Aside != "" || res.Signer != key(t, dir).Signer() {
		t.Fatalf("%+v %v", res, err)
	}
	restored := tree(t, r.DataDir)
	if !strings.Contains(restored, "server/restore/datastore.snapshot=rows") || !strings.Contains(restored, "server/token=K10secret") || strings.Contains(restored, "restoring") || !strings.Contains(restored, "server/began-alone=") {
		t.Errorf("laid down:\n%s", restored)
	}
	if key(t, r.DataDir).Signer() != key(t, dir).Signer() {
		t.Error("the restored site signs as somebody else")
	}
	if _, err := r.Restore(t.Context(), file); err == nil || remedy.Of(err) == "" || tree(t, r.DataDir) != restored {
		t.Errorf("over what is there: %v", err)
	}
	r.Replace = true
	if err := os.WriteFile(filepath.Join(r.DataDir, "server", "token"), []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	res, err = r.Restore(t.Context(), file)
	if err != nil || filepath.Base(res.Aside) != "server.before-restore-20260901T030000Z" {
		t.Fatalf("%+v %v", res, err)
	}
	if got := tree(t, filepath.Join(r.DataDir, "server")); "server/"+strings.ReplaceAll(got, "\n", "\nserver/") != restored {
		t.Errorf("replaced:\n%s", got)
	}
	if got, _ := os.ReadFile(filepath.Join(res.Aside, "token")); string(got) != "old" {
		t.Errorf("what was there: %q", got)
	}
	r.Check = func(context.Context, string) error { return errors.New("no") }
	before := tree(t, r.DataDir)
	if _, err := r.Restore(t.Context(), file); err == nil || tree(t, r.DataDir) != before {
		t.Errorf("a failure changed something: %v", err)
	}
}

// TestRestoreCrashes ends a restore over another site at each step: the folder is the old one or the new one, and the next attempt works.
func TestRestoreCrashes(t *testing.T) {
	dir := site(t)
	m := maker(dir, []byte("rows"))
	h, _ := save(t, m)
	file := filepath.Join(m.Folder.Dir, h.Name+snapshot.Extension)
	keyFile := filepath.Join(dir, snapshot.KeyFile)
	for label, want := range map[string]string{"restore:opened": "old", "restore:laid": "old", "restore:swapped": "K10secret"} {
		to := t.TempDir()
		if err := errors.Join(os.Mkdir(filepath.Join(to, "server"), 0o700), os.WriteFile(filepath.Join(to, "server", "token"), []byte("old"), 0o600)); err != nil {
			t.Fatal(err)
		}
		crashed(t, label, crash+"_DIR="+to, crash+"_FILE="+file, crash+"_KEY="+keyFile)
		if got, err := os.ReadFile(filepath.Join(to, "server", "token")); err != nil || string(got) != want {
			t.Errorf("%s: %q %v", label, got, err)
		}
		ids, err := snapshot.LoadIdentities(keyFile)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := (snapshot.Restorer{DataDir: to, Identities: ids, Replace: true, Check: sound}).Restore(t.Context(), file); err != nil {
			t.Errorf("%s: again: %v", label, err)
		}
		if _, err := os.Stat(filepath.Join(to, ".restoring")); err == nil {
			t.Errorf("%s: leftovers", label)
		}
		if all := tree(t, to); !strings.Contains(all, "/token=old") {
			t.Errorf("%s: the server that was there is lost:\n%s", label, all)
		}
	}
}

func FuzzCheck(f *testing.F) {
	_, data := save(f, maker(site(f), []byte("rows")))
	f.Add(data)
	f.Add(data[:100])
	f.Fuzz(func(t *testing.T, in []byte) {
		if _, _, err := snapshot.Check(bytes.NewReader(in)); err != nil {
			return
		}
		in[len(in)/2] ^= 1 // it is whole, so no other like it is
		if _, _, err := snapshot.Check(bytes.NewReader(in)); err == nil {
			t.Error("whole although changed")
		}
	})
}

func FuzzArchive(f *testing.F) {
	var h snapshot.Header
	f.Add([]byte("manifest.json"), "../x", int64(13))
	f.Add([]byte("secret"), "server/token", int64(6))
	f.Fuzz(func(t *testing.T, in []byte, path string, size int64) {
		dir := t.TempDir()
		inside := filepath.Join(dir, "in")
		if err := os.Mkdir(inside, 0o700); err != nil {
			t.Fatal(err)
		}
		_ = snapshot.ReadArchive(in, h, inside)
		archive, header := strange(t, path, size, in)
		_ = snapshot.ReadArchive(archive, header, inside)
		if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
			t.Errorf("outside of its folder: %v %v", entries, err)
		}
	})
}
