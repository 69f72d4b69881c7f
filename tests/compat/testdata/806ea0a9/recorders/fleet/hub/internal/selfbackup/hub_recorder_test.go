package selfbackup

import (
	"testing"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderGone(t *testing.T) {
	dir := t.TempDir()
	dest := store{Store: objects.Dir(dir), dir: dir, spool: t.TempDir()}
	recorder.Must(t, dest.save(t.Context(), goneDir+"store-1", recorder.Fill(goneRecord{})))
	recorder.SaveFile(t, "hub/destination", dir)
}
