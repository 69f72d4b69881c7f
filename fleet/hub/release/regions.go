package release

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Regions ties a publisher to the other hubs that release the same repository. The zero value means that there are none.
type Regions struct {
	// Names returns the regions of a parent, and their order in words.
	Names func(context.Context) (names []string, order string, err error)
	// Plans asks the regions what a release of files would do at their sites.
	Plans func(ctx context.Context, files fs.FS, trusted bool) []hubapi.RegionPlan
	// Own is the name of a region, and Prepare steers its rollouts before they are created.
	Own     string
	Prepare func(o *api.Rollout)
	// ParentRollouts returns draft.Input.Parent for a commit.
	ParentRollouts func(commit string) map[string]string
}

func (r Regions) parentRollouts(commit string) map[string]string {
	if r.ParentRollouts == nil {
		return nil
	}
	return r.ParentRollouts(commit)
}

func (r Regions) names(ctx context.Context) ([]string, string, error) {
	if r.Names == nil {
		return nil, "", nil
	}
	return r.Names(ctx)
}

// keepOwnSites removes from a commit the declared sites of other hubs. shared is false for a hub that is neither a
// parent nor a region, which owns all.
func (p *Publisher) keepOwnSites(ctx context.Context, fleet *repo.Fleet) (shared bool, err error) {
	own := p.cfg.Regions.Own
	regions, _, err := p.cfg.Regions.names(ctx)
	if err != nil || (own == "" && len(regions) == 0) {
		return false, err
	}
	fleet.Selectors = nil // one that matches no site here may match another hub's
	fleet.Sites = slices.DeleteFunc(fleet.Sites, func(d *repo.Site) bool {
		stored, _ := p.cfg.Sites.Remembered(d.Name)
		keep, warning := ownsSite(own, regions, d.Labels[regionapi.Label], stored)
		if warning != "" {
			fleet.Warnings = append(fleet.Warnings, repo.Finding{File: d.File, Line: d.Line, Text: "site " + d.Name + " " + warning})
		}
		if !keep && own == "" {
			fleet.OtherSites = append(fleet.OtherSites, d)
		}
		return !keep
	})
	return true, nil
}

// ownsSite decides whether a declaration is for this hub. A site stays with the hub that has it, so that a label never
// moves or duplicates one. own is "" at a parent, and stored is nil if the hub has no site of that name.
func ownsSite(own string, regions []string, label string, stored *api.Site) (keep bool, warning string) {
	switch {
	case stored != nil && sites.RegionOf(stored) != "":
		if region := sites.RegionOf(stored); label != "" && label != region {
			warning = fmt.Sprintf("is in region %s, not in %s: correct its label %s, or move the site", region, label, regionapi.Label)
		}
		return false, warning
	case stored != nil:
		return true, ""
	case own == "" && label != "" && !slices.Contains(regions, label):
		return false, fmt.Sprintf("is declared for region %s, which does not exist, so no hub creates the site", label)
	}
	return label == own, ""
}

// noteRegions adds to a parent's plan in which order the regions get the release.
func (p *Publisher) noteRegions(ctx context.Context, out io.Writer) error {
	regions, order, err := p.cfg.Regions.names(ctx)
	if len(regions) > 0 {
		fmt.Fprintf(out, "\nThe regions follow any sites of this hub, each in its own waves: %s\n", order)
	}
	return err
}

func (p *Publisher) createRollout(ctx context.Context, o *api.Rollout, members assignment.Membership) error {
	if prepare := p.cfg.Regions.Prepare; prepare != nil {
		prepare(o)
	}
	return p.cfg.Rollouts.Create(ctx, o, members)
}

// isShared reports whether regions release the same commits. If that cannot be told, the stricter answer is no.
func (p *Publisher) isShared(ctx context.Context) bool {
	regions, _, _ := p.cfg.Regions.names(ctx)
	return len(regions) > 0
}

// mirror implements draft.Input.Mirror. A site's variables stay in its region, so all those in its first file count as new.
func (p *Publisher) mirror(name string) *repo.Site {
	stored, _ := p.cfg.Sites.Remembered(name)
	if stored == nil {
		return nil
	}
	return &repo.Site{Name: name, Labels: stored.Labels}
}
