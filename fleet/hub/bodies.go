package hub

import (
	"context"

	"k8s.io/client-go/dynamic"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/render"
)

// Request and response bodies of the routes under /v1/. Package hubapi defines them, so that the client builds without
// the hub.
type (
	Status        = hubapi.Status
	Rollout       = hubapi.Rollout
	Trouble       = hubapi.Trouble
	Why           = hubapi.Why
	Rendered      = hubapi.Rendered
	NewToken      = hubapi.NewToken
	MadeToken     = hubapi.MadeToken
	Approval      = hubapi.Approval
	Revocation    = hubapi.Revocation
	Revoked       = hubapi.Revoked
	NewUserToken  = hubapi.NewUserToken
	MadeUserToken = hubapi.MadeUserToken
)

// Newest stands for the newest release in a path.
const Newest = hubapi.Newest

// Cohorts are all cohorts as they were at one time.
type Cohorts = cohort.Set

// ReadCohorts returns the cohorts that a hub would make a release with now.
func ReadCohorts(ctx context.Context, client dynamic.Interface) (Cohorts, error) {
	return cohort.Read(ctx, client)
}

// TargetOf is a site as it is rendered for.
func TargetOf(s *api.Site) render.Site { return hubapi.TargetOf(s) }
