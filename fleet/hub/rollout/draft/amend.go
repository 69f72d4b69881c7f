package draft

import (
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Amendment gives an unfinished rollout the strategy that a later commit has for its apps.
type Amendment struct {
	Rollout *assignment.Rollout
	// Spec has only the fields of the strategy.
	Spec api.RolloutSpec
	// Members is set if the waves differ. The rollout then begins again, without its approvals.
	Members *assignment.Membership
}

// findAmendments finds the unfinished rollouts whose strategy the release edits, and must run after findChanged. The
// edit may give an app another strategy than the other apps of its rollout. That app then needs a rollout of its own,
// so it counts as changed.
func (b *builder) findAmendments() (all []Amendment, err error) {
	for _, r := range b.Ledger.Active {
		var staying []*repo.App
		var edited []string
		for _, app := range b.Fleet.Apps {
			if r.Status.State.Final() || !r.Covers(app.Name) || b.changed[app.Name] {
				continue
			}
			staying = append(staying, app)
			if b.before.Apps[app.Name].Strategy != b.after.Apps[app.Name].Strategy {
				edited = append(edited, app.Name)
			}
		}
		if len(edited) == 0 {
			continue
		}
		strategy := staying[0].Strategy
		if slices.ContainsFunc(staying, func(app *repo.App) bool { return !app.Strategy.Same(strategy) }) {
			b.change(edited...)
			continue
		}
		if err = b.loadMembers(r); err != nil {
			return nil, err
		}
		one := Amendment{Rollout: r, Spec: b.protectedSpec(strategy, len(r.Members))}
		if !sameWaves(strategy, r) {
			one.Members, err = b.redraw(r, strategy)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, one)
	}
	return all, nil
}

// redraw puts a rollout's sites into other waves. Some sites have the change already. They come first, so that the new
// first waves expose no further site.
func (b *builder) redraw(r *assignment.Rollout, strategy repo.Strategy) (*assignment.Membership, error) {
	d := &Draft{Strategy: strategy, Apps: slices.Sorted(maps.Keys(r.Changed)), knownFailures: r.KnownFailures}
	err := b.State.EachSite(func(s *sites.Seat) {
		if _, member := r.Wave[s.Site]; member {
			site := b.candidate(s)
			site.Has = r.AssignedIn(assignment.AssignmentOf(s))
			d.candidates = append(d.candidates, site)
		}
	})
	if err != nil {
		return nil, err
	}
	err = d.fillWaves(b.Seed)
	return new(d.Membership()), err
}

func (b *builder) candidate(s *sites.Seat) rollout.Candidate {
	if declared := b.Fleet.Site(s.Site); declared != nil {
		// While a push is being checked, the site's row still has the old labels.
		s.Labels = declared.Labels
	}
	return rollout.Candidate{Name: s.Site, Labels: s.Labels, Cohorts: b.Cohorts.Of(s.Site, s.Labels), Away: s.Phase != api.PhaseConnected}
}
