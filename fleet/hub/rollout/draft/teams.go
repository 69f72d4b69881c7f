package draft

import (
	"slices"
)

// Team returns the team that may steer the draft's rollout, or "".
func (d *Draft) Team() string {
	if (d.Repeats != nil && d.Repeats.Team != d.owner) || (d.Repeats == nil && !d.teamSteers) {
		return ""
	}
	return d.owner
}

// Of returns the part of the plan that a team is shown. The platform, "", is shown all of it.
func (p *Plan) Of(team string) *Plan {
	if team == "" {
		return p
	}
	own := slices.DeleteFunc(slices.Clone(p.Drafts), func(d *Draft) bool { return d.owner != team })
	notes := slices.DeleteFunc(slices.Clone(p.notes), func(n note) bool { return n.owner != team })
	return &Plan{Drafts: own, notes: notes, untouched: p.untouched, Ahead: p.Ahead, MaybeAhead: p.MaybeAhead}
}
