// Package releasedtest gives tests the data that a release stored.
//
// tests/compat/README.md says how the fixtures are recorded. The tests that open them live beside the code of each
// format.
package releasedtest

import (
	"encoding/json"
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

// Read returns a fixture that is one file. Its name is the path below tests/compat/testdata, as in
// "806ea0a9/devices.json".
func Read(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(find(t, name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// Object returns a fixture that is JSON, such as the Kubernetes object in which a release stored a record.
func Object[T any](t testing.TB, name string) (object T) {
	t.Helper()
	if err := json.Unmarshal(Read(t, name), &object); err != nil {
		t.Fatalf("decode the fixture %s: %v", name, err)
	}
	return object
}

// Keys returns the keys of a datastore, as recorder.SaveKeys has kept them.
func Keys(t testing.TB, name string) map[string][]byte {
	t.Helper()
	values := map[string][]byte{}
	for key, raw := range Object[map[string]json.RawMessage](t, name) {
		value := []byte(raw)
		if raw[0] == '"' {
			value = nil
			if err := json.Unmarshal(raw, &value); err != nil {
				t.Fatalf("decode the key %s of the fixture %s: %v", key, name, err)
			}
		}
		values[key] = value
	}
	return values
}

// Open returns a copy of a fixture, which the test may change: the content of an archive or a directory, or a
// directory with the one file.
func Open(t testing.TB, name string) Fixture {
	t.Helper()
	f, path := Fixture{t, t.TempDir()}, find(t, name)
	info, err := os.Stat(path)
	f.Must(err)
	switch {
	case info.IsDir():
		f.Must(os.CopyFS(f.dir, os.DirFS(path)))
	case strings.Contains(name, ".tar."):
		f.untar(path)
	default:
		f.Must(os.WriteFile(filepath.Join(f.dir, info.Name()), Read(t, name), 0o600))
	}
	return f
}

// find searches upwards, because a test runs in its package's directory.
func find(t testing.TB, name string) string {
	t.Helper()
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		path := filepath.Join(dir, "tests", "compat", "testdata", name)
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	t.Fatalf("the fixture %s is not in any directory above this test: %v", name, err)
	return ""
}

// Dir returns the directory of the copy.
func (f Fixture) Dir() string { return f.dir }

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
