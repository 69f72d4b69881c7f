// Package recorder is what a recorder uses to fill a release's types and to keep what the release wrote.
//
// tests/compat/record copies this package into the release's source, so it imports the standard library alone.
package recorder

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Must ends the recorder on an error.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Save keeps data as the release's fixture with that name, once the recorder has passed. A fixture that exists stays.
func Save(t testing.TB, name string, data []byte) {
	t.Helper()
	dir := os.Getenv("ATOLL_FIXTURES")
	if dir == "" {
		t.Fatal("run recorders with tests/compat/record")
	}
	path := filepath.Join(dir, name)
	t.Cleanup(func() {
		if _, err := os.Stat(path); !t.Failed() && errors.Is(err, fs.ErrNotExist) {
			Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
			Must(t, os.WriteFile(path, data, 0o644))
		}
	})
}

// SaveFile is Save for a file that the release wrote, or for the files below a directory.
func SaveFile(t testing.TB, name, path string) {
	t.Helper()
	Must(t, filepath.WalkDir(path, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		below, err := filepath.Rel(path, file)
		if err != nil {
			return err
		}
		data, err := os.ReadFile(file)
		Save(t, filepath.Join(name, below), data)
		return err
	}))
}

// SaveArchive is SaveFile for a directory with large files or hard links. The name ends with .tar.zst.
func SaveArchive(t testing.TB, name, dir string) {
	t.Helper()
	data, err := exec.Command("tar", "--zstd", "-c", "-C", dir, ".").Output()
	Must(t, err)
	Save(t, name, data)
}

// SaveJSON is Save for the Kubernetes object in which the release has stored a record.
func SaveJSON(t testing.TB, name string, object any) {
	t.Helper()
	Save(t, name, append(Value(json.MarshalIndent(object, "", "\t"))(t), '\n'))
}

// Value returns a function that returns v, or ends the recorder on an error: Value(encode(x))(t).
func Value[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		Must(t, err)
		return v
	}
}
