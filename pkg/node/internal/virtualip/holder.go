package virtualip

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/node/internal/health"
	"github.com/atollhq/atoll/pkg/run"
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
	Fixed      netip.Addr // set by Component, unless the site chooses the address
	Memory     vip.Memory // for a site that chooses the address
	Leadership vip.Leadership
	Datastore  Datastore
	API        *health.APIProbe
	Components func() []run.Status
	// Certify adds the current address to the server's certificate.
	Certify func() error
}

// newHolder returns what holds the address while the server leads and can serve traffic.
func (a *Address) newHolder(s Server, log *slog.Logger) (*vip.Holder, error) {
	lan := vip.OnLANOf(func() netip.Addr { return s.NodeIP })
	began := time.Now()
	serves := func() bool { return health.ServesTraffic(s.Components(), time.Since(began)) }
	cfg := vip.Config{
		Address: s.Fixed, Memory: s.Memory, Leadership: s.Leadership, LAN: lan,
		Healthy:  func() bool { return s.API.Healthy() && serves() },
		Degraded: &vip.Degraded{Routes: serves, Successor: s.API.AnyReady},
		Changed:  func(addr netip.Addr) { a.set(addr, s.Certify, log) },
		Survivor: &vip.Survivor{LAN: lan, Leaderless: func() bool { return s.Datastore.Degraded() != nil }},
		Restart: &vip.Restart{Grace: restartGrace, Kept: lan.Kept, Reclaim: func(ctx context.Context) {
			if serves() && s.API.Check(ctx) == nil {
				s.Datastore.RequestLeadership()
			}
		}},
		Yield: func(ctx context.Context) {
			log.Warn("this server cannot serve the virtual IP; handing over the leadership")
			if err := s.Datastore.TransferLeader(ctx); err != nil {
				log.Warn("no other server leads", "err", err)
			}
		},
	}
	holder, err := vip.New(cfg, log)
	if err != nil {
		return nil, err
	}
	a.hold(holder)
	return holder, nil
}
