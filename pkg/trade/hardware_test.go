package trade_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/trade"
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

func TestLowBatteryIsTheOnlyCauseOfStoppedApps(t *testing.T) {
	const exits = "container db keeps exiting (Completed, exit code 0)"
	for _, low := range []bool{true, false} {
		v := trade.Decide(trade.Facts{
			Hardware: trade.Hardware{OnBattery: true, LowBattery: low},
			Apps:     []trade.App{{Name: "db", Need: trade.Needed, Why: exits}},
		})
		if !strings.Contains(v.Text(), "db is not running") || strings.Contains(v.Text(), exits) == low {
			t.Errorf("with a low battery = %v, the verdict says %q", low, v.Text())
		}
	}
}
