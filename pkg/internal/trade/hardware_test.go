package trade_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/internal/trade"
)

func TestHardware(t *testing.T) {
	faults := map[string]string{"n4": "b", "n2": "a"}
	for want, h := range map[string]trade.Hardware{
		"AtRisk DiskFailing on n2, a (also affected: n4)": {DiskFaults: faults},
		"AtRisk UPSFault":        {DiskFaults: faults, UPSFaults: faults},
		"AtRisk OnBattery":       {OnBattery: true, UPSFaults: faults},
		"CannotTrade LowBattery": {OnBattery: true, LowBattery: true},
	} {
		v := trade.Decide(trade.Facts{Hardware: h, Apps: []trade.App{{Name: "db", Need: trade.Needed, Running: !h.LowBattery}}})
		if got := string(v.State) + " " + string(v.Cause().Cause) + " " + v.Text(); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
