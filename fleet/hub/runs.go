package hub

import (
	"context"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/hostupdate"
	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/fleet/hub/images/registry"
	"github.com/atollhq/atoll/fleet/hub/release"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/runs"
	"github.com/atollhq/atoll/fleet/hub/runs/podapi"
	"github.com/atollhq/atoll/fleet/internal/pinning"
)

// newRuns builds the coordinator of one-off runs. It needs the gateway.
func (h *Hub) newRuns(p *parts) *runs.Service {
	images := &pins.Service{Store: p.images, Sites: h.sites, Bundle: p.blobs.Read, Policy: release.SignaturePolicy(p.objects)}
	return runs.New(runs.Config{
		Sites: h.sites, Scope: p.gate.Scope, Dial: p.gateway.DialSite, Key: p.signingKeys.Current,
		MayPull: func(ctx context.Context, who user.Info) bool {
			return p.gate.May(ctx, who, registry.VerbPull, "images", "") == nil
		},
		Pin: func(ctx context.Context, requests []pinning.Request) ([]pinning.Pin, error) {
			return images.Draft("").Pin(ctx, requests)
		},
		Audit: p.audit.Record, Ended: p.history.Add, Log: h.log.With("component", "runs"),
	})
}

// runRoutes returns the routes of one-off work: runs, Pods and host updates.
func (h *Hub) runRoutes() []route.Route {
	p := h.parts
	pods := &podapi.Server{Runs: p.runs, User: p.gate.User, Rules: p.gate.Rules(), Audit: p.audit.Record}
	hosts := &hostupdate.Server{Objects: p.objects, Sites: h.sites, Cached: p.dashboard.HostUpdates, Gate: p.gate, Audit: p.audit.Record}
	return slices.Concat(p.runs.Routes(p.gate.User), pods.Routes(), hosts.Routes())
}
