package release

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const maxDeclaring = 200

// declareSites creates or updates the sites that the repository declares. A site that is no longer declared stays.
func (p *Publisher) declareSites(ctx context.Context, fleet *repo.Fleet) error {
	stored, err := p.cfg.Sites.Current(ctx, nil)
	if err != nil {
		return err
	}
	unchanged := map[*repo.Site]bool{} // nearly all, and those need no transaction
	var overwritten []*api.Site
	for _, s := range stored {
		if d := fleet.Site(s.Name); d != nil {
			declared := *s
			unchanged[d] = !declare(&declared, d)
			if !unchanged[d] && s.Status.DesiredGeneration != 0 && !sameInputs(s, &declared) {
				overwritten = append(overwritten, s)
			}
		}
	}
	err = p.cfg.Catalog.FreezeSites(ctx, overwritten)
	if err != nil {
		return err
	}
	// Concurrent changes share a transaction.
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxDeclaring)
	for _, d := range fleet.Sites {
		if unchanged[d] {
			continue
		}
		g.Go(func() error {
			err := p.cfg.Sites.Modify(ctx, d.Name, func(s *api.Site) (bool, error) { return declare(s, d), nil })
			if errors.Is(err, sites.ErrNotFound) {
				fresh := objects.NewSite(d.Name)
				declare(fresh, d)
				fresh.Generation = 1
				err = p.createDeclared(ctx, fresh)
			}
			if err != nil && !errors.Is(err, sites.ErrExists) {
				return fmt.Errorf("site %s of %s: %w", d.Name, d.File, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// sameInputs reports whether two versions of a site render alike.
func sameInputs(a, b *api.Site) bool {
	return maps.Equal(a.Labels, b.Labels) && a.Spec.TimeZone == b.Spec.TimeZone &&
		objects.SameJSON(a.Spec.Variables, b.Spec.Variables)
}

// declare copies a site's declaration into its object and reports whether that changed anything. It replaces
// maps and never writes into them, so a shallow copy of a shared site will do.
func declare(s *api.Site, d *repo.Site) bool {
	before := *s
	s.Labels = maps.Clone(d.Labels)
	s.Spec.Variables = nil
	if len(d.Variables) > 0 {
		s.Spec.Variables = map[string]api.Value{}
		for name, v := range d.Variables {
			s.Spec.Variables[name] = api.ValueOf(v.Value)
		}
	}
	s.Spec.TimeZone, s.Spec.DeclaredIn = d.TimeZone, d.File
	s.Spec.Network = api.NetworkProfile{BytesPerSecond: d.Network.BytesPerSecond}
	if d.Network.MayBeAwayFor > 0 {
		s.Spec.Network.MayBeAwayFor = &metav1.Duration{Duration: d.Network.MayBeAwayFor}
	}
	same := reflect.DeepEqual(&before.Spec, &s.Spec) || objects.SameJSON(before.Spec, s.Spec)
	if !same {
		s.Generation++
	}
	return !same || !maps.Equal(before.Labels, s.Labels)
}
