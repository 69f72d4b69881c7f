package wire_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// The cause becomes a label in Alertmanager, and the node a word of a command that people paste.
func FuzzServerVerdict(f *testing.F) {
	f.Add(`{"node":"n2","trade":{"state":"CannotTrade","cause":"NoQuorum","text":"a\nb","checks":1}}`)
	f.Add(`{"node":"n2; reboot","trade":{"state":"AtRisk"}}`)
	f.Add(`{"node":"n2","trade":{"state":"OfANewerSite","cause":"a b"}}`)
	f.Fuzz(func(t *testing.T, text string) {
		var v wire.ServerVerdict
		if wire.Decode(strings.NewReader(text), wire.MaxVouch, &v) != nil || v.Check() != nil {
			return
		}
		if strings.ContainsAny(v.Node+v.Trade.Cause, " ;`\n") || strings.Contains(v.Trade.Text+v.Trade.Remedy, "\n") ||
			(v.Trade.State.Words() == "unknown" && v.Trade.State != wire.TradeUnknown) {
			t.Errorf("accepted: %+v", v)
		}
	})
}
