package health

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/pkg/run"
)

// servingPatience ends the wait for a component that does not start, because the API is worth serving without Services.
const servingPatience = time.Minute

// ServesTraffic reports whether a server that started uptime ago can route the LAN's requests to pods.
func ServesTraffic(components []run.Status, uptime time.Duration) bool {
	return uptime > servingPatience || !slices.ContainsFunc(components, func(c run.Status) bool {
		return (c.Name == "kube-proxy" || c.Name == "overlay") && c.State != run.Ready
	})
}
