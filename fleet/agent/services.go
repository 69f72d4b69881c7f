package agent

import (
	"context"
	"net/http"
	"net/netip"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/internal/mcs/sitectl"
	"github.com/atollhq/atoll/fleet/link/channel"
)

// Services is what the agent needs from its node to export and import Services.
type Services struct {
	// Address returns where pods reach this node. Only the nodes and PodNetwork may connect there.
	Address    func(context.Context) (netip.Addr, error)
	PodNetwork netip.Prefix
	Audit      func(event string, facts ...any)
}

// services serves the hub's streams to exported Services. run works while this server leads.
type services struct {
	http.Handler
	run func(context.Context)
}

func newServices(t *talk) services {
	cfg := t.cfg
	if cfg.Services == nil {
		return services{http.NotFoundHandler(), func(context.Context) {}}
	}
	site := sitectl.New(sitectl.Config{
		Kube: cfg.Kube, Node: cfg.Node, Allowed: cfg.Reach >= access.Operator, Log: cfg.Log,
		Address: cfg.Services.Address, PodNetwork: cfg.Services.PodNetwork, Audit: cfg.Services.Audit,
		Site:     func() string { id, _ := cfg.Identity.Identity(); return id.Site },
		Hub:      talkTransport{t},
		HubURL:   channel.BaseURL,
		Received: func() int64 { return t.client.Status().In },
	})
	return services{site, func(ctx context.Context) {
		if err := site.Run(ctx); err != nil {
			cfg.Log.Error("services between sites do not work", "err", err)
		}
	}}
}

// talkTransport finds the client late, because the client is made from the handler.
type talkTransport struct{ t *talk }

func (t talkTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.t.client.RoundTrip(r)
}
