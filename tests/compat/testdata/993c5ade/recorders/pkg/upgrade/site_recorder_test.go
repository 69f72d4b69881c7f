package upgrade

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	s := Slot{Dir: t.TempDir()}
	recorder.Must(t, s.write(recorder.Fill(Record{State: Trying})))
	recorder.SaveFile(t, "site/upgrade", s.Dir)
}
