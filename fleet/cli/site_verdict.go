package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// printVerdict prints whether a site can trade, and the remedy. t is nil for a site that sends no verdict.
func printVerdict(w io.Writer, site string, t *api.SiteTrade) {
	if t == nil {
		return
	}
	text := "Verdict: " + t.Line(time.Now()) + "\n"
	if t.Troubled() && t.Remedy != "" {
		text += "Try:     " + t.RemedyFor(site) + "\n"
	}
	_, _ = io.WriteString(w, text) // as for the lines around it
}

func printVerdictCounts(w io.Writer, n map[wire.TradeState]int) {
	if len(n) > 0 {
		_, _ = fmt.Fprintf(w, "%d can trade, %d at risk, %d cannot trade, %d unknown\n", n[wire.CanTrade], n[wire.AtRisk], n[wire.CannotTrade], n[wire.TradeUnknown])
	}
}
