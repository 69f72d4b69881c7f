package virtualip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/network/vip"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/run"
)

// followEvery paces a check that reads only memory.
const followEvery = 500 * time.Millisecond

// Follow makes spec.virtualIP of the SiteSettings win over the node's vip. All servers need the same address at the
// same time, which only the shared object can give them. Call Follow before any component runs.
func (a *Address) Follow(fromSettings func() string) {
	a.fromSettings = fromSettings
	a.addr.Store(new(a.known(a.choice())))
}

// choice returns an address, config.AutoVIP, or "" for a site without a virtual IP.
func (a *Address) choice() string { return cmp.Or(a.fromSettings(), a.configured) }

// Notes says when the node's own vip is not in force.
func (a *Address) Notes() []error {
	if a.configured == "" || a.choice() == a.configured {
		return nil
	}
	return []error{remedy.Wrap(fmt.Errorf("the virtual IP is %s from the SiteSettings, and not this node's vip %s", a.choice(), a.configured),
		"to use the node's setting, remove spec.virtualIP")}
}

// Problems returns why the virtual IP is not served.
func (a *Address) Problems() []error {
	a.mu.Lock()
	holder := a.holder
	a.mu.Unlock()
	if holder == nil {
		return nil
	}
	if s := holder.Status(); !s.Address.IsValid() && s.Err == nil {
		return []error{errors.New("the site looks for a free address of the LAN")}
	}
	return holder.Problems()
}

// Component returns what holds the address while the server leads and can serve traffic.
func (a *Address) Component(s Server, log *slog.Logger) run.Component {
	hold := func(ctx context.Context, choice string) error {
		server := s
		if choice != config.AutoVIP {
			server.Fixed, server.Memory = a.known(choice), nil
		}
		holder, err := a.newHolder(server, log)
		if err != nil {
			return err
		}
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return s.API.Run(ctx, func() {}) })
		g.Go(func() error { return holder.Run(ctx, func() {}) })
		return g.Wait()
	}
	lan := vip.OnLANOf(func() netip.Addr { return s.NodeIP })
	return run.Func("vip", func(ctx context.Context, ready func()) error {
		ready()
		return a.follow(ctx, hold, lan.Drop, s.Certify, log)
	})
}

// follow runs hold for each choice in turn, until ctx ends.
func (a *Address) follow(ctx context.Context, hold func(context.Context, string) error, drop func(netip.Addr) error,
	certify func() error, log *slog.Logger,
) error {
	for ctx.Err() == nil {
		choice := a.choice()
		if old, next := a.Get(), a.known(choice); old != next {
			// A holder that stops leaves its address on the interface for the next one.
			if old.IsValid() {
				if err := drop(old); err != nil {
					log.Warn("the former virtual IP stays until it expires", "address", old, "err", err)
				}
			}
			a.set(next, certify, log)
		}
		a.hold(nil)
		g, chosen := errgroup.WithContext(ctx)
		chosen, stop := context.WithCancel(chosen)
		if choice != "" {
			g.Go(func() error { return hold(chosen, choice) })
		}
		for chosen.Err() == nil && a.choice() == choice {
			retry.Sleep(chosen, followEvery)
		}
		stop()
		if err := g.Wait(); err != nil {
			return err
		}
	}
	return nil
}
