package cli

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestRunsNoApps(t *testing.T) {
	const lacks, empty = "1 of 3 servers works: the site lacks 2", "; no app for trading is installed"
	for verdict, want := range map[*api.SiteTrade]bool{
		nil:                       false,
		{Cause: wire.CauseNoApps}: true,
		{Text: lacks + empty}:     true,
		{Text: lacks + "; server n1 is starting"}:           false,
		{Text: lacks + empty, Cause: wire.CauseNoQuorum}:    false,
		{Text: lacks + empty, LastState: wire.TradeUnknown}: false,
	} {
		if runsNoApps(verdict) != want {
			t.Errorf("%+v: want %v", verdict, want)
		}
	}
}
