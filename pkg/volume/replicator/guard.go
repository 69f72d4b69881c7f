package replicator

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/podfreezer"
	"github.com/atollhq/atoll/pkg/volume/control"
)

const (
	guardTimeout = 10 * time.Second
	// diskPatience lets a failing disk show in the first statement. A slow one shows in the next.
	diskPatience = 100 * time.Millisecond
)

// freezer is the part of podfreezer.Cgroups that the guard uses.
type freezer interface {
	Usable() error
	podfreezer.Stopper
}

// guard answers the other servers while atoll cannot: it reports whether the volumes work, and stops pods on the
// leader's order. It never logs, because the log is on the disk that may hang.
type guard struct {
	disk    *fitness.Check
	cpu     *fitness.Check
	volumes func() fitness.Trouble
	freezer freezer

	mu      sync.Mutex
	stopped string
}

// serve implements peer.Host.Divert. The handshake admits only the site's servers.
func (g *guard) serve(ctx context.Context, conn net.Conn) bool {
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return false
	}
	// The host meets a failed handshake again, and sets a deadline of its own.
	if conn.SetDeadline(time.Now().Add(guardTimeout)) != nil || secure.HandshakeContext(ctx) != nil {
		return false
	}
	if secure.ConnectionState().NegotiatedProtocol != control.GuardProtocol {
		return false
	}
	order, err := fitness.Decode[fitness.Order](conn)
	if err == nil {
		_ = json.NewEncoder(conn).Encode(g.answer(ctx, order)) // the other server asks again
	}
	return true
}

func (g *guard) answer(ctx context.Context, order fitness.Order) fitness.Statement {
	s := fitness.Statement{Stopped: g.obey(order)}
	loop.WaitUntil(ctx, g.disk.Start(ctx), time.After(diskPatience))
	s.Trouble, _ = g.disk.Result()
	if s.Trouble.Delay > 0 { // a starved CPU delays the check of a healthy disk too
		loop.WaitUntil(ctx, g.cpu.Start(ctx), time.After(g.cpu.Within))
		s.Trouble = fitness.Blame(g.cpu, g.disk)
	}
	if !s.Trouble.Exists() {
		s.Trouble = g.volumes()
	}
	return s
}

// obey returns the ID of the last order that it has carried out. atoll thaws the pods that turn out to stay.
func (g *guard) obey(order fitness.Order) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if order.ID == "" || order.ID == g.stopped || g.freezer.Usable() != nil {
		return g.stopped
	}
	if podfreezer.Stop(g.freezer, order.Pods) == nil {
		g.stopped = order.ID
	}
	return g.stopped
}
