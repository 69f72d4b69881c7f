package snapshot_test

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/backup/snapshot"
)

type listed struct {
	Path   string `json:"path"`
	Mode   int    `json:"mode"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

func sum(data []byte) string {
	s := sha256.Sum256(data)
	return hex.EncodeToString(s[:])
}

// pack makes an archive whose manifest lists what is given.
func pack(t testing.TB, files []listed, total int64, entries map[string][]byte, order ...string) ([]byte, snapshot.Header) {
	t.Helper()
	h := snapshot.Header{Bytes: total, Files: len(files)}
	text, err := json.Marshal(map[string]any{"header": h, "files": files})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	add := func(name string, data []byte) {
		if err := w.WriteHeader(&tar.Header{Name: name, Size: int64(len(data)), Mode: 0o600}); err != nil {
			return // a name that tar cannot write
		}
		_, _ = w.Write(data)
	}
	add("manifest.json", text)
	for _, name := range order {
		add(name, entries[name])
	}
	_ = w.Close()
	return out.Bytes(), h
}

// strange is an archive with one file of any path and size.
func strange(t testing.TB, path string, size int64, data []byte) ([]byte, snapshot.Header) {
	return pack(t, []listed{{path, 0o600, size, sum(data)}, {"datastore.snapshot", 0o600, 0, sum(nil)}}, size, map[string][]byte{path: data}, path, "datastore.snapshot")
}

func TestStrangeArchives(t *testing.T) {
	db := listed{"datastore.snapshot", 0o600, 4, sum([]byte("rows"))}
	token := listed{"server/token", 0o600, 2, sum([]byte("hi"))}
	data := map[string][]byte{"datastore.snapshot": []byte("rows"), "server/token": []byte("hi"), "../x": []byte("hi"), "/x": []byte("hi"), "server/token/x": []byte("hi")}
	at := func(l listed, path string) listed { l.Path = path; return l }
	for _, row := range []struct {
		name  string
		files []listed
		total int64
		order []string
		good  bool
	}{
		{"as it should be", []listed{token, db}, 6, []string{"server/token", "datastore.snapshot"}, true},
		{"no datastore", []listed{token}, 2, []string{"server/token"}, false},
		{"nothing", nil, 0, nil, false},
		{"leads out", []listed{at(token, "../x"), db}, 6, []string{"../x", "datastore.snapshot"}, false},
		{"absolute", []listed{at(token, "/x"), db}, 6, []string{"/x", "datastore.snapshot"}, false},
		{"a file is a folder", []listed{token, at(token, "server/token/x"), db}, 8, []string{"server/token", "server/token/x", "datastore.snapshot"}, false},
		{"twice", []listed{token, token, db}, 8, []string{"server/token", "server/token", "datastore.snapshot"}, false},
		{"another order", []listed{token, db}, 6, []string{"datastore.snapshot", "server/token"}, false},
		{"one is missing", []listed{token, db}, 6, []string{"datastore.snapshot"}, false},
		{"one more", []listed{db}, 4, []string{"datastore.snapshot", "server/token"}, false},
		{"wrong total", []listed{token, db}, 7, []string{"server/token", "datastore.snapshot"}, false},
		{"wrong sum", []listed{{"server/token", 0o600, 2, sum(nil)}, db}, 6, []string{"server/token", "datastore.snapshot"}, false},
		{"wrong size", []listed{{"server/token", 0o600, 1, token.SHA256}, db}, 5, []string{"server/token", "datastore.snapshot"}, false},
		{"runs as root", []listed{{"server/token", 0o4755, 2, token.SHA256}, db}, 6, []string{"server/token", "datastore.snapshot"}, false},
		{"huge", []listed{{"server/token", 0o600, 1 << 40, token.SHA256}, db}, 1<<40 + 4, []string{"server/token", "datastore.snapshot"}, false},
		{"long path", []listed{at(token, strings.Repeat("a", 201)), db}, 6, []string{"server/token", "datastore.snapshot"}, false},
	} {
		archive, h := pack(t, row.files, row.total, data, row.order...)
		dir := filepath.Join(t.TempDir(), "in")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		err := snapshot.ReadArchive(archive, h, dir)
		if row.good != (err == nil) || (!row.good && !errors.Is(err, snapshot.ErrDamaged)) {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}
