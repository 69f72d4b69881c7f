package trade_test

import (
	"testing"

	"github.com/atollhq/atoll/pkg/network/podprobe"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/trade"
)

func TestPodNetworkFaults(t *testing.T) {
	one := map[string]podprobe.Fault{"n1": {Services: true}, "n2": {}}
	all := map[string]podprobe.Fault{"n1": {Services: true}, "n2": {Services: true, DNS: true}}
	for _, row := range []struct {
		name      string
		faults    map[string]podprobe.Fault
		balancers bool
		checks    []trade.Result
		want      status.TradeState
	}{
		{"one node", one, true, nil, status.AtRisk},
		{"all nodes", all, true, nil, status.CannotTrade},
		{"an Ingress may still answer", all, false, nil, status.AtRisk},
		{"only DNS", map[string]podprobe.Fault{"n1": {DNS: true}}, true, nil, status.AtRisk},
		{"a passing check outranks the probe", all, true, []trade.Result{{Outcome: trade.Passes}}, status.AtRisk},
		{"a failed check is not the cause", one, true, []trade.Result{{Outcome: trade.Fails}}, status.CannotTrade},
	} {
		verdict := trade.Decide(trade.Facts{
			Apps: []trade.App{{Name: "till", Running: true}}, Checks: row.checks,
			PodNetwork: trade.PodNetwork{Faults: row.faults, Balancers: row.balancers},
		})
		if verdict.State != row.want || verdict.Cause().Cause != status.PodNetworkFailing {
			t.Errorf("%s: %+v", row.name, verdict)
		}
	}
}
