package passthrough

import (
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	file := filepath.Join(t.TempDir(), "devices.json")
	recorder.Must(t, recorder.Fill(state{}).save(file))
	recorder.SaveFile(t, "site/devices.json", file)
}
