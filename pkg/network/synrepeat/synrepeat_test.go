package synrepeat_test

import (
	"context"
	"log/slog"
	"net/netip"
	"regexp"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/network/synrepeat"
)

func TestSYNsAreSentTwiceOnceOneWasLost(t *testing.T) {
	address := netip.MustParseAddr
	gateway, lan, db := address("10.42.0.1"), address("192.168.1.1"), address("10.42.1.7")
	// The other node stands for the LAN, so that the link towards it is not named like a pod's.
	other := netnstest.New(t, "other")
	node := other.Attach("node", []netip.Addr{lan}, address("192.168.1.2"))
	other.Route(netip.MustParsePrefix("10.42.0.0/24"), address("192.168.1.2"))
	other.AddAddress(db)
	other.Serve(5432)
	pod := node.Attach("pod", []netip.Addr{gateway}, address("10.42.0.7"))
	node.Sysctl("net/ipv4/ip_forward", "1")
	node.NFT(`table ip kube-proxy { chain services { type nat hook prerouting priority -100; ip daddr 10.43.0.5 dnat to 10.42.1.7; }; }`)

	ctx, stop := context.WithCancel(t.Context())
	ready, ended := make(chan struct{}), make(chan error, 1)
	component := synrepeat.New(netip.MustParsePrefix("10.42.0.0/16"), slog.New(slog.NewTextHandler(t.Output(), nil)))
	go func() { ended <- node.Do(func() error { return component.Run(ctx, func() { close(ready) }) }) }()
	<-ready
	netnstest.New(t, "rebooted").NFT(node.NFT("list ruleset")) // administrators save their firewalls in this way
	node.NFT("flush ruleset\n" + node.NFT("list ruleset"))

	// connect returns the number of SYNs that five connections have sent over a LAN with the given fault.
	connect := func(fault string) string {
		other.NFT("flush ruleset\ntable ip lan { chain in { type filter hook prerouting priority 0; tcp flags syn counter " + fault + "; }; }")
		for range 5 {
			_, err := pod.Ask("tcp", netip.MustParseAddrPort("10.43.0.5:5432"), time.Minute)
			checktest.NoError(t, err)
		}
		return regexp.MustCompile(`packets (\d+)`).FindStringSubmatch(other.NFT("list ruleset"))[1]
	}
	for _, step := range []struct{ name, fault, want string }{
		{"a sound LAN", "", "5"},
		{"the first SYN is lost", "numgen inc mod 1000 0 drop", "11"},
		{"each original is lost", "numgen inc mod 2 1 drop", "10"},
		{"each copy is lost", "numgen inc mod 2 0 drop", "10"},
	} {
		if got := connect(step.fault); got != step.want {
			t.Errorf("%s: %s SYNs, want %s", step.name, got, step.want)
		}
	}
	stop()
	checktest.NoError(t, <-ended)
	if got := connect(""); got != "5" {
		t.Errorf("after the stop: %s SYNs", got)
	}
}
