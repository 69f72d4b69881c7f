// Package turns makes releases and runs wait for the site's other operations, and reports the site's turn to the hub.
package turns

import (
	"context"
	"maps"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/operation"
)

// brokenAfter outlasts the move of a database in a drain.
const brokenAfter = 30 * time.Second

// Queue decides for one kind of operation, in one goroutine. Site and Trade are nil in an adopted cluster.
type Queue struct {
	Site  operation.Site
	Trade func(context.Context) wire.Trade

	yielding, broken operation.Stopwatch
}

// Wait says what the operation waits for, or returns "". At a site that cannot trade, any change may be the fix.
func (q *Queue) Wait(ctx context.Context, op operation.Name, more operation.Facts) string {
	if q.Site == nil {
		return ""
	}
	f := q.Site.UnderWay(ctx)
	maps.Copy(f, more)
	d := q.yielding.Decide(op, f)
	if q.broken.Read(d.Reason != "" && q.Trade != nil && q.Trade(ctx).State == wire.CannotTrade) >= brokenAfter {
		d = operation.Decide(operation.Fix, f, 0)
	}
	if d.Reason == "" {
		return ""
	}
	return operation.Waiting + d.Reason
}

// Report returns the site's turn for the hub. site may be nil.
func Report(site operation.Site) wire.Turn {
	if site == nil {
		return wire.Turn{}
	}
	t := site.Turn()
	return wire.Turn{Operation: string(t.Operation), Node: t.Node}
}
