package sessions

import (
	"context"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/contract/session"
)

// Removal says whether a site can spare a node for good.
type Removal struct {
	Site
	Quorum, Objections, Notes []string
}

// AssessRemoval applies the checks of a reboot, but for PodDisruptionBudgets, which a drain obeys pod by pod.
func (a Admission) AssessRemoval(ctx context.Context, node string) (Removal, error) {
	api, s, err := a.observe(ctx)
	if err != nil {
		return Removal{}, err
	}
	r := Removal{Site: s, Quorum: s.quorum(node), Objections: slices.Concat(s.capacity(node), s.volumes(node)), Notes: s.interrupted(node)}
	if _, err := takeTurn(ctx, api, session.Request{Node: node, DryRun: true}, time.Now()); err != nil {
		r.Objections = append(r.Objections, err.Error())
	}
	return r, nil
}
