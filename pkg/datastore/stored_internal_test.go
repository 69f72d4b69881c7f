package datastore

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredMembership(t *testing.T) {
	f := releasedtest.Open(t, "993c5ade/site/datastore")
	c, err := readCard(f.Dir())
	f.Must(err)
	releasedtest.Whole(t, f.Read("member.json"), c)
}
