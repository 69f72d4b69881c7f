package recovery

import (
	"context"
	"fmt"
	"net/http"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/remedy"
)

// Gate checks the callers of the routes; *auth.Gate is one.
type Gate interface {
	MaySite(who user.Info, verb, site string) error
}

// caller is a user who may administer the site of a request.
type caller struct {
	site, name string
	may        func(sites ...string) error
}

// Routes returns the routes of `atoll fleet site restore`, `failover` and `failback`. A recovery hands one site's
// secrets and data to another and runs apps there with all rights, so the user must administer every site in it.
func (s *Service) Routes(gate Gate) []route.Route {
	admin := route.RBAC("update", "sites").AndInHandler("the role admin at every site of the recovery")
	return []route.Route{{
		Pattern: "GET /v1/sites/{site}/recovery", Name: "getRecovery",
		Summary: "Show a site's newest restore, failover or failback",
		Caller:  admin, Scope: route.PerSite, Leader: true, Region: route.AtRegion,
		Handler: s.handler(gate, s.serveGet),
	}, {
		Pattern: "POST /v1/sites/{site}/recovery", Name: "beginRecovery",
		Summary: "Begin a restore, failover or failback",
		Caller:  admin, Scope: route.PerSite, Leader: true, Region: route.AtRegion,
		Request: hubapi.NewRecovery{}, Handler: s.handler(gate, s.serveBegin),
	}, {
		Pattern: "DELETE /v1/sites/{site}/recovery", Name: "cancelRecovery", Summary: "Cancel a recovery",
		Query:  []route.Param{{Name: "kind", Summary: "The kind of the recovery to cancel", Required: true}},
		Caller: admin, Scope: route.PerSite, Leader: true, Region: route.AtRegion,
		Handler: s.handler(gate, s.serveCancel),
	}, {
		Pattern: "PUT /v1/sites/{site}/recovery/key", Name: "giveRecoveryKey",
		Summary: "Give a recovery the key to the backups",
		Caller:  admin, Scope: route.PerSite, Leader: true, Region: route.AtRegion,
		Request: hubapi.RecoveryKey{}, Handler: s.handler(gate, s.serveKey),
	}, {
		Pattern: "DELETE /v1/site-backups/{site}", Name: "deleteSiteBackups",
		Summary: "Delete all backups of a deleted site",
		Caller:  route.RBAC("administer", "sites").AndInHandler("the role admin at the site"), Scope: route.PerSite,
		Leader: true, Region: route.AtRegion,
		Handler: route.JSON(func(r *http.Request, who user.Info) (struct{}, error) {
			return struct{}{}, s.conceal(s.serveDeleteBackups(gate, r, who))
		}),
	}}
}

func (s *Service) handler(gate Gate, serve func(r *http.Request, c caller) (*record, error)) route.Handler {
	return route.JSON(func(r *http.Request, who user.Info) (*hubapi.Recovery, error) {
		c := caller{site: r.PathValue("site"), name: who.GetName()}
		c.may = func(sites ...string) error { return s.authorize(gate, who, sites) }
		err := s.authorizeAll(r.Context(), c)
		var rec *record
		if err == nil {
			rec, err = serve(r, c)
		}
		if err != nil {
			return nil, s.conceal(err)
		}
		return &rec.Recovery, nil
	})
}

func (s *Service) authorize(gate Gate, who user.Info, names []string) error {
	for _, name := range names {
		if gate.MaySite(who, access.Administer, name) != nil {
			s.cfg.Audit("site.recovery.refused", who.GetName(), "site", name)
			return route.Fail(http.StatusForbidden, remedy.Wrap(fmt.Errorf("%w: %s has no admin grant for site %s", auth.ErrForbidden, who.GetName(), name),
				"let an administrator make one: atoll fleet user grant %s --role admin --sites SELECTOR", who.GetName()))
		}
	}
	return nil
}

// authorizeAll checks the site, and the others of its recovery.
func (s *Service) authorizeAll(ctx context.Context, c caller) error {
	if err := c.may(c.site); err != nil {
		return err
	}
	r, err := read[record](ctx, s.store, kindActive, c.site)
	if r == nil || err != nil {
		return err
	}
	return c.may(r.sites()...)
}

func (s *Service) serveGet(r *http.Request, c caller) (*record, error) {
	rec, err := s.store.newest(r.Context(), c.site)
	if err == nil && rec == nil {
		err = route.Fail(http.StatusNotFound, fmt.Errorf("%s has never been restored or failed over", c.site))
	}
	return rec, err
}

func (s *Service) serveBegin(r *http.Request, c caller) (*record, error) {
	var q hubapi.NewRecovery
	err := httpjson.Read(r, &q)
	if err == nil {
		err = checkRequest(c.site, q)
	}
	if err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	if q.To != "" {
		if err := c.may(q.To); err != nil {
			return nil, err
		}
	}
	return s.begin(r.Context(), c.site, c.name, q)
}

func (s *Service) conceal(err error) error {
	return route.Conceal(err, s.cfg.Log, "a recovery request failed")
}

func (s *Service) serveCancel(r *http.Request, c caller) (*record, error) {
	return s.cancel(r.Context(), c.site, c.name, hubapi.RecoveryKind(r.URL.Query().Get("kind")))
}

func (s *Service) serveKey(r *http.Request, c caller) (*record, error) {
	var key hubapi.RecoveryKey
	if err := httpjson.Read(r, &key); err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	return s.giveKey(r.Context(), c.site, c.name, key)
}
