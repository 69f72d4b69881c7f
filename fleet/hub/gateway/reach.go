package gateway

import (
	"fmt"
	"net/http"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access/teamview"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/fleet/link/siteauth"
	"github.com/atollhq/atoll/internal/remedy"
)

func (g *Gateway) newReach() *reach.Hub {
	return reach.NewHub(reach.HubConfig{
		Who: g.cfg.Gate.User, Still: g.cfg.StillValid, Rules: g.cfg.Gate.Rules(),
		Sites: g.channel.Client().Transport, Record: g.cfg.Audit, Log: g.cfg.Log,
		Labels: func(site string) (labels.Set, bool) {
			s, ok := g.cfg.Sites.Remembered(site)
			if !ok {
				return nil, false
			}
			return labels.Set(s.Labels), true
		},
		RefuseTeams: func(site string) string {
			s, ok := g.cfg.Sites.Remembered(site)
			if !ok {
				return "it is not known"
			}
			if err := teamview.InRegion(s); err != nil {
				return err.Error() + "; " + remedy.Of(err)
			}
			return ""
		},
		Away: func(site string) string {
			s, ok := g.cfg.Sites.Remembered(site)
			if !ok {
				return "it is not known"
			}
			return whyUnreachable(s, time.Now()) + g.rescues.hint(site)
		},
	})
}

// probeTimeout is how long a site that is reported as cut off may take to answer a probe.
const probeTimeout = 10 * time.Second

// vouch accepts a server's report that the node holding the site's connection has lost its uplink. The site's
// certificate authenticates the server.
func (g *Gateway) vouch(w http.ResponseWriter, r *http.Request) {
	site, ok := g.siteOfCertificate(w, r)
	if !ok {
		return
	}
	var v wire.Vouch
	err := wire.Decode(r.Body, wire.MaxVouch, &v)
	if err == nil {
		err = v.Check()
	}
	if err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("read what a server vouches for: %w", err))
		return
	}
	g.channel.Check(site, probeTimeout) // the session may have died without being closed
	if err := g.cfg.Sites.Vouched(r.Context(), site, &v); err != nil {
		g.writeSiteError(w, site, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// whyUnreachable describes a site's state when it was last heard from.
func whyUnreachable(s *api.Site, now time.Time) string {
	if refusal := s.Status.Refused(now); refusal != nil {
		return refusal.Text + "; " + refusal.Remedy
	}
	switch s.Status.Phase {
	case api.PhasePending, api.PhaseWaiting:
		return "it has never been connected"
	case api.PhaseRevoked:
		return "its key was revoked"
	case api.PhaseConnected:
		return "it is connected to the hub " + s.Status.Hub
	}
	text := "nothing was heard of it"
	if s.Status.LastSeen != nil {
		text += " since " + s.Status.LastSeen.UTC().Format(time.RFC3339) + " (" + now.Sub(s.Status.LastSeen.Time).Round(time.Second).String() + ")"
	}
	if statustext.IsVouch(s.Status.Uplink) {
		return s.Status.Uplink
	}
	if n := len(s.Status.Nodes); n > 0 {
		text += fmt.Sprintf("; then %d of %d nodes were ready", s.Status.ReadyNodes(), n)
	}
	return text
}

// siteOfCertificate authenticates a server that posts outside its site's channel. It writes the refusal if ok is false.
func (g *Gateway) siteOfCertificate(w http.ResponseWriter, r *http.Request) (site string, ok bool) {
	status := http.StatusUnauthorized
	leaf, err := siteauth.Poster(r, g.nonces)
	if err == nil {
		status = http.StatusForbidden
		site, err = g.enrol.Authenticate(r, leaf, wire.Hello{})
	}
	if err != nil {
		w.Header().Set(wire.HeaderNonce, g.nonces.New()) // a proxy may have dropped the certificate, or shown its own
		httpjson.WriteProblem(w, status, err)
		return "", false
	}
	return site, true
}
