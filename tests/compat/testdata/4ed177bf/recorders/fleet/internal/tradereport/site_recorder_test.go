package tradereport

import (
	"log/slog"
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	w := &Witness{Dir: t.TempDir(), Log: slog.Default(), gap: recorder.Fill(Gap{})}
	w.save()
	recorder.SaveFile(t, "site/leaderless", w.Dir)
}
