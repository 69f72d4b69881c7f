package cli

import (
	"context"
	"slices"
	"strings"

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
		var expiring *wire.Expiring
		if len(v.Expiring) > 0 {
			expiring = &wire.Expiring{}
			for _, c := range v.Expiring[:min(len(v.Expiring), wire.MaxExpiring)] {
				expiring.Certificates = append(expiring.Certificates, wire.ExpiringCertificate(c))
			}
		}
		onItsWay := func(r status.TradeReason) bool { return mayEndByItself(r) && !r.Started }
		return wire.Trade{
			Ready: !slices.ContainsFunc(v.Reasons, mayEndByItself), Started: !slices.ContainsFunc(v.Reasons, onItsWay),
			Expiring: expiring, Silent: silentServers(v),
			State: wire.TradeState(v.State), Cause: string(v.Cause().Cause), Text: wire.OneLine(v.Text()), Remedy: wire.OneLine(v.Cause().Remedy), Checks: v.Checks,
		}
	}
}

// mayEndByItself reports whether a problem is one that a site goes through while it recovers from a boot or a failure.
func mayEndByItself(r status.TradeReason) bool {
	return slices.Contains([]status.TradeCause{
		status.NoQuorum, status.NotAssessed, status.AppStopped, status.VolumeUnavailable, status.PodNetworkFailing,
		status.WebhookBlocking, status.VirtualIPConflict, status.NetworkUnavailable, status.LowBattery,
	}, r.Cause)
}

func silentServers(v status.Trade) string {
	for _, r := range v.Reasons {
		if r.Cause == status.ServersMissing {
			return strings.Join(r.Names, " ")
		}
	}
	return ""
}
