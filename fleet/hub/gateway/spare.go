package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/contract/spare"
	"github.com/atollhq/atoll/internal/remedy"
)

func (g *Gateway) auditSpareInstall(w enrol.Waiting) {
	g.cfg.Audit("spare.install", "system:spare:"+w.ID, "site", w.Site, "node", w.Node, "code", w.ID, "from", w.From)
}

func (g *Gateway) serveSpareSeed(*http.Request, user.Info) (spare.Seed, error) {
	return spare.Seed{Hub: g.cfg.HubURL, Roots: g.cfg.Roots}, nil
}

// waitingRoom lists sites and spares, without the spares' grants.
func (g *Gateway) waitingRoom(ctx context.Context) ([]enrol.Waiting, error) {
	if err := g.enrol.ExpireSpares(ctx); err != nil {
		return nil, err
	}
	room, err := enrolStore{g.cfg.Sites}.Waiting(ctx)
	for _, w := range room {
		if w.Spare != nil {
			w.Spare.Grant = nil
		}
	}
	return room, err
}

// serveSpareApproval answers the approval of a spare. It returns false, and writes nothing, for any other code.
func (g *Gateway) serveSpareApproval(w http.ResponseWriter, r *http.Request, who user.Info, a hubapi.Approval) bool {
	room, err := g.waitingRoom(r.Context())
	if err != nil {
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		return true
	}
	code := strings.ToLower(strings.TrimSpace(r.PathValue("code")))
	i := slices.IndexFunc(room, func(w enrol.Waiting) bool { return w.ID == code && w.Spare != nil })
	if i < 0 {
		return false
	}
	machine, status := room[i], http.StatusConflict
	// A server holds all keys of its site. A user who brings a grant has the token already.
	if a.Grant == nil && !g.isSiteAdmin(who, a.Site) {
		status, err = http.StatusForbidden, remedy.Wrap(fmt.Errorf("%s is not an admin of a site named %.80q", who.GetName(), a.Site),
			"check the name, or let an administrator run: atoll fleet user grant %s --role admin --sites SELECTOR", who.GetName())
	} else {
		a.Node, err = g.approveSpare(r.Context(), machine, slices.Delete(room, i, i+1), a, who.GetName())
	}
	if err != nil {
		g.cfg.Audit("spare.refused", who.GetName(), "site", wire.OneLine(a.Site), "code", code, "why", err.Error())
		httpjson.WriteProblem(w, status, err)
		return true
	}
	g.cfg.Audit("spare.approve", who.GetName(), "site", a.Site, "node", a.Node, "code", code, "hardware", machine.Hardware, "from", machine.From)
	httpjson.Write(w, http.StatusOK, hubapi.Approval{Site: a.Site, Node: a.Node})
	return true
}

func (g *Gateway) isSiteAdmin(who user.Info, site string) bool {
	scope := g.cfg.Gate.Scope(who)
	return scope.Everywhere(access.Administer) || (scope.Bounded() && g.cfg.Gate.MaySite(who, access.Administer, site) == nil)
}

func (g *Gateway) approveSpare(ctx context.Context, machine enrol.Waiting, others []enrol.Waiting, a hubapi.Approval, by string) (node string, err error) {
	site, err := g.cfg.Sites.Get(ctx, a.Site)
	switch {
	case errors.Is(err, sites.ErrNotFound), err == nil && a.Grant == nil && site.Status.EnrolledAt == nil:
		return "", remedy.Wrap(fmt.Errorf("no site named %.80q has enrolled", a.Site),
			"check the name; for a new site, run `atoll fleet site approve --site NAME CODE CODE CODE`, which keeps the token from the hub")
	case err != nil:
		return "", err
	case len(a.Labels) > 0:
		return "", remedy.Wrap(errors.New("a spare does not change its site's labels"), "leave out the labels")
	case a.Node != "" && !wire.ValidName(a.Node):
		return "", remedy.Wrap(fmt.Errorf("%.80q is not the name of a node", a.Node), "use lower-case letters, digits and dashes")
	case a.Grant == nil:
		if a.Node, err = placeFor(site, a.Node, machine.ID, others); err != nil {
			return "", err
		}
		if a.Grant, err = g.fetchGrant(ctx, spare.Request{Recipient: machine.Spare.Recipient, Site: a.Site, Node: a.Node, User: by}); err != nil {
			return "", fmt.Errorf("ask site %s for its token: %w", a.Site, err)
		}
	}
	if len(a.Grant) == 0 || len(a.Grant) > spare.MaxGrantBytes {
		return "", fmt.Errorf("the encrypted token and settings must have 1 to %d bytes", spare.MaxGrantBytes)
	}
	return a.Node, enrolStore{g.cfg.Sites}.ChangeWaiting(ctx, machine.ID, func(w *enrol.Waiting) error {
		if w.Key != machine.Key {
			return fmt.Errorf("machine %s no longer waits", machine.ID)
		}
		w.Site, w.Node, w.By = a.Site, a.Node, by
		w.Spare = &spare.Record{Recipient: machine.Spare.Recipient, Grant: a.Grant, Expires: time.Now().Add(spare.ApprovalLifetime).UTC()}
		return nil
	})
}

// placeFor returns the name under which a spare joins. With a failed server's name, the spare takes that server's vote
// and Node at once. wish is the operator's choice, if any.
func placeFor(site *api.Site, wish, code string, others []enrol.Waiting) (string, error) {
	if err := canTakeSpare(site); err != nil {
		return "", err
	}
	var failed []string
	servers := 0
	for _, n := range site.Status.Nodes {
		switch {
		case n.Name == wish && (n.Ready || n.Role != "server"):
			return "", remedy.Wrap(fmt.Errorf("node %s is not a failed server", wish), "name a server that `atoll fleet site show %s` lists as not ready", site.Name)
		case n.Role == "server":
			if servers++; !n.Ready {
				failed = append(failed, n.Name)
			}
		}
	}
	switch {
	case wish != "":
	case len(failed) == 1:
		wish = failed[0]
	case len(failed) > 1:
		return "", remedy.Wrap(fmt.Errorf("several servers are not ready: %s", strings.Join(failed, ", ")), "choose one with --node")
	case servers > 0 && servers%2 == 0: // the failed server has been removed already
		wish = "node-" + code
	default:
		return "", remedy.Wrap(fmt.Errorf("site %s reports no failed server", site.Name),
			"check the site's name, or switch off the old server and wait up to three minutes; to add a standby server, give it a new name with --node")
	}
	for _, w := range others {
		if w.Spare != nil && w.Site == site.Name && w.Node == wish {
			return "", remedy.Wrap(fmt.Errorf("machine %s is approved as %s already", w.ID, wish), "if that machine is broken, give this one a new name with --node")
		}
	}
	return wish, nil
}

func canTakeSpare(site *api.Site) error {
	switch st := &site.Status; {
	case st.Adopted:
		return remedy.Wrap(fmt.Errorf("site %s is an adopted cluster", site.Name), "add nodes with the cluster's own tools")
	case st.Phase != api.PhaseConnected:
		return remedy.Wrap(fmt.Errorf("site %s is %s, and only the site has its token", site.Name, st.Phase),
			"if one server is left, run `atoll fleet site recover` first; if none is, pass the token of `atoll fleet site restore` with --site-token-file")
	case st.AssumedCapability() < wire.CapabilityTrade: // other outdated sites may need a spare before they can upgrade
		return remedy.Wrap(fmt.Errorf("site %s runs atoll %s, which cannot send its token to a spare", site.Name, st.Agent),
			"upgrade the site, or pass the output of `atoll token site` with --site-token-file")
	}
	return nil
}

func (g *Gateway) fetchGrant(ctx context.Context, r spare.Request) ([]byte, error) {
	request, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	conn, err := g.DialSite(ctx, r.Site, spare.SitePath, http.Header{spare.Header: {string(request)}})
	if err != nil {
		return nil, err
	}
	defer conn.Abort(nil)
	if err := conn.SetReadDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(conn, spare.MaxGrantBytes+1))
}
