package selfbackup_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestAChangedByteInAnArchiveIsReportedUntilTheArchiveIsGone(t *testing.T) {
	w := newWorld(t)
	must(t, w.after(0))
	const first = "hub/20300101T000000Z.backup"
	path := filepath.Join(w.cfg.Address, first)
	data := checktest.Must(os.ReadFile(path))
	data[len(data)/2] ^= 1
	must(t, os.WriteFile(path, data, 0o600))

	w.wantFailure(w.after(time.Hour), first+" is damaged")
	w.want("hub/", "0000 0100")
	w.restart()
	w.wantFailure(w.after(time.Minute), first+" is damaged")
	must(t, os.Remove(path))
	must(t, w.after(time.Minute))
}
