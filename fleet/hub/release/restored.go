package release

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// A site's desired state is one document, and a restored hub lacks the bundles that were released after its backup. So
// any release takes all other owners' apps back to the backup, and only the platform may decide to accept that.

// checkRestored refuses a commit that would, or might, take another owner's apps back to the hub's backup. A region's
// commit has every owner's newest files.
func (p *Publisher) checkRestored(ctx context.Context, c *change, fleet *repo.Fleet) error {
	if len(fleet.Teams) == 0 || p.cfg.Regions.Own != "" {
		return nil
	}
	ahead := map[string]bool{}
	all, _ := p.cfg.Sites.AllRemembered()
	for _, site := range all {
		if st := &site.Status; st.DesiredGeneration != 0 && st.Generation > st.DesiredGeneration {
			ahead[site.Name] = true
		}
	}
	if len(ahead) == 0 {
		return nil
	}
	src, err := p.cfg.Objects.Source(ctx, sourceOf(c.team))
	if err != nil {
		return err
	}
	loss := restoreLoss{team: c.team, own: c.ownApps(fleet), apps: map[string]bool{}}
	err = p.cfg.Sites.VisitSeats(ctx, ahead, func(s *sites.Seat) {
		if assignment.Ahead(s) && assignment.Eligible(s) && !unblocked(s, src.Spec.UnblockedAt) {
			loss.add(s)
		}
	})
	if err != nil {
		return fmt.Errorf("read what sites run: %w", err)
	}
	return loss.refusal()
}

// ownApps returns the apps that the change's owner has before or after the change.
func (c *change) ownApps(fleet *repo.Fleet) map[string]bool {
	own := map[string]bool{}
	if c.base != nil {
		for _, app := range c.base.Spec.Apps {
			own[app.Name] = app.Team == c.team
		}
	}
	for _, app := range fleet.Apps {
		own[app.Name] = app.TeamName() == c.team
	}
	return own
}

// unblocked reports whether the platform's decision is newer than all that the site has got. An older decision was made
// for an earlier restore, and has come back with the backup.
func unblocked(s *sites.Seat, at *metav1.Time) bool {
	const lead = time.Minute // generations are Unix times, but quick changes run ahead of the clock
	return at != nil && !s.ToldAt.After(at.Time) && s.Accepted <= at.Add(lead).Unix()
}

// restoreLoss collects what one owner's release would take from the others.
type restoreLoss struct {
	team string
	own  map[string]bool

	apps           map[string]bool
	newer, unheard int // sites
}

func (l *restoreLoss) add(s *sites.Seat) {
	differing := differingApps(s)
	others := slices.DeleteFunc(slices.Clone(differing), func(app string) bool { return l.own[app] })
	switch {
	case s.Phase != api.PhaseConnected, len(differing) == 0 && s.Accepted == s.Generation+1: // see sites.Restored
		l.unheard++
	case len(others) > 0, len(differing) == 0 && l.team != "": // the rest is variables and windows, the platform's
		l.newer++
		for _, app := range others {
			l.apps[app] = true
		}
	}
}

// differingApps lists the apps in which a site's report differs from its assignment.
func differingApps(s *sites.Seat) (apps []string) {
	assigned := map[string]wire.Digest{}
	for _, a := range s.Apps {
		assigned[a.App] = a.Bundle
	}
	for _, st := range s.States {
		if st.Wanted != assigned[st.App] {
			apps = append(apps, st.App)
		}
		delete(assigned, st.App)
	}
	return slices.AppendSeq(apps, maps.Keys(assigned))
}

func (l *restoreLoss) refusal() error {
	var causes []string
	if l.newer > 0 {
		what := "changes by other owners"
		if l.team == "" { // a team does not see the others' apps
			what = "changes of " + prose.List(slices.Sorted(maps.Keys(l.apps)))
		}
		causes = append(causes, fmt.Sprintf("%s would lose later %s", prose.Count(l.newer, "site"), what))
	}
	if l.unheard > 0 {
		causes = append(causes, fmt.Sprintf("%s not reported since, and might lose later changes by other owners",
			prose.Count(l.unheard, "site")+prose.Pick(l.unheard, " has", " have")))
	}
	if len(causes) == 0 {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("the hub was restored from a backup: %s", strings.Join(causes, "; ")),
		"push again once the sites are connected and those owners have rolled out their changes again, "+
			"or have the platform accept the loss: atoll fleet source unblock %s", sourceOf(l.team))
}
