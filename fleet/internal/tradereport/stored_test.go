package tradereport_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/internal/tradereport"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredGap(t *testing.T) {
	f := releasedtest.Open(t, "4ed177bf/site/leaderless")
	gap, err := tradereport.ReadGap(f.Dir())
	f.Must(err)
	releasedtest.Whole(t, f.Read("leaderless.json"), gap)
}
