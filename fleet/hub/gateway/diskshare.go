package gateway

import (
	"errors"
	"net/http"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/contract/diskkey"
)

var (
	errUnknownDisk   = errors.New("this node does not belong to the site, or the site is revoked")
	errSiteConnected = errors.New("the site is connected, so its own nodes must unlock this one")
	errNodeWasDown   = errors.New("the site reported this node as down before it lost its connection")
)

// mayUnlock decides whether the hub helps a locked server, and returns the server's name. The hub cannot see where a
// machine is, so it helps only one that went dark together with its site. A machine that was carried off did not.
func mayUnlock(site api.SiteStatus, disk diskkey.ID) (string, error) {
	i := slices.IndexFunc(site.Nodes, func(n api.SiteNode) bool { return n.DiskID == string(disk) })
	switch {
	case i < 0 || disk == "" || (site.Phase != api.PhaseAway && site.Phase != api.PhaseConnected):
		return "", errUnknownDisk
	case site.Phase == api.PhaseConnected:
		return "", errSiteConnected
	case !site.Nodes[i].Ready:
		return "", errNodeWasDown
	}
	return site.Nodes[i].Name, nil
}

// diskShare serves diskkey.HubPath. The site's certificate is on the locked disk, so the request's signature is the
// only authentication.
func (g *Gateway) diskShare(w http.ResponseWriter, r *http.Request) {
	hub, err := g.diskIdentity()
	if err != nil {
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	if r.Method != http.MethodPost {
		_, _ = w.Write([]byte(hub.ID)) // the node asks again
		return
	}
	var request diskkey.Request
	var answer []byte
	if err = wire.Decode(r.Body, diskkey.MaxMessageBytes, &request); err == nil {
		answer, err = hub.Answer(request)
	}
	if err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, err)
		return
	}
	name := r.PathValue("site")
	site, err := g.cfg.Sites.Get(r.Context(), name)
	if errors.Is(err, sites.ErrNotFound) {
		site = &api.Site{}
	} else if err != nil {
		g.cfg.Log.Warn("cannot look up the site of a locked node", "err", err)
		httpjson.WriteProblem(w, http.StatusServiceUnavailable, errors.New("the hub cannot read its database"))
		return
	}
	node, err := mayUnlock(site.Status, request.Node)
	if errors.Is(err, errSiteConnected) {
		g.Probe(name) // a connection outlives a power cut by minutes
	}
	if err != nil {
		httpjson.WriteProblem(w, http.StatusForbidden, err)
		return
	}
	g.cfg.Audit("site.unlock", "system:site:"+name, "site", name, "node", node, "from", r.RemoteAddr)
	_, _ = w.Write(answer) // as above
}
