package dataimage_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"oras.land/oras-go/v2/content/memory"

	"github.com/atollhq/atoll/fleet/cli/dataimage"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

// The digest is a promise: if it changed, packing the same data with a newer client would start a rollout.
func TestDigestDependsOnlyOnNamesAndContents(t *testing.T) {
	const want = "sha256:be1c64962fd75a39a8eff6369205d49b000593323c0694bd0d7fa4a316366764"
	data, long := []byte("milk,1.09\n"), "süd/"+strings.Repeat("x", 120)
	for _, files := range []fstest.MapFS{
		{"prices.csv": {Data: data}, long: {Data: data}},
		{"prices.csv": {Data: data, Mode: 0o700, ModTime: time.Now()}, long: {Data: data}, ".git/HEAD": {}, "süd/.DS_Store": {}},
		{"prices.csv": {Data: data}, long: {Data: data}, ".env.local": {}, "Desktop.ini": {}, "thumbs.db": {}, "._prices.csv": {}, "~$prices.xlsx": {}},
		{"prices.csv": {Data: []byte(long), Mode: fs.ModeSymlink}, long: {Data: data}},
	} {
		got, err := checktest.Must(dataimage.List(files)).Push(t.Context(), memory.New(), "1")
		if err != nil || got != want {
			t.Errorf("%s, %v", got, err)
		}
	}
}

func TestBadDirectories(t *testing.T) {
	outer := t.TempDir()
	checktest.NoError(t, os.CopyFS(outer, fstest.MapFS{"other": {}, "data/link": {Data: []byte("../other"), Mode: fs.ModeSymlink}}))
	root := checktest.Must(os.OpenRoot(filepath.Join(outer, "data")))
	defer func() { checktest.NoError(t, root.Close()) }()
	for want, files := range map[string]fs.FS{
		"has no files":               fstest.MapFS{"empty": {Mode: fs.ModeDir}, ".git/HEAD": {}},
		"is not UTF-8":               fstest.MapFS{"l\xe6tin": {}},
		"marks a deleted file":       fstest.MapFS{"a/.wh.b": {}},
		"pipe is not a regular file": fstest.MapFS{"pipe": {Mode: fs.ModeNamedPipe}},
		"link is a symbolic link":    root.FS(),
	} {
		_, err := dataimage.List(files)
		if err == nil || !strings.Contains(err.Error(), want) || remedy.Of(err) == "" {
			t.Errorf("%v, want %q and a remedy", err, want)
		}
	}
}

// rewritten replaces a file each time that it has been opened.
type rewritten struct {
	fstest.MapFS
	next string
}

func (r rewritten) Open(name string) (fs.File, error) {
	file, err := r.MapFS.Open(name)
	r.MapFS[name] = &fstest.MapFile{Data: []byte(r.next)}
	return file, err
}

func TestDataThatChangesGetsNoTag(t *testing.T) {
	for _, next := range []string{"1", "1.19", "11.09"} {
		files, store := rewritten{fstest.MapFS{"prices.csv": {Data: []byte("1.09")}}, next}, memory.New()
		_, err := checktest.Must(dataimage.List(files)).Push(t.Context(), store, "1")
		_, untagged := store.Resolve(t.Context(), "1")
		if err == nil || !strings.Contains(err.Error(), "changed while it was packed") || untagged == nil {
			t.Errorf("%s: %v; the tag: %v", next, err, untagged)
		}
	}
}
