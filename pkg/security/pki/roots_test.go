package pki_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/pkg/security/pki"
)

func TestServersShareRoots(t *testing.T) {
	first, second, other := t.TempDir(), t.TempDir(), t.TempDir()
	clock := &pki.Clock{}
	if err := pki.MakeRoots(first, clock); err != nil {
		t.Fatal(err)
	}
	roots, err := pki.ExportRoots(first)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := roots.Install(second); err != nil {
			t.Fatal(err)
		}
	}
	var hashes []string
	for _, dir := range []string{first, second, other} {
		set, err := pki.Ensure(dir, pki.Subject{NodeName: "n"}, clock, quiet)
		if err != nil {
			t.Fatal(err)
		}
		hashes = append(hashes, set.CAHash)
	}
	if hashes[0] != hashes[1] || hashes[1] == hashes[2] {
		t.Errorf("authorities %v", hashes)
	}
	for _, name := range []string{"service", "encryption"} {
		a, b := fileLike(t, first, name), fileLike(t, second, name)
		if a != b {
			t.Errorf("%s differs", name)
		}
	}
	if err := roots.Install(second); err != nil {
		t.Errorf("the same again, with certificates: %v", err)
	}
	if err := roots.Install(other); err == nil {
		t.Error("the roots of another site were replaced")
	}
	for name := range roots {
		spoiled := pki.Roots{}
		for k, v := range roots {
			spoiled[k] = v
		}
		spoiled[name] = "x"
		if err := spoiled.Install(t.TempDir()); err == nil {
			t.Errorf("a damaged %s was installed", name)
		}
	}
	if err := pki.RemoveServer(other); err != nil {
		t.Fatal(err)
	}
	if err := roots.Install(other); err != nil {
		t.Errorf("after the removal: %v", err)
	}
}

func fileLike(t *testing.T, dir, part string) string {
	t.Helper()
	found := ""
	_ = filepath.WalkDir(filepath.Join(dir, "server"), func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() && len(filepath.Base(path)) > len(part) && filepath.Base(path)[:len(part)] == part {
			data, _ := os.ReadFile(path)
			found += string(data)
		}
		return nil
	})
	if found == "" {
		t.Fatalf("no file like %s in %s", part, dir)
	}
	return found
}
