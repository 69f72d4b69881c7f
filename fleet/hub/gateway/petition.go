package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"golang.org/x/time/rate"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	kindPetitions   sites.Kind       = "disk-petitions" // one row for each site
	petitionsFormat versioned.Format = 1

	// Anybody can petition, so the rows and the writes are bounded.
	maxPetitions            = 16
	petitionWritesPerSecond = 50
	// A petition ends petitionLasts after its last plea. Pleas are stored only every petitionRefresh.
	petitionLasts   = 3 * time.Minute
	petitionRefresh = time.Minute
)

var (
	errNodeIsReady    = errors.New("the site reports this node as ready")
	errManyPetitions  = errors.New("too many machines ask to be unlocked")
	errNoSuchPetition = errors.New("no locked machine of this site has that code")
)

type petition struct {
	diskkey.Waiting
	Seen  time.Time `json:"seen"`
	Grant []byte    `json:"grant,omitempty"` // only the node's memory has the key to it
}

// petitions is a site's row.
type petitions struct {
	All []petition `json:"all"`
}

func decodePetitions(body []byte, now time.Time) (row petitions, err error) {
	if body == nil {
		return row, nil
	}
	if err := petitionsFormat.Check("the list of locked nodes", body); err != nil {
		return row, err
	}
	err = json.Unmarshal(body, &row)
	row.All = slices.DeleteFunc(row.All, func(p petition) bool { return now.Sub(p.Seen) > petitionLasts })
	return row, err
}

// find returns nil if no petition has the code.
func (row *petitions) find(site, code string) *petition {
	if i := slices.IndexFunc(row.All, func(p petition) bool { return p.HasCode(site, code) }); i >= 0 {
		return &row.All[i]
	}
	return nil
}

// take notes a plea. A node that has restarted replaces its earlier petition. Errors: errManyPetitions.
func (row *petitions) take(site string, plea diskkey.Plea, from string, now time.Time) error {
	p := row.find(site, plea.Code(site))
	if p == nil {
		row.All = slices.DeleteFunc(row.All, func(p petition) bool { return p.Node == plea.Node && p.From == from })
		if len(row.All) >= maxPetitions {
			return errManyPetitions
		}
		row.All = append(row.All, petition{Waiting: diskkey.Waiting{Plea: diskkey.Plea{Petition: plea.Petition}, From: from, Since: now}})
		p = &row.All[len(row.All)-1]
	}
	p.Seen, p.Cause = now, wire.OneLine(plea.Cause)
	if p.Approved && plea.Outcome != (diskkey.Outcome{}) {
		p.Outcome, p.Approved, p.Grant = diskkey.Outcome{Unlocked: plea.Unlocked, Failure: wire.OneLine(plea.Failure)}, false, nil
	}
	return nil
}

// mayPetition admits the encrypted nodes that a site has reported, unless the site says that the node is running.
func mayPetition(site api.SiteStatus, node string) error {
	i := slices.IndexFunc(site.Nodes, func(n api.SiteNode) bool { return n.Name == node && n.Encryption != "" })
	switch {
	case i < 0 || (site.Phase != api.PhaseAway && site.Phase != api.PhaseConnected):
		return errUnknownDisk
	case site.Phase == api.PhaseConnected && site.Nodes[i].Ready:
		return errNodeIsReady
	}
	return nil
}

func (g *Gateway) petitionsOf(ctx context.Context, site string) (petitions, error) {
	body, err := g.cfg.Sites.Object(ctx, kindPetitions, site)
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return petitions{}, err
	}
	return decodePetitions(body, time.Now())
}

func (g *Gateway) changePetitions(ctx context.Context, site string, change func(*petitions) error) error {
	return g.cfg.Sites.ChangeObject(ctx, kindPetitions, site, func(old []byte) ([]byte, error) {
		row, err := decodePetitions(old, time.Now())
		if err == nil {
			err = change(&row)
		}
		if err != nil {
			return nil, err
		}
		return petitionsFormat.Marshal(row)
	})
}

func (g *Gateway) servePlea(w http.ResponseWriter, r *http.Request, writes *rate.Limiter) {
	var plea diskkey.Plea
	err := wire.Decode(r.Body, diskkey.MaxPleaBytes, &plea)
	if err == nil {
		err = plea.Check()
	}
	if err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, err)
		return
	}
	from, _, _ := net.SplitHostPort(r.RemoteAddr) // only shown
	switch grant, err := g.hearPlea(r.Context(), r.PathValue("site"), plea, from, writes); {
	case errors.Is(err, errUnknownDisk), errors.Is(err, errNodeIsReady):
		httpjson.WriteProblem(w, http.StatusForbidden, err)
	case errors.Is(err, errManyPetitions):
		httpjson.WriteProblem(w, http.StatusTooManyRequests, err)
	case err != nil:
		g.cfg.Log.Warn("cannot note a locked node", "err", err)
		httpjson.WriteProblem(w, http.StatusServiceUnavailable, errors.New("the hub cannot use its database"))
	default:
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(grant) // the node asks again
	}
}

func (g *Gateway) hearPlea(ctx context.Context, site string, plea diskkey.Plea, from string, writes *rate.Limiter) (grant []byte, err error) {
	known, ok := g.cfg.Sites.Remembered(site)
	if !ok {
		return nil, errUnknownDisk
	}
	if err := mayPetition(known.Status, plea.Node); err != nil {
		if errors.Is(err, errNodeIsReady) && writes.Allow() {
			g.Probe(site) // a connection outlives a power cut by minutes
		}
		return nil, err
	}
	row, err := g.petitionsOf(ctx, site)
	if err != nil {
		return nil, err
	}
	now, code := time.Now().UTC(), plea.Code(site)
	p := row.find(site, code)
	answered := p != nil && p.Approved && plea.Outcome != diskkey.Outcome{}
	if p != nil && !answered && (p.Approved || now.Sub(p.Seen) < petitionRefresh) {
		return p.Grant, nil
	}
	if !answered && !writes.Allow() {
		return nil, errManyPetitions
	}
	err = g.changePetitions(ctx, site, func(row *petitions) error { return row.take(site, plea, from, now) })
	if err == nil && answered {
		g.cfg.Audit("site.unlock.outcome", "system:site:"+site, "site", site, "node", plea.Node, "code", code, "from", from,
			"unlocked", plea.Unlocked, "why", wire.OneLine(plea.Failure))
	}
	return nil, err
}

func (g *Gateway) listPetitions(r *http.Request, _ user.Info) ([]diskkey.Waiting, error) {
	site := r.PathValue("site")
	if _, ok := g.cfg.Sites.Remembered(site); !ok {
		return nil, route.Fail(http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no site %.80q", site), "see `atoll fleet site list`"))
	}
	row, err := g.petitionsOf(r.Context(), site)
	var list []diskkey.Waiting
	for _, p := range row.All {
		list = append(list, p.Waiting)
	}
	return list, err
}

func (g *Gateway) approvePetition(r *http.Request, who user.Info) error {
	site := r.PathValue("site")
	refuse := func(status int, err error) error {
		g.cfg.Audit("site.unlock.refused", who.GetName(), "site", wire.OneLine(site), "why", err.Error())
		return route.Fail(status, err)
	}
	if !g.isSiteAdmin(who, site) {
		return refuse(http.StatusForbidden, remedy.Wrap(fmt.Errorf("%s is not an admin of the site", who.GetName()),
			"let an administrator run: atoll fleet user grant %s --role admin --sites SELECTOR", who.GetName()))
	}
	var a diskkey.Approval
	if err := httpjson.Read(r, &a); err != nil || len(a.Grant) == 0 || len(a.Grant) > diskkey.MaxMessageBytes {
		return refuse(http.StatusBadRequest, fmt.Errorf("the request needs a code, and a grant of 1 to %d bytes", diskkey.MaxMessageBytes))
	}
	var approved petition
	err := g.changePetitions(r.Context(), site, func(row *petitions) error {
		p := row.find(site, a.Code)
		if p == nil {
			return errNoSuchPetition
		}
		p.Approved, p.Grant, p.Outcome, p.Seen = true, a.Grant, diskkey.Outcome{}, time.Now().UTC()
		approved = *p
		return nil
	})
	switch {
	case errors.Is(err, errNoSuchPetition):
		return refuse(http.StatusConflict, remedy.Wrap(err, "have the code read again; it changes when the machine restarts"))
	case err != nil:
		return refuse(http.StatusInternalServerError, err)
	default:
		g.cfg.Audit("site.unlock.approve", who.GetName(), "site", site, "node", approved.Node, "code", approved.Code(site), "from", approved.From)
		return nil
	}
}
