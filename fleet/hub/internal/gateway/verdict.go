package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
)

// serverVerdict takes the verdict of a server whose site has no working leader.
func (g *Gateway) serverVerdict(w http.ResponseWriter, r *http.Request) {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		httpjson.WriteProblem(w, http.StatusUnauthorized, errors.New("no certificate was shown"))
		return
	}
	site, err := g.enrol.Authenticate(r, r.TLS.PeerCertificates[0], wire.Hello{})
	if err != nil {
		httpjson.WriteProblem(w, http.StatusForbidden, err)
		return
	}
	var v wire.ServerVerdict
	if err = wire.Decode(r.Body, wire.MaxVouch, &v); err == nil {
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
