package nodetelemetry

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
)

const pathRequests = "/v1/ingress/requests"

// Proxy is the node's ingress proxy.
type Proxy interface {
	Overflows() []route.OverflowCount
	Requests() (counts []traffic.Counts, known bool)
}

// Ingress passes the proxy's counts to the node's collector, and to the metric rules on the site's leader.
type Ingress struct {
	proxy Proxy
	peers *peers.Network
}

// Use sets the source of the counts, and lets servers read them. Call Use before any component runs.
func (i *Ingress) Use(proxy Proxy, network *peers.Network) {
	i.proxy, i.peers = proxy, network
	network.Handle("POST "+pathRequests, peers.PodServers, peers.JSON(i.requestsOf))
}

// Requests is a collect.Config.Requests.
func (i *Ingress) Requests() []traffic.Counts {
	counts, _ := i.proxy.Requests() // unknown counts leave a gap
	return counts
}

// requestsOf refuses while the counts are unknown. A rule would take all of them for new once they appear.
func (i *Ingress) requestsOf(_ context.Context, o traffic.Object) ([]traffic.Counts, error) {
	counts, known := i.proxy.Requests()
	if !known {
		return nil, errors.New("the ingress has not started yet")
	}
	return slices.DeleteFunc(counts, func(c traffic.Counts) bool { return c.Route.Namespace != o.Namespace || c.Route.Name != o.Name }), nil
}

// ReadSite is a traffic.Reader.
func (i *Ingress) ReadSite(ctx context.Context, o traffic.Object) []traffic.Reading {
	nodes := Spools{Peers: i.peers}.Alive()
	readings := make([]traffic.Reading, len(nodes))
	var wg sync.WaitGroup
	for n, node := range nodes {
		r := &readings[n]
		r.Node = node
		wg.Go(func() {
			if node == i.peers.Self() {
				r.Counts, r.Err = i.requestsOf(ctx, o)
			} else {
				r.Err = i.peers.PodClient(node, peers.PodServers).Call(ctx, http.MethodPost, pathRequests, o, &r.Counts)
			}
		})
	}
	wg.Wait()
	return readings
}

// WithOverflows adds the counts of overflowing requests to a collect.Config.Host.
func (i *Ingress) WithOverflows(host func() []collect.Metric) func() []collect.Metric {
	return func() []collect.Metric {
		all := host()
		for _, c := range i.proxy.Overflows() {
			namespace, ingress, _ := strings.Cut(c.Ingress, "/")
			metric := func(result string, n uint64) collect.Metric {
				labels := []string{"ingress", ingress, "namespace", namespace, "result", result}
				return collect.Metric{Name: "atoll_ingress_overflow_requests_total", Labels: labels, Value: float64(n)}
			}
			all = append(all, metric("full", c.Full), metric("sent", c.Sent), metric("unavailable", c.Unavailable))
		}
		return all
	}
}
