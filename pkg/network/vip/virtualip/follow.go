package virtualip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/network/vip"
)

// followEvery paces a check that reads only memory.
const followEvery = 500 * time.Millisecond

// Follow makes spec.virtualIP of the SiteSettings win over the node's vip. All servers need the same address at the
// same time, which only the shared object can give them. Call Follow before any component runs.
func (a *Address) Follow(current func() settings.Document) {
	a.settings = current
	a.served.Store(new(a.known(a.choices())))
}

// choice returns an address, config.AutoVIP, or "" for a site that sets no virtual IP.
func (a *Address) choice(d settings.Document) string {
	return cmp.Or(d.Accepted.Spec.VirtualIP, a.configured)
}

// former leaves out the address in force, which the document lists if the leader did not know the site's choice yet.
func (a *Address) former(d settings.Document) []netip.Addr {
	inForce := a.known([]string{a.choice(d)})
	return slices.DeleteFunc(slices.Clone(d.FormerVirtualIPs), func(addr netip.Addr) bool { return slices.Contains(inForce, addr) })
}

// choices returns what needs a holder: the choice, if any, and the former addresses.
func (a *Address) choices() (all []string) {
	d := a.settings()
	if choice := a.choice(d); choice != "" {
		all = append(all, choice)
	}
	for _, addr := range a.former(d) {
		all = append(all, addr.String())
	}
	return all
}

// Notes says when the node's own vip is not in force.
func (a *Address) Notes() []error {
	choice := a.choice(a.settings())
	if a.configured == "" || choice == a.configured {
		return nil
	}
	return []error{remedy.Wrap(fmt.Errorf("the virtual IP is %s from the SiteSettings, and not this node's vip %s", choice, a.configured),
		"to use the node's setting, remove spec.virtualIP")}
}

// Problems returns why the virtual IP is not served.
func (a *Address) Problems() (all []error) {
	for _, holder := range a.running() {
		if s := holder.Status(); !s.Address.IsValid() && s.Err == nil {
			all = append(all, errors.New("the site looks for a free address of the LAN"))
		}
		all = append(all, holder.Problems()...)
	}
	return all
}

// Component returns what holds the addresses while the server leads and can serve traffic.
func (a *Address) Component(s Server, log *slog.Logger) run.Component {
	hold := func(ctx context.Context, choice string) error { return a.hold(ctx, s, choice, log) }
	lan := vip.OnLANOf(func() netip.Addr { return s.NodeIP })
	return run.Func("vip", func(ctx context.Context, ready func()) error {
		ready()
		return a.follow(ctx, hold, lan.Drop, s.Certify, log)
	})
}

// follow runs hold for each of the choices, until ctx ends. An address that becomes a former one keeps its holder, so
// that its connections last.
func (a *Address) follow(ctx context.Context, hold func(context.Context, string) error, drop func(netip.Addr) error,
	certify func() error, log *slog.Logger,
) error {
	g, ctx := errgroup.WithContext(ctx)
	stops := map[string]func(){}
	for {
		choices := a.choices()
		for choice, stop := range stops {
			if !slices.Contains(choices, choice) {
				stop()
				delete(stops, choice)
			}
		}
		next := a.known(choices)
		for _, old := range a.All() {
			if slices.Contains(next, old) {
				continue
			}
			// A holder that stops leaves its address on the interface for the next one.
			if err := drop(old); err != nil {
				log.Warn("the former virtual IP stays until it expires", "address", old, "err", err)
			}
		}
		a.set(next, certify, log)
		for _, choice := range choices {
			if stops[choice] == nil {
				stops[choice] = start(ctx, g, func(ctx context.Context) error { return hold(ctx, choice) })
			}
		}
		if !loop.WaitUntil(ctx, a.chosen, time.After(followEvery)) {
			return g.Wait()
		}
	}
}

// start runs work in g. The result ends the work and waits for it.
func start(ctx context.Context, g *errgroup.Group, work func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	g.Go(func() error {
		defer close(done)
		return work(ctx)
	})
	return func() {
		cancel()
		<-done
	}
}
