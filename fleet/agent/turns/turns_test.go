package turns_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/agent/turns"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/operation"
)

type stuckSite struct{ operation.Site }

func (stuckSite) UnderWay(context.Context) operation.Facts {
	return operation.Facts{operation.HostUpdate: "stuck"}
}

func TestAFixReachesABrokenShop(t *testing.T) {
	for state, want := range map[wire.TradeState]time.Duration{wire.AtRisk: operation.Patience, wire.CannotTrade: 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			q := turns.Queue{Site: stuckSite{}, Trade: func(context.Context) wire.Trade { return wire.Trade{State: state} }}
			began := time.Now()
			for q.Wait(t.Context(), operation.Release, nil) != "" && time.Since(began) < time.Hour {
				time.Sleep(time.Second)
			}
			if got := time.Since(began); got != want {
				t.Errorf("%s: the release has waited %s, want %s", state, got, want)
			}
		})
	}
}
