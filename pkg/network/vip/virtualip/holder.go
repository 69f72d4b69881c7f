package virtualip

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/status/health"
	"github.com/atollhq/atoll/pkg/trade"
)

// restartGrace covers the time between two processes. After a stop, the API is missing at the virtual IP for this long.
const restartGrace = 30 * time.Second

// Datastore is the local datastore member. The virtual IP follows the datastore's leader.
type Datastore interface {
	Degraded() error
	RequestLeadership()
	TransferLeader(context.Context) error
}

// Server describes a server that may hold the virtual IP.
type Server struct {
	NodeIP     netip.Addr
	Memory     vip.Memory // for a site that chooses the address
	Leadership vip.Leadership
	Datastore  Datastore
	API        *health.APIProbe
	Components func() []run.Status
	// Certify adds the current address to the server's certificate.
	Certify func() error
	// ShedConnections ends the connections that clients keep between requests.
	ShedConnections func()
	// Unfit reports whether this server is set aside, or fails its own checks.
	Unfit func() bool
	// OthersHaveQuorum reports whether another server knows a leader, which then holds the address.
	OthersHaveQuorum func() bool
}

// hold serves one choice and watches the LAN for its faults, until ctx ends.
func (a *Address) hold(ctx context.Context, s Server, choice string, log *slog.Logger) error {
	holder, err := a.newHolder(s, choice, log)
	if err != nil {
		return err
	}
	a.mu.Lock()
	a.holders[choice] = holder
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.holders, choice)
		delete(a.faults, choice)
	}()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return holder.Run(ctx, func() {}) })
	address := func() netip.Addr { return holder.Status().Address }
	a.Inspector(s.NodeIP, s.API.Servers).watch(ctx, address, log, func(fault trade.AddressFault) {
		a.mu.Lock()
		a.faults[choice] = fault
		a.mu.Unlock()
		a.notify()
	})
	return g.Wait()
}

// newHolder returns what holds the address while the server leads and can serve traffic.
func (a *Address) newHolder(s Server, choice string, log *slog.Logger) (*vip.Holder, error) {
	cfg := s.holderConfig(func() netip.Addr { return s.NodeIP })
	cfg.Handover.Begin = s.ShedConnections
	if choice == config.AutoVIP {
		cfg.Memory, cfg.Changed = s.Memory, func(addr netip.Addr) { a.remember(addr, log) }
	} else if err := cfg.Address.UnmarshalText([]byte(choice)); err != nil {
		return nil, err
	}
	return vip.New(cfg, log)
}

// holderConfig has the rules for every virtual IP. own returns the server's address in the virtual IP's network, or
// the zero address while the server has no working interface there.
func (s Server) holderConfig(own func() netip.Addr) vip.Config {
	lan, began := vip.OnLANOf(own), time.Now()
	serves := func() bool { return own().IsValid() && health.ServesTraffic(s.Components(), time.Since(began)) }
	return vip.Config{
		Leadership: s.Leadership, LAN: lan, Healthy: serves,
		Survivor: &vip.Survivor{LAN: lan, Received: lan.Received, Leaderless: func() bool {
			return s.Datastore.Degraded() != nil && own().IsValid() && !s.OthersHaveQuorum()
		}},
		Handover: &vip.Handover{Begin: func() {}, DeferConnections: deferConnections},
		Restart: &vip.Restart{Grace: restartGrace, Kept: lan.Kept, Unfit: s.Unfit, Reclaim: func(ctx context.Context) {
			if serves() && !s.Unfit() && s.API.Check(ctx) == nil {
				s.Datastore.RequestLeadership()
			}
		}},
	}
}
