package health

import (
	"context"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
)

// servingPatience ends the wait for a component that does not start, because the API is worth serving without Services.
const servingPatience = time.Minute

// ServesTraffic reports whether a server that started uptime ago can route the LAN's requests to pods.
func ServesTraffic(components []run.Status, uptime time.Duration) bool {
	return uptime > servingPatience || !slices.ContainsFunc(components, func(c run.Status) bool {
		return (c.Name == "kube-proxy" || c.Name == "overlay") && c.State != run.Ready
	})
}

const (
	routingPoll = 50 * time.Millisecond
	// routingPatience ends the wait for a component that does not start. The status reports such a component.
	routingPatience = 15 * time.Second
)

// AwaitRouting returns when kube-proxy and DNS run. After a restart the Node object is still Ready from before. Whoever
// took that as the end of the restart would stop the next node while this node's rules still send it DNS queries.
func AwaitRouting(ctx context.Context, components func() []run.Status) {
	ctx, cancel := context.WithTimeout(ctx, routingPatience)
	defer cancel()
	for slices.ContainsFunc(components(), func(c run.Status) bool {
		return (c.Name == "kube-proxy" || c.Name == "dns") && c.State != run.Ready
	}) {
		if !retry.Sleep(ctx, routingPoll) {
			return
		}
	}
}
