package source_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/source"
	"github.com/atollhq/atoll/fleet/render/archive"
)

type sharedNames map[string]bool

func (s sharedNames) Names(context.Context) ([]string, error) {
	return slices.Collect(maps.Keys(s)), nil
}

func (s sharedNames) Delete(_ context.Context, name string) error {
	delete(s, name)
	return nil
}

func TestRemoveIdleContent(t *testing.T) {
	unused, reused, elsewhere := strings.Repeat("a", 64), strings.Repeat("b", 64), "blob-"+strings.Repeat("c", 64)
	shared := sharedNames{unused: true, reused: true, elsewhere: true}
	f, since := source.Fetched{Dir: t.TempDir(), Shared: shared}, time.Now().Add(-time.Hour)
	for _, name := range []string{unused, reused, ".fetch-123", "of-a-newer-hub"} {
		dir := filepath.Join(f.Dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Join(dir, "files"), 0o700), os.Chtimes(dir, since, since.Add(-time.Hour))); err != nil {
			t.Fatal(err)
		}
	}
	idle, err := f.Idle(t.Context(), since)
	if err != nil || !idle[reused] {
		t.Fatal(idle, err)
	}
	// A push uses an archive while the collector reads the releases.
	if _, err := archive.New(f.Dir, nil, archive.Limits{}).Fetch(t.Context(), "https://127.0.0.1:0/a.tgz", "sha256:"+reused); err != nil {
		t.Fatal(err)
	}
	for name := range idle {
		if removed, err := f.Remove(t.Context(), name, since); err != nil || removed == (name == reused) {
			t.Errorf("%s: removed %t, %v", name, removed, err)
		}
	}
	if left, err := os.ReadDir(f.Dir); err != nil || len(left) != 2 || left[0].Name() != reused || !maps.Equal(shared, sharedNames{reused: true}) {
		t.Errorf("left are %v, and shared %v: %v", left, shared, err)
	}
}
