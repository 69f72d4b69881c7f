package hubapi

import (
	"time"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/repo"
)

// PlanTimeout bounds POST /v1/plan at the hub, including the wait for other plans.
const PlanTimeout = 5 * time.Minute

// NewPlan is the body of POST /v1/plan.
type NewPlan struct {
	Files []byte `json:"files"` // from workcopy.Pack
	// Trusted checks the files as a push would, with the hub's keys and credentials. It needs the right to push.
	Trusted bool `json:"trusted,omitempty"`
}

// QueryTeam is a parameter of POST /v1/plan: the files are that team's repository.
const QueryTeam = "team"

// Plan is the answer: findings if a push would be refused, and the plan otherwise.
type Plan struct {
	*render.Plan
	Rollout  string        `json:"rollout,omitempty"` // changes of windows, and the waves, as a push prints them
	Findings repo.Findings `json:"findings,omitempty"`
}

// RegionPlan is what a parent has learnt from asking one region for its plan.
type RegionPlan struct {
	Name   string
	Sites  int // as the parent knows them
	Answer Plan
	Err    error // why there is no answer
}
