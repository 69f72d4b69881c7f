package sitehistory

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/timeline"
)

// cause is why an app has changed at a site. The zero value names nobody, which is better than naming a bystander.
type cause struct {
	release string
	by      string
	undone  string // the rollout whose undo has brought release back
}

// causeOf finds the push or the undo behind an app's event.
func (s *Service) causeOf(ctx context.Context, seat *sites.Seat, rollouts []*api.Rollout, e wire.Event) (cause, error) {
	assigned, current := seat.ReleaseOf(e.App), assignedBundle(seat, e.App) == e.Bundle
	if current && seat.Edited && e.Kind == timeline.Release { // the edit of the site has an event of its own
		return cause{}, nil
	}
	if !current { // the event has waited for the uplink, or a halt has taken the assignment back
		if e.Bundle == "" {
			return cause{}, nil
		}
		var err error
		assigned, err = catalog.Index{Sites: s.cfg.Sites}.NewestWith(ctx, string(e.Bundle))
		if err != nil {
			return cause{}, err
		}
	}
	changedIn, undo := lastChange(rollouts, seat, e.App, assigned)
	origin, err := s.originOf(ctx, assigned, e)
	if err != nil {
		return cause{}, err
	}
	c := cause{release: max(changedIn, origin)}
	switch {
	case e.Kind == timeline.App: // nobody orders a failure
	case current && undo != nil:
		c.release, c.undone, c.by = cmp.Or(c.release, assigned), undo.Name, undo.Annotations[assignment.AnnotationSteeredBy]
	case c.release != "":
		c.by = s.userOf(ctx, wire.Event{Kind: timeline.Release, Subject: c.release})
	}
	return c, nil
}

func assignedBundle(seat *sites.Seat, app string) wire.Digest {
	if i := slices.IndexFunc(seat.Apps, func(a sites.ToldApp) bool { return a.App == app }); i >= 0 {
		return seat.Apps[i].Bundle
	}
	return ""
}

// lastChange returns the newest release up to assigned that has a rollout of an app. undo is set if the app's newest
// rollout that has reached the site is undone, and has taken the site back.
func lastChange(rollouts []*api.Rollout, seat *sites.Seat, app, assigned string) (release string, undo *api.Rollout) {
	var last *api.Rollout
	for _, r := range rollouts {
		_, reached := seat.Given[r.Name]
		switch {
		case !slices.Contains(r.Spec.Apps, app):
		case r.Spec.Release <= assigned:
			release = max(release, r.Spec.Release)
		case reached && (last == nil || r.Spec.Release > last.Spec.Release):
			last = r
		}
	}
	if last != nil && last.Spec.Undo != "" {
		undo = last
	}
	return release, undo
}

type originKey struct {
	release, app string
	bundle       wire.Digest
}

// originOf returns the release in which the app's owner introduced the event's bundle, or "". Unlike a rollout, that
// record does not expire. But it lacks removals, changes of variables, and variants for sites that enrolled later.
func (s *Service) originOf(ctx context.Context, release string, e wire.Event) (string, error) {
	key := originKey{release, e.App, e.Bundle}
	if known, ok := s.origins.Get(key); ok {
		return known.(string), nil
	}
	origin, err := catalog.Index{Sites: s.cfg.Sites}.Origin(ctx, release, string(e.Bundle))
	if err != nil {
		return "", err
	}
	if origin != "" {
		rel, err := s.cfg.Objects.Release(ctx, origin)
		if err != nil && !errors.Is(err, sites.ErrNotFound) {
			return "", err
		}
		// A new site's variant first appears in the next release, whoever pushes that.
		if err != nil || !slices.ContainsFunc(rel.Spec.Apps, func(a api.ReleaseApp) bool { return a.Name == e.App && a.Team == rel.Labels[api.LabelTeam] }) {
			origin = ""
		}
	}
	s.origins.Add(key, origin)
	return origin, nil
}
