package cli

import (
	"context"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/pkg/status"
)

// wireTrade turns a server's verdict into what the hub gets. It returns nil for nil.
func wireTrade(verdict func(context.Context) status.Trade) func(context.Context) wire.Trade {
	if verdict == nil {
		return nil
	}
	return func(ctx context.Context) wire.Trade {
		v := verdict(ctx)
		return wire.Trade{
			State: wire.TradeState(v.State), Cause: string(v.Cause().Cause), Text: wire.OneLine(v.Text()), Remedy: wire.OneLine(v.Cause().Remedy), Checks: v.Checks,
		}
	}
}
