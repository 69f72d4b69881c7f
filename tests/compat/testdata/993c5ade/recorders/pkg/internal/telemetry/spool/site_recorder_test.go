package spool

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	s := recorder.Value(Open(t.TempDir()))(t)
	recorder.Must(t, s.commit(recorder.Fill(state{})))
	recorder.SaveFile(t, "site/spool", s.dir)
}
