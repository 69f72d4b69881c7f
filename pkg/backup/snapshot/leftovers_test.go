package snapshot_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/backup/snapshot"
)

func TestKeeperRemovesOnlyPartialFilesFromBeforeItsCreation(t *testing.T) {
	m := maker(site(t), []byte("rows"))
	old, current := filepath.Join(m.Folder.Dir, ".partial-old"), filepath.Join(m.Folder.Dir, ".partial-current")
	checktest.NoError(t, errors.Join(os.MkdirAll(m.Folder.Dir, 0o700), os.WriteFile(old, nil, 0o600)))
	synctest.Test(t, func(t *testing.T) {
		k := snapshot.NewKeeper(snapshot.KeeperConfig{Maker: m, Leading: func() bool { return false }}, slog.New(slog.DiscardHandler))
		checktest.NoError(t, os.WriteFile(current, nil, 0o600))
		go func() { _ = k.Run(t.Context(), func() {}) }()
		synctest.Wait()
	})
	if left, err := filepath.Glob(filepath.Join(m.Folder.Dir, ".partial-*")); err != nil || !slices.Equal(left, []string{current}) {
		t.Errorf("the directory has %v (%v), want only %s", left, err, current)
	}
}
