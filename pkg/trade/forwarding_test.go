package trade_test

import (
	"testing"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/trade"
)

func TestForwardingFaultsPutTheSiteAtRisk(t *testing.T) {
	verdict := trade.Decide(trade.Facts{
		Apps:             []trade.App{{Name: "till", Running: true}},
		ForwardingFaults: map[string]string{"n2": trade.ForwardingFault("the broker\nrefuses", "check the login")},
	})
	r := verdict.Cause()
	if verdict.State != status.AtRisk || r.Cause != status.ForwardingFailing || r.Text != "on n2, the broker refuses" || r.Remedy != "check the login" {
		t.Errorf("verdict: %+v", verdict)
	}
}
