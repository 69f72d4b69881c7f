// Package nodetelemetry connects telemetry to a node: it supplies the collector with settings and pods, and lets the
// leader's shipper read the spools of all nodes.
package nodetelemetry

import (
	"context"
	"net/http"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
)

const (
	pathNext   = "/v1/telemetry/next"
	pathSettle = "/v1/telemetry/settle"
)

// Settings returns the site's telemetry settings, and false while telemetry is off.
func Settings(spec settings.Spec) (telemetry.Settings, bool) {
	t := spec.Telemetry
	if t == nil {
		return telemetry.Settings{}, false
	}
	return telemetry.Settings{Interval: t.Interval(), SpoolBytes: t.SpoolLimit(), BytesPerDay: t.DailyBudget(), Audit: t.Audit}, true
}

// Spools locates the spools of a site's nodes for the shipper.
type Spools struct {
	Local ship.Source
	Peers *peers.Network
	// Route is appended to the paths, for spools other than the collector's.
	Route string
}

// Register lets the leader empty this node's spools.
func (s Spools) Register() {
	s.Peers.Handle("POST "+pathNext+s.Route, peers.PodServers, peers.JSON(s.Local.Next))
	s.Peers.Handle("POST "+pathSettle+s.Route, peers.PodServers, peers.JSON(func(ctx context.Context, r telemetry.Receipt) (struct{}, error) {
		return struct{}{}, s.Local.Settle(ctx, r)
	}))
}

// Alive is a ship.Config.Nodes.
func (s Spools) Alive() (alive []string) {
	for _, node := range s.Peers.Nodes() {
		if !peers.Dead(node) {
			alive = append(alive, node.Name)
		}
	}
	return alive
}

// Source is a ship.Config.Source.
func (s Spools) Source(node string) ship.Source {
	if node == s.Peers.Self() {
		return s.Local
	}
	return remoteSpools{s.Peers.PodClient(node, peers.PodServers), s.Route}
}

// remoteSpools implements ship.Source for another node.
type remoteSpools struct {
	client peers.Client
	route  string
}

func (s remoteSpools) Next(ctx context.Context, stream telemetry.Stream) (batch *telemetry.Batch, err error) {
	err = s.client.Call(ctx, http.MethodPost, pathNext+s.route, stream, &batch)
	return batch, err
}

func (s remoteSpools) Settle(ctx context.Context, r telemetry.Receipt) error {
	return s.client.Call(ctx, http.MethodPost, pathSettle+s.route, r, &struct{}{})
}
