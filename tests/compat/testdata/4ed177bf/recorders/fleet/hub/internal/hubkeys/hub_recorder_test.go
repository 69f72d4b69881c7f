package hubkeys

import (
	"testing"

	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

// The hub has finished one rekey, and has switched in the next.
func TestRecorderRekey(t *testing.T) {
	present, err := newKeySet("first", recorder.Time)
	recorder.Must(t, err)
	var p *Plan
	for _, phase := range []hubapi.RekeyPhase{hubapi.RekeyStarted, hubapi.RekeySwitched, hubapi.RekeyFinished, hubapi.RekeyStarted, hubapi.RekeySwitched} {
		p, err = p.advance(phase, present, recorder.Time)
		recorder.Must(t, err)
		if phase == hubapi.RekeyFinished {
			present = p.New
		}
	}
	dir := t.TempDir()
	recorder.Must(t, p.save(dir))
	recorder.SaveFile(t, "hub/rekey", dir)
}
