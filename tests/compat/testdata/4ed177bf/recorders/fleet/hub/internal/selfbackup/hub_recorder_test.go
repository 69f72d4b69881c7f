package selfbackup

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

// The archive differs from what the hub meant to write.
func TestRecorderChecksums(t *testing.T) {
	ctx, dir, made := t.Context(), t.TempDir(), archive{time: recorder.Time}
	dest := store{Store: objects.Dir(dir), dir: dir, spool: t.TempDir()}
	recorder.Must(t, dest.write(ctx, made.key(), func(w io.Writer) error {
		_, err := io.WriteString(w, "damaged\n")
		return err
	}))
	s := &Service{cfg: Config{Now: func() time.Time { return recorder.Time }}}
	if s.readBack(ctx, dest, []archive{made}, checksum{Key: made.key(), SHA256: strings.Repeat("a", 64)}) == nil {
		t.Fatal("the damage is not found")
	}
	recorder.SaveFile(t, "hub/destination", dir)
}
