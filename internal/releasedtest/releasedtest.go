// Package releasedtest gives tests the data that a hub and a shop of the second or a later release stored.
//
// tests/compat/README.md lists the files. The tests that open them live beside the code of each format, which is
// mostly internal.
package releasedtest

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/needtest"
)

// Site is the shop's name.
const Site = "store-1"

// Fixture is a test's own copy of the data. Its methods end the test on an error.
type Fixture struct {
	t   testing.TB
	dir string
}

// Shop unpacks the data of the second release, commit 882947c5.
func Shop(t testing.TB) Fixture {
	t.Helper()
	f := Fixture{t, t.TempDir()}
	f.untar(File(t, "shop.tar.zst"))
	return f
}

// ThirdShop unpacks the data of the third release, commit 806ea0a9.
func ThirdShop(t testing.TB) Fixture {
	t.Helper()
	f := Fixture{t, t.TempDir()}
	f.untar(fileOf(t, "806ea0a9", "shop.tar.zst"))
	return f
}

// FourthShop unpacks the data of a site of the fourth release, commit 4ed177bf.
func FourthShop(t testing.TB) Fixture {
	t.Helper()
	f := Fixture{t, t.TempDir()}
	f.untar(fileOf(t, "4ed177bf", "shop.tar.zst"))
	return f
}

// FourthHub unpacks the data of a hub of the fourth release, which has rollouts in many states.
func FourthHub(t testing.TB) Fixture {
	t.Helper()
	f := Fixture{t, t.TempDir()}
	f.untar(fileOf(t, "4ed177bf", "rollouts.tar.zst"))
	return f
}

// File returns the path of a recorded file of the second release. Tests must not change it.
func File(t testing.TB, name string) string {
	t.Helper()
	return fileOf(t, "882947c5", name)
}

func fileOf(t testing.TB, release, name string) string {
	t.Helper()
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		path := filepath.Join(dir, "tests", "compat", "testdata", release, name)
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	t.Fatalf("the fixture %s is not in any directory above this test: %v", name, err)
	return ""
}

func (f Fixture) untar(archive string, members ...string) {
	f.t.Helper()
	needtest.Tools(f.t, "zstd")
	args := append([]string{"xf", archive, "-C", f.dir}, members...)
	if out, err := exec.CommandContext(f.t.Context(), "tar", args...).CombinedOutput(); err != nil {
		f.t.Fatalf("unpack %s: %v\n%s", archive, err, out)
	}
}

// Must ends the test on an error.
func (f Fixture) Must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// Path returns the one file or directory that matches a pattern.
func (f Fixture) Path(pattern string) string {
	f.t.Helper()
	names, err := filepath.Glob(filepath.Join(f.dir, pattern))
	if err != nil || len(names) != 1 {
		f.t.Fatalf("%s matches %q, %v", pattern, names, err)
	}
	return names[0]
}

// Read returns the content of the one file that matches a pattern.
func (f Fixture) Read(pattern string) []byte {
	f.t.Helper()
	data, err := os.ReadFile(f.Path(pattern))
	f.Must(err)
	return data
}

// Values returns the site's datastore keys that have a prefix, with their values.
func (f Fixture) Values(prefix string) map[string][]byte {
	f.t.Helper()
	files, err := os.ReadDir(f.Path("datastore"))
	f.Must(err)
	values := map[string][]byte{}
	for _, file := range files {
		key, err := url.PathUnescape(file.Name())
		f.Must(err)
		if strings.HasPrefix(key, prefix) {
			values[key] = f.Read("datastore/" + file.Name())
		}
	}
	return values
}

// SiteDatabase returns the path of the hub's sites.db.
func (f Fixture) SiteDatabase() string {
	f.t.Helper()
	return f.HubFile("sites.db")
}

// HubFile returns the path of a file from the hub's backup.
func (f Fixture) HubFile(name string) string {
	f.t.Helper()
	f.untar(f.Path("hub.backup"), name)
	return f.Path(name)
}
