// Package pathmtu opens TCP connections across an MTU black hole: a path that drops large packets and sends no ICMP.
//
// A connection announces its maximum segment size (MSS) when it opens, so a limit at the site covers both directions
// and needs nothing from the other end. The kernel's tcp_mtu_probing would cover only what the site sends.
package pathmtu

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// MSS is a maximum segment size in bytes. The zero value leaves the size to the kernel.
type MSS int

const (
	// Tunnel fits IPv6's minimum MTU of 1280, and so PPPoE, VPNs and mobile networks. It adds about 1 % of headers.
	Tunnel MSS = 1200
	// Least fits an MTU of 576. Single small requests always use it, and so need no second attempt.
	Least MSS = 536
)

// Remedy is for the traffic that atoll cannot limit.
const Remedy = "turn on MSS clamping in the router, or let ICMP pass; " +
	"until then, pods' own connections and pulls from registries other than the hub can hang"

// Dial has the contract of http.Transport.DialContext.
func (m MSS) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return (&net.Dialer{Timeout: 30 * time.Second, Control: m.control}).DialContext(ctx, network, address)
}

func (m MSS) control(_, address string, conn syscall.RawConn) error {
	if to, err := netip.ParseAddrPort(address); m == 0 || (err == nil && to.Addr().IsLoopback()) {
		return nil
	}
	return conn.Control(m.set)
}
