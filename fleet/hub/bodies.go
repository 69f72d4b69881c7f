package hub

import "github.com/atollhq/atoll/fleet/internal/hubapi"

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
