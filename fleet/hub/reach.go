package hub

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/reach"
)

// newReach makes the way to the APIs of sites.
func (p *parts) newReach() *reach.Hub {
	return reach.NewHub(reach.HubConfig{
		Who: p.gate.User, Still: p.users.StillValid, Rules: p.gate.Rules(), Sites: p.channel.Client().Transport, Record: p.audit.Record, Log: p.log,
		Labels: func(site string) (labels.Set, bool) {
			s, ok := p.sites.Remembered(site)
			if !ok {
				return nil, false
			}
			return labels.Set(s.Labels), true
		},
		Away: func(site string) string {
			s, ok := p.sites.Remembered(site)
			if !ok {
				return "it is not known"
			}
			return away(s, time.Now())
		},
	})
}

// signOfLife is how long a site that is said to be cut off may take to answer.
const signOfLife = 10 * time.Second

// vouch takes what a server of a site says whose speaker has lost its way here. It is known by the site's certificate.
func (p *parts) vouch(w http.ResponseWriter, r *http.Request) {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 {
		httpjson.WriteProblem(w, http.StatusUnauthorized, errors.New("no certificate was shown"))
		return
	}
	site, err := p.enrol.Authenticate(r, r.TLS.PeerCertificates[0], wire.Hello{})
	if err != nil {
		httpjson.WriteProblem(w, http.StatusForbidden, err)
		return
	}
	var v wire.Vouch
	if err = wire.Decode(r.Body, wire.MaxVouch, &v); err == nil {
		err = v.Check()
	}
	if err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("read what a server vouches for: %w", err))
		return
	}
	p.channel.Check(site, signOfLife) // its speaker may have been cut off without a word
	if err := p.sites.Vouched(r.Context(), site, &v); err != nil {
		p.siteError(w, site, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// away says how a site was when it was heard of last.
func away(s *api.Site, now time.Time) string {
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
	if strings.HasPrefix(s.Status.Uplink, "the uplink of") {
		return s.Status.Uplink
	}
	if n := len(s.Status.Nodes); n > 0 {
		text += fmt.Sprintf("; then %d of %d nodes were ready", s.Status.ReadyNodes(), n)
	}
	return text
}
