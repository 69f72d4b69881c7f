// Package localdns sends the lookups of a node's pods to that node's DNS server, for as long as the server answers.
//
// A lookup that crosses the LAN can be lost or meet a dead node, and either costs a resolver five seconds. So a rule
// ahead of kube-proxy's translates the address of kube-dns to the node's own server. Without that rule, kube-proxy spreads
// lookups over the ready nodes. The kernel withdraws it unaided: the rule needs an element of a set, which expires
// unless a reply of the server renews it. A server that is frozen or has crashed sends none.
//
// Renewing the element by transactions instead would make every other reader of nftables start again each time.
package localdns

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/google/nftables"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/nftable"
)

const (
	// TableName is the nftables table, of family ip, that this package owns.
	TableName = "atoll-dns"

	port = 53
	// askEvery keeps the server of an idle node replying.
	askEvery = 400 * time.Millisecond
	// trustFor is how long after its last reply the server gets the lookups.
	trustFor = time.Second
)

// Route is the component. It must stop before the server's endpoint is withdrawn.
type Route struct {
	Service netip.Addr // of kube-dns
	// Server waits until the node's server knows the cluster's names, and returns its address.
	Server func(context.Context) (netip.Addr, error)
}

var _ run.Component = Route{}

// Name implements run.Component.
func (Route) Name() string { return "dns-route" }

// Run implements run.Component.
func (r Route) Run(ctx context.Context, ready func()) error {
	ready()
	server, err := r.Server(ctx)
	if ctx.Err() != nil {
		return nil
	} else if err != nil {
		return err
	}
	conn, err := net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(server, port)))
	if err != nil {
		return fmt.Errorf("reach the node's DNS server: %w", err)
	}
	defer func() { _ = conn.Close() }()
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	asking.Go(func() { ask(ctx, conn) })
	rules := func(conn *nftables.Conn, table *nftables.Table) error { return fill(conn, table, r.Service, server) }
	return nftable.Keep(ctx, TableName, "lookups go to this node's DNS server, made by atoll", rules, func() {})
}

func ask(ctx context.Context, conn net.Conn) {
	// The server refuses a header without a question before any plugin could log it.
	var header, reply [12]byte
	for range loop.NowAndEvery(ctx, askEvery) {
		// The kernel sees the reply or its absence. It is read only so that the socket does not overflow.
		if _, err := conn.Write(header[:]); err == nil && conn.SetReadDeadline(time.Now().Add(askEvery/2)) == nil {
			_, _ = conn.Read(reply[:])
		}
	}
}
