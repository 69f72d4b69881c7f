package assignment

import (
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
)

// PlannerStatus is the inverse of Rollout.APIStatus, for other kinds that move in waves.
func PlannerStatus(s api.RolloutStatus) rollout.Status { return statusFrom(s) }
