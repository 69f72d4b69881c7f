package unlock

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	dir := t.TempDir()
	v := Vault{DataDir: filepath.Join(dir, "node")}
	recorder.Must(t, os.Mkdir(v.dir(), 0o700))
	recorder.Must(t, v.write(recorder.Fill(record{})))
	recorder.SaveFile(t, "site/vault", dir)
	recorder.SaveJSON(t, "site/vault/hub.json", recorder.Fill(hubRecord{})) // what a TPM encrypts for the field hub
}
