package hub

import (
	"context"
	"fmt"
	"net/http"

	"github.com/opencontainers/go-digest"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/regions/move"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/remedy"
)

// newMoves builds the hub's part in moving sites. It needs the gateway and the releases.
func (h *Hub) newMoves(p *parts) (*move.Service, error) {
	roots, err := h.roots()
	service, store := p.gateway.Identities()
	return move.New(move.Config{
		URL: h.URL(), Roots: roots, Sites: h.sites, Enrol: service, Identities: store, SigningKey: p.signingKeys.Current,
		Channel: p.gateway.Channel(), Backups: p.siteBackups, Releases: p.releases, ReadBundle: p.blobs.Read, Deliverable: p.deliverable,
		Audit: p.audit.Record, Log: h.log.With("component", "moves"),
	}), err
}

func (p *parts) deliverable(ctx context.Context, site string, a wire.App, b *wire.Bundle) error {
	if _, err := p.secretKeys.Variables().OpenApp(site, a, b.SecretVariables()); err != nil {
		return fmt.Errorf("the hub cannot decrypt %w (see `atoll fleet secret reencrypt --for-region`)", err)
	}
	for _, document := range secrets.Documents(b) {
		if !secrets.IsEncrypted(document) {
			continue
		}
		if _, err := p.secretKeys.ForTeam(b.Team).Open(document); err != nil {
			return fmt.Errorf("the hub cannot decrypt a secret: %w", err)
		}
	}
	for _, image := range b.Images {
		if image.Digest == "" {
			continue
		}
		if _, err := p.images.Manifest(ctx, image.Reference, digest.Digest(image.Digest)); err != nil {
			return fmt.Errorf("the hub cannot serve image %s: %w", image.Reference, err)
		}
	}
	return nil
}

// mayMove lets through only users who administer all sites.
func (p *parts) mayMove(r *http.Request, who user.Info) error {
	if scope := p.gate.Scope(who); scope.Bounded() && !scope.Everywhere(access.Administer) {
		p.audit.Record("site.move.refused", who.GetName(), "site", wire.OneLine(r.PathValue("site")))
		return route.Fail(http.StatusForbidden, remedy.Wrap(fmt.Errorf("%w: %s does not administer all sites", auth.ErrForbidden, who.GetName()),
			"let an administrator of both hubs move the site"))
	}
	return nil
}
