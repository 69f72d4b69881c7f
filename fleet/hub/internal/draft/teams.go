package draft

import (
	"slices"

	"github.com/atollhq/atoll/fleet/repo"
)

// Team returns the team that may steer the draft's rollout, or "".
func (d *Draft) Team() string {
	if d.From != nil && d.From.Team != d.owner || d.From == nil && !d.teamSteers {
		return ""
	}
	return d.owner
}

// noteTeamApps tells the catch-all which of its apps are the teams'. An idle app gets no rollout of its own, because
// each rollout ends by writing to every site.
func (p *Plan) noteTeamApps(fleet *repo.Fleet) {
	catchAll := p.Drafts[len(p.Drafts)-1]
	for _, app := range fleet.Apps {
		if app.Team != nil && !slices.ContainsFunc(p.Drafts, func(d *Draft) bool { return slices.Contains(d.Apps, app.Name) }) {
			catchAll.teamApps = append(catchAll.teamApps, app.Name)
		}
	}
}

// Of returns the part of the plan that a team is shown. The platform, "", is shown all of it.
func (p *Plan) Of(team string) *Plan {
	if team == "" {
		return p
	}
	own := slices.DeleteFunc(slices.Clone(p.Drafts), func(d *Draft) bool { return d.owner != team })
	return &Plan{Drafts: own, Ahead: p.Ahead, MaybeAhead: p.MaybeAhead}
}
