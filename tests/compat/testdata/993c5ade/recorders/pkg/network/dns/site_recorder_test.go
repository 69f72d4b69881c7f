package dns

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	dir := t.TempDir()
	recorder.Must(t, saveLastGood(dir, []source{recorder.Fill(source{})}))
	recorder.SaveFile(t, "site/dns", dir)
}
