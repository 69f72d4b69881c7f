package transfer

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.Save(t, "site/objects.json", recorder.Value(archiveFormat.Marshal(recorder.Fill(Archive{})))(t))
}
