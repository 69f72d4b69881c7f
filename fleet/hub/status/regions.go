package status

import (
	"context"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Regions supplies what the rows of a parent's sites lack. Only the leader has it.
type Regions interface {
	List() []regionapi.Region
	AddApps(counts map[string]api.AppCounts)
	// AppEverywhere has a row without a valid site name for a region that does not answer.
	AppEverywhere(ctx context.Context, app string, states ...wire.State) []sites.AppOnSite
}
