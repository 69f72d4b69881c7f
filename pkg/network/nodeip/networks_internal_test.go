package nodeip

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestTheNodeIPNeverMovesToAFurtherNetwork(t *testing.T) {
	ns, tracker := isolated(t)
	tracker.addr = netip.MustParseAddr("192.0.2.7") // on a LAN that has failed
	checktest.NoError(t, ns.Do(func() error {
		if err := addUplink("pay0", "10.20.0.11/24", "10.20.0.1", 100); err != nil {
			return err
		}
		if v, err := tracker.observe(0); err != nil || !v.next.IsValid() || tracker.NotMainLAN("pay0") {
			t.Errorf("a network that is not declared is no uplink: %+v, %v", v, err)
		}
		tracker.cfg.Networks = func() settings.Networks { return settings.Networks{{Subnet: "10.20.0.0/24"}} }
		if v, err := tracker.observe(0); err != nil || v.next.IsValid() {
			t.Errorf("a running node would move: %+v, %v", v, err)
		}
		if addr, err := tracker.Candidate(); !errors.Is(err, ErrNoAddress) {
			t.Errorf("a starting node would take %s", addr)
		}
		if !tracker.NotMainLAN("pay0") {
			t.Error("discovery would probe the further network")
		}
		return nil
	}))
}
