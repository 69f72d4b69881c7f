package spool

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredState(t *testing.T) {
	f := releasedtest.Open(t, "993c5ade/site/spool")
	stored := f.Read(stateFile)
	s, err := Open(f.Dir())
	f.Must(err)
	releasedtest.Whole(t, stored, s.state)
}
