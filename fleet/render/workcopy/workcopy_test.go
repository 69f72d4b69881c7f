package workcopy_test

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/workcopy"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestPackResolvesPermittedLinksOnly(t *testing.T) {
	root := t.TempDir()
	dir := filepath.Join(root, "fleet")
	for _, name := range []string{"../outside", "fleet.yaml", "a/.helmignore", "a/.git/config", ".git/config", ".venv/large", "shared/m.yaml"} {
		checktest.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		checktest.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("fleet: 1\n"), 0o600))
	}
	for link, target := range map[string]string{"a/linked": "../shared", "a/.env": "../../outside", "a/.up": root} {
		checktest.NoError(t, os.Symlink(target, filepath.Join(dir, link)))
	}
	fleet, findings := repo.Load(os.DirFS(dir))
	if fleet == nil {
		t.Fatal(findings)
	}
	var names []string
	files := checktest.Must(workcopy.Open(checktest.Must(workcopy.Pack(fleet.Files))))
	checktest.NoError(t, fs.WalkDir(files, ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			names = append(names, name)
		}
		return err
	}))
	if got := strings.Join(names, " "); got != "a/.helmignore a/linked/m.yaml fleet.yaml shared/m.yaml" {
		t.Errorf("packed %s", got)
	}
}

func zipOf(size int, names ...string) []byte {
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	for _, name := range names {
		checktest.Must(checktest.Must(archive.Create(name)).Write(make([]byte, size)))
	}
	checktest.Must(0, archive.Close())
	return packed.Bytes()
}

func TestOpenRefuses(t *testing.T) {
	for name, packed := range map[string][]byte{
		"no archive": []byte("text"), "a way out": zipOf(1, "../a"), "an absolute path": zipOf(1, "/a"), "a name twice": zipOf(1, "a", "a"),
		"a long name": zipOf(1, strings.Repeat("a/", repo.MaxPath)+"a"), "a large hidden file": zipOf(repo.MaxFileBytes+1, ".a"),
	} {
		if _, err := workcopy.Open(packed); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

func FuzzOpen(f *testing.F) {
	f.Add(zipOf(3, "fleet.yaml", "a/app.yaml"))
	f.Add(zipOf(3, "a", "a/app.yaml"))
	f.Fuzz(func(t *testing.T, packed []byte) {
		files, err := workcopy.Open(packed)
		if err != nil {
			return
		}
		if fleet, findings := repo.Load(files); fleet == nil && len(findings) == 0 {
			t.Error("neither a fleet nor a finding")
		}
	})
}

func TestEntriesAreCountedBeforeTheDirectoryIsRead(t *testing.T) {
	// This is no archive, so an error about the number shows that archive/zip has not seen it.
	_, err := workcopy.Open(bytes.Repeat([]byte("PK\x01\x02"), 2*repo.MaxFiles+1))
	if err == nil || !strings.Contains(err.Error(), "more than 100000 files") {
		t.Error(err)
	}
}
