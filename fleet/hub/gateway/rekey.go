package gateway

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/sitefacts"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/siterekey"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/remedy"
)

func (g *Gateway) serveRekeyStatus(r *http.Request, _ user.Info) (*hubapi.Rekey, error) {
	known, err := g.Enrolled(r.Context(), r.PathValue("site"))
	if err != nil {
		return nil, enrolmentError(err)
	}
	return &hubapi.Rekey{Status: known.Rekey.Clone().Status()}, nil
}

// serveRekey needs the role admin at the site, because a rekey removes nodes and restarts all pods.
func (g *Gateway) serveRekey(r *http.Request, who user.Info) (*hubapi.Rekey, error) {
	site := r.PathValue("site")
	refuse := func(status int, err error) error {
		g.cfg.Audit("site.rekey.refused", who.GetName(), "site", site, "why", err.Error())
		return route.Fail(status, err)
	}
	scope := g.cfg.Gate.Scope(who)
	adminOfSite := scope.Everywhere(access.Administer) ||
		(scope.Bounded() && g.cfg.Gate.MaySite(who, access.Administer, site) == nil)
	if !adminOfSite {
		return nil, refuse(http.StatusForbidden, remedy.Wrap(fmt.Errorf("%s is not an admin of a site named %s", who.GetName(), site),
			"check the name, or let an administrator run: atoll fleet user grant %s --role admin --sites SELECTOR", who.GetName()))
	}
	order := siterekey.Order{ID: "hub-" + strings.ToLower(rand.Text()[:12]), By: who.GetName()}
	err := httpjson.Read(r, &order.Request)
	if err == nil {
		err = order.Check()
	}
	if err != nil {
		return nil, refuse(http.StatusBadRequest, err)
	}
	// An interrupted command must not leave the key revoked and the phase unchanged.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), 30*time.Second)
	defer cancel()
	switch answer, err := g.orderRekey(ctx, site, order); {
	case errors.Is(err, sites.ErrNotFound), errors.Is(err, enrol.ErrNotFound):
		return nil, refuse(http.StatusNotFound, remedy.Wrap(fmt.Errorf("no site named %s has enrolled", site), "see `atoll fleet site list`"))
	case err != nil:
		return nil, refuse(http.StatusConflict, err)
	default:
		return &answer, nil
	}
}

func (g *Gateway) orderRekey(ctx context.Context, site string, order siterekey.Order) (none hubapi.Rekey, err error) {
	row, err := g.cfg.Sites.Get(ctx, site)
	if err != nil {
		return none, err
	}
	known, err := g.Enrolled(ctx, site)
	if err != nil {
		return none, err
	}
	if err := canRekey(row, known); err != nil {
		return none, err
	}
	if order.Replace, err = g.exposedSecrets(ctx, row); err != nil {
		return none, fmt.Errorf("list the site's secrets: %w", err)
	}
	var nodes []string
	for _, n := range row.Status.Nodes {
		nodes = append(nodes, n.Name)
	}
	record, ended, err := g.enrol.OrderRekey(ctx, site, order, nodes)
	if err != nil {
		return none, err
	}
	if !order.DryRun && record.Open() {
		g.cfg.Audit("site.rekey", order.By, "site", site, "id", record.Order.ID, "without", strings.Join(order.Without, ","), "reason", order.Reason, "code", order.Code)
		err = g.reconcileRevoked(ctx, site)
	}
	return hubapi.Rekey{Status: record.Status(), Ended: ended}, err
}

// canRekey believes the status only while no server has checked in, because a thief can report any version.
func canRekey(site *api.Site, known enrol.Site) error {
	switch st, busy := &site.Status, sitefacts.Refusal(operation.Rekey, site); {
	case busy != "":
		// A restore takes a new key for the arrival of blank nodes.
		return remedy.Wrap(fmt.Errorf("site %s %s", site.Name, busy),
			"finish or cancel that first; `atoll fleet site revoke` locks a thief out meanwhile")
	case known.Rekey != nil:
	case st.Adopted:
		return remedy.Wrap(fmt.Errorf("site %s is an adopted cluster, whose keys atoll does not manage", site.Name),
			"run `atoll fleet site revoke`, replace the keys with the cluster's own tools, and adopt it again")
	case st.Outdated():
		return remedy.Wrap(fmt.Errorf("site %s: %s", site.Name, api.OutdatedCause),
			"run `atoll fleet site revoke` now, upgrade the site's nodes, and then repeat this command")
	}
	return nil
}

// checkedIn audits what a check-in has changed. It also repairs the phase after a crash between the two writes.
func (g *Gateway) checkedIn(ctx context.Context, node string, before, after enrol.Site) error {
	was, is, site := before.Rekey.Clone(), after.Rekey.Clone(), after.Name
	audit := func(event string, facts ...any) {
		g.cfg.Audit(event, "system:site:"+site, append([]any{"site", site, "node", node}, facts...)...)
	}
	if n := len(is.Servers); n > len(was.Servers) {
		audit("site.node-key", "key", is.Servers[n-1].Key)
	}
	if is.Order == nil || !was.Order.Finished.IsZero() {
		return nil
	}
	if after.Key != before.Key {
		audit("site.rekey.accept", "id", is.Order.ID, "key", after.Key, "code", is.Order.Code)
	}
	if !is.Order.Finished.IsZero() {
		audit("site.rekey.done", "id", is.Order.ID)
	}
	return g.reconcileRevoked(ctx, site)
}

// reconcileRevoked makes the phase follow the key. Other replicas close the site's channel when they see the phase.
func (g *Gateway) reconcileRevoked(ctx context.Context, site string) error {
	for changed := true; changed; { // the key may change between the read and the write
		known, err := g.Enrolled(ctx, site)
		if err != nil {
			return err
		}
		err = g.cfg.Sites.Modify(ctx, site, func(s *api.Site) (bool, error) {
			revoked := !known.Revoked.IsZero()
			if changed = revoked != (s.Status.Phase == api.PhaseRevoked); changed {
				s.Status.Phase, s.Status.Since, s.Status.Hub = api.PhaseAway, &metav1.Time{Time: time.Now().UTC().Truncate(time.Second)}, ""
				if revoked {
					s.Status.Phase = api.PhaseRevoked
				}
			}
			return changed, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
