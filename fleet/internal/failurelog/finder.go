package failurelog

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Finder finds the log that a site has kept of an app's bundle.
type Finder func(ctx context.Context, app string, bundle wire.Digest, at time.Time) (Excerpt, error)
