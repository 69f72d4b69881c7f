package nodeip

import (
	"fmt"
	"net/netip"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
)

// CheckRanges returns an error if the pod or Service range contains the node's address or the router's.
func CheckRanges(cfg config.Config, addr netip.Addr) error {
	addrs := []netip.Addr{addr}
	if text, ok := DefaultGateway(); ok {
		if gateway, err := netip.ParseAddr(text); err == nil {
			addrs = append(addrs, gateway)
		}
	}
	return cfg.RangesFree(addrs...)
}

// RangeProblems is CheckRanges for a running site, whose ranges can no longer change.
func RangeProblems(cfg config.Config, addr netip.Addr) []error {
	if err := CheckRanges(cfg, addr); err != nil {
		return []error{remedy.Instead(fmt.Errorf("%w; what is sent there does not reach the LAN", err),
			"give the LAN another range, in its router: the nodes find each other again by themselves")}
	}
	return nil
}
