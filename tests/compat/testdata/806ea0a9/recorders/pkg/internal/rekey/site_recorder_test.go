package rekey

import (
	"encoding/pem"
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

// Disk.Stage writes this, with the keys of a real site.
func TestRecorder(t *testing.T) {
	staged := journal{ServerCA: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("new CA")}), Files: map[string][]byte{serverTokenFile: []byte("new token")}}
	recorder.Save(t, "site/rekey/"+stagedFile, recorder.Value(format.Marshal(recorder.Fill(staged)))(t))
}
