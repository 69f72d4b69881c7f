package gateway

import (
	"context"
	"fmt"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
)

// serverVerdict takes the verdict of a server whose site has no working leader.
func (g *Gateway) serverVerdict(w http.ResponseWriter, r *http.Request) {
	site, ok := g.siteOfCertificate(w, r)
	if !ok {
		return
	}
	var v wire.ServerVerdict
	err := wire.Decode(r.Body, wire.MaxVouch, &v)
	if err == nil {
		err = v.Check()
	}
	if err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("read a server's verdict: %w", err))
		return
	}
	g.probeChannel(r.Context(), site)
	if err := g.cfg.Sites.ServerVerdict(r.Context(), site, &v); err != nil {
		g.writeSiteError(w, site, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// probeChannel ends the channel of a leader that has lost power, which would otherwise stay open for minutes.
func (g *Gateway) probeChannel(ctx context.Context, site string) {
	for _, to := range g.routesTo(site) {
		if to.hub == g.cfg.HubID {
			g.channel.Check(site, probeTimeout)
		} else if conn, err := g.dial(ctx, to, wire.PathVerdict, nil); err == nil {
			// A site refuses this stream. The replica that holds the channel probes it if no refusal comes.
			_ = conn.Close()
		}
	}
}
