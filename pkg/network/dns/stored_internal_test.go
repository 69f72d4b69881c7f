package dns

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredAdditions(t *testing.T) {
	f := releasedtest.Open(t, "993c5ade/site/dns")
	releasedtest.Whole(t, f.Read(lastGoodFile), lastGoodRecord{Sources: loadLastGood(f.Dir())})
}
