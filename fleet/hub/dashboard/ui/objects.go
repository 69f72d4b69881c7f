package ui

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/sites/siteobjects"
	"github.com/atollhq/atoll/fleet/link/content"
)

// simulatedAgent is the version that the sites of package sim report.
const simulatedAgent = "sim"

// Objects reads an app's objects from a site, with the user's rights there.
func (b *Backend) Objects(ctx context.Context, token, name, app string) (*dashboard.AppObjects, error) {
	who, err := b.userOf(ctx, token)
	if err != nil {
		return nil, err
	}
	scope := b.cfg.Gate.Scope(who)
	site, err := b.site(ctx, name, scope)
	if err != nil {
		return nil, err
	}
	if !site.Reach { // only the site's region knows the apps
		cause := cmp.Or(site.Why, site.Message)
		return &dashboard.AppObjects{Unavailable: "This hub cannot ask the site: " + cause}, nil
	}
	i := slices.IndexFunc(site.Apps, func(a dashboard.SiteApp) bool { return a.Name == app })
	if i < 0 {
		return nil, dashboard.ErrNotFound
	}
	if why := whyUnavailable(site); why != "" {
		return &dashboard.AppObjects{App: site.Apps[i], Unavailable: why}, nil
	}
	query, err := b.objectQuery(ctx, scope, site, &site.Apps[i])
	if err != nil {
		return nil, err
	}
	out := siteobjects.Read(ctx, siteobjects.Client{Sites: b.cfg.SiteAPIs, Site: name, Token: token}, query)
	out.App = site.Apps[i]
	out.Operates = scope.Allows(access.Operate, site.Labels)
	if o := b.board.app(app); o != nil && scope.TeamRole(o.Labels[api.LabelTeam]) >= access.Operator {
		out.Operates = true
	}
	return out, nil
}

func whyUnavailable(site *dashboard.SiteDetail) string {
	switch {
	case site.Phase == string(api.PhaseAway):
		return "The site is offline, and only the site has its objects. This page loads them when the site reconnects."
	case site.Phase == string(api.PhaseRevoked):
		return "The site is revoked, so the hub cannot reach its objects."
	case site.Phase != string(api.PhaseConnected):
		return "The site has not connected yet. This page loads the objects when it does."
	case site.Simulated:
		return "This site is simulated: it reports releases, but runs no Kubernetes. A real site shows its objects here."
	}
	return ""
}

func (b *Backend) objectQuery(
	ctx context.Context, scope access.Scope, site *dashboard.SiteDetail, app *dashboard.SiteApp,
) (siteobjects.Query, error) {
	q := siteobjects.Query{App: app.Name, Namespaces: site.Namespaces}
	desired, err := b.cfg.Sites.Desired(ctx, site.Name)
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return q, err
	}
	if desired != nil {
		if i := slices.IndexFunc(desired.Apps, func(a wire.App) bool { return a.Name == app.Name }); i >= 0 {
			q.Assigned = &desired.Apps[i]
		}
	}
	next := cmp.Or(app.Wanted, app.Desired)
	for _, digest := range slices.Compact([]string{cmp.Or(app.Actual, next), next}) {
		bundle, err := b.bundle(wire.Digest(digest))
		if err != nil {
			return q, err
		}
		// The site chooses the digest, and may still run a former owner's release.
		if bundle == nil || bundle.App != app.Name || (scope.TeamView(site.Labels) && !scope.InTeam(bundle.Team)) {
			break
		}
		q.Bundles = append(q.Bundles, bundle)
	}
	return q, nil
}

// bundle returns nil if the hub lacks the bundle, as it may for a region's site.
func (b *Backend) bundle(digest wire.Digest) (*wire.Bundle, error) {
	if !digest.Valid() {
		return nil, nil
	}
	data, err := b.cfg.Bundle(digest)
	if errors.Is(err, content.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return wire.DecodeBundle(data)
}
