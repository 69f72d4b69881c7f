package gateway

import (
	"context"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/link/content"
)

var errStaleAssignment = errors.New("the hub has yet to assign the release for this site's Kubernetes version")

// deliverable returns a site's desired state, unless that would make the site skip a Kubernetes minor version.
//
// A new or reinstalled site was assigned its apps before the hub knew its version. Its hello makes the renderer hold
// the ClusterVersion back, but the site asks sooner than that, and an upgrade that has begun cannot be held.
// Errors: errStaleAssignment, after which the site asks again.
func (g *Gateway) deliverable(ctx context.Context, state sites.State) (*wire.Desired, error) {
	d, err := state.Desired(ctx)
	runs := skew.SiteOf(&state.Site.Status)
	if err != nil || runs == (skew.Site{}) {
		return d, err
	}
	for i := range d.Apps {
		a := &d.Apps[i]
		u, err := g.upgradeIn(a.Bundle)
		if err != nil {
			return nil, fmt.Errorf("app %s: %w", a.Name, err)
		}
		if why, _ := u.Hold(runs, a.Variables); why != "" && a.Unfit == "" {
			return nil, fmt.Errorf("%w: %s", errStaleAssignment, why)
		}
	}
	return d, nil
}

func (g *Gateway) upgradeIn(digest wire.Digest) (found skew.Upgrade, err error) {
	if known, ok := g.upgrades.Get(digest); ok {
		return known.(skew.Upgrade), nil
	}
	data, err := g.cfg.Blobs.Read(digest)
	if errors.Is(err, content.ErrNotFound) || errors.Is(err, content.ErrDamaged) {
		return found, nil // the site cannot fetch this bundle either
	}
	if err != nil {
		return found, err
	}
	if found, err = skew.UpgradeIn(data); err != nil {
		return found, err
	}
	g.upgrades.Add(digest, found)
	return found, nil
}
