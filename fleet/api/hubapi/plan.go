package hubapi

import (
	"errors"
	"time"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
)

// PlanTimeout bounds POST /v1/plan at the hub, including the wait for other plans.
const PlanTimeout = 5 * time.Minute

// NewPlan is the body of POST /v1/plan.
type NewPlan struct {
	Files []byte `json:"files"` // from workcopy.Pack
	// Trusted checks the files as a push would, with the hub's keys and credentials. It needs the right to push.
	Trusted bool `json:"trusted,omitempty"`
	// Manifests asks for the rendered objects too. That needs a role in the team, or the right to read releases.
	Manifests *ManifestQuery `json:"manifests,omitempty"`
}

// ManifestQuery selects among the apps of the planned repository.
type ManifestQuery struct {
	Site string `json:"site,omitempty"` // with this site's variables; by default all variants
	App  string `json:"app,omitempty"`
	// Diff adds the newest release's side. Without Site, variants that are equal on both sides are left out.
	Diff bool `json:"diff,omitempty"`
}

// PlanManifests answers a ManifestQuery.
type PlanManifests struct {
	Release  string            `json:"release,omitempty"` // the newest
	Before   []render.View     `json:"before,omitempty"`
	After    []render.View     `json:"after,omitempty"`
	HeldBack map[string]string `json:"heldBack,omitempty"` // why the site cannot get an app, by app
	Regions  bool              `json:"regions,omitempty"`  // the hub has regions, whose sites are not covered
	Withheld string            `json:"withheld,omitempty"` // why there are no manifests
	Remedy   string            `json:"remedy,omitempty"`
}

// Err says why there are no manifests.
func (m *PlanManifests) Err() error {
	switch {
	case m == nil:
		return errors.New("the hub has sent no manifests with the plan")
	case m.Withheld != "":
		return remedy.Wrap(errors.New(m.Withheld), "%s", m.Remedy)
	}
	return nil
}

// QueryTeam is a parameter of POST /v1/plan: the files are that team's repository.
const QueryTeam = "team"

// Plan is the answer: findings if a push would be refused, and the plan otherwise.
type Plan struct {
	*render.Plan
	Rollout  string        `json:"rollout,omitempty"` // changes of windows, and the waves, as a push prints them
	Findings repo.Findings `json:"findings,omitempty"`
	// Manifests is set if the request has asked for them, and there are no findings.
	Manifests *PlanManifests `json:"manifests,omitempty"`
}

// RegionPlan is what a parent has learnt from asking one region for its plan.
type RegionPlan struct {
	Name   string
	Sites  int // as the parent knows them
	Answer Plan
	Err    error // why there is no answer
}
