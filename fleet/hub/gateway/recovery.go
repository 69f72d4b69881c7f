package gateway

import (
	"context"
	"fmt"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Enrolled returns a site's keys. Errors: enrol.ErrNotFound.
func (g *Gateway) Enrolled(ctx context.Context, site string) (enrol.Site, error) {
	return enrolStore{g.cfg.Sites}.Site(ctx, site)
}

// CreateToken stores and audits an enrolment token whose text the caller has.
func (g *Gateway) CreateToken(ctx context.Context, spec enrol.TokenSpec) error {
	t, _, err := g.enrol.CreateToken(ctx, spec)
	if err == nil {
		g.cfg.Audit("enrol-token.create", spec.By, "token", t.ID, "site", t.Site, "uses", t.MaxUses)
	}
	return err
}

// DeleteToken deletes an enrolment token. Errors: enrol.ErrNotFound.
func (g *Gateway) DeleteToken(ctx context.Context, id string) error {
	return enrolStore{g.cfg.Sites}.DeleteToken(ctx, id)
}

// SealOrders signs a site's orders.
func (g *Gateway) SealOrders(o *wire.Orders) (wire.Envelope, error) {
	return wire.SealOrders(o, g.cfg.SigningKeys.Current())
}

// SealGuest signs a site's desired state for the site that hosts it, whose key for secrets is recipient. The host fetches
// this only once, so secrets that cannot be opened are an error.
func (g *Gateway) SealGuest(d *wire.Desired, recipient string) (wire.Envelope, error) {
	for i := range d.Apps {
		a := &d.Apps[i]
		values, err := g.vault.valuesFor(d.Site, *a)
		if err == nil && len(values) > 0 {
			a.Secrets, err = secrets.Seal(secrets.Document{Site: d.Site, Bundle: a.Bundle, Values: values}, recipient)
		}
		if err != nil {
			return wire.Envelope{}, fmt.Errorf("the secrets of app %s: %w", a.Name, err)
		}
	}
	return wire.SealDesired(d, g.cfg.SigningKeys.Current())
}

// Poke makes a site say hello, if it is connected to this replica. The caller repeats a poke that has no effect.
func (g *Gateway) Poke(ctx context.Context, site string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if g.channel.Online(site) {
		_ = g.channel.Poke(ctx, site, 0)
	}
}

// Probe ends a site's session with this replica if the site does not answer.
func (g *Gateway) Probe(site string) { g.channel.Check(site, probeTimeout) }
