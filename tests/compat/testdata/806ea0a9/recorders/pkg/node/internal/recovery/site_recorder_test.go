package recovery

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/pkg/node/internal/layout"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	dir := t.TempDir()
	p := layout.New(dir)
	recorder.Must(t, os.Mkdir(filepath.Dir(p.Recovered), 0o700))
	recorder.Must(t, survivor.Write(p.QuorumContact, recorder.Fill(survivor.Contact{})))
	recorder.Must(t, survivor.Write(p.Recovered, recorder.Fill(survivor.Recovery{Use: survivor.UseBackup})))
	recorder.Must(t, survivor.Write(filepath.Join(dir, filepath.Base(p.RecoveryRequest)), recorder.Fill(request{})))
	recorder.SaveFile(t, "site/recovery", dir)
}
