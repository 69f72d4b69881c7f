package drops_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/drops"
)

func TestALogKeepsFewFlowsForADay(t *testing.T) {
	flow := func(port int) drops.Flow {
		return drops.Flow{To: netip.AddrPortFrom(netip.MustParseAddr("192.0.2.7"), uint16(port))}
	}
	never := func(drops.Flow) bool { return false }
	log, now := drops.Log{}, time.Unix(0, 0)
	var scan []drops.Flow
	for port := range 64 {
		scan = append(scan, flow(port))
	}
	log.Update(scan, now, never)
	log.Update([]drops.Flow{flow(9100)}, now.Add(time.Hour), never)
	if len(log) != 16 || !slices.Contains(log.Flows(), flow(9100)) {
		t.Errorf("after a scan and a later flow: %v", log.Flows())
	}
	if log.Update(nil, now.Add(24*time.Hour+time.Minute), never); !slices.Equal(log.Flows(), []drops.Flow{flow(9100)}) {
		t.Errorf("a day after the scan: %v", log.Flows())
	}
}
