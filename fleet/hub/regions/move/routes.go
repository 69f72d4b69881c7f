package move

import (
	"bytes"
	"fmt"
	"io"
	"net/http"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/loop"
)

// Routes returns the route of sites and those of `atoll fleet site move`. everywhere must admit only administrators of
// the whole fleet: a move takes a site's secrets and data out of it, or brings in a site with any labels.
func (s *Service) Routes(everywhere route.Check) []route.Route {
	admin := route.RBAC("administer", "sites").And("the role admin at all sites", everywhere)
	return []route.Route{{
		Pattern: "POST " + sitemove.Path, Summary: "Take a site's step of a move",
		Caller: route.Peer("a site, by its key"), Leader: true,
		Handler: route.JSON(func(r *http.Request, _ user.Info) (any, error) {
			answer, err := s.serveSite(r)
			return answer, s.conceal(err)
		}),
	}, {
		// A move asks each hub whether it has the site, so a parent must answer for itself.
		Pattern: "GET /v1/sites/{site}/move", Name: "getMove", Summary: "Show this hub's side of a site's move",
		Caller: admin, Scope: route.Refused, Leader: true, Region: route.AtParent,
		Handler: route.JSON(withSite(s, s.serveState)),
	}, {
		Pattern: "PUT /v1/sites/{site}/move/arrival", Name: "expectSite",
		Summary: "Prepare this hub for a site, and list how its apps would change",
		Caller:  admin, Scope: route.Refused, Leader: true, Region: route.AtRegion,
		Request: hubapi.NewArrival{}, Handler: route.JSON(withSite(s, s.serveArrival)),
	}, {
		Pattern: "DELETE /v1/sites/{site}/move/arrival", Name: "cancelArrival", Summary: "Stop expecting a site",
		Caller: admin, Scope: route.Refused, Leader: true, Region: route.AtRegion,
		Handler: s.action(func(r *http.Request, k known, by string) error { return s.cancelArrival(r.Context(), k, by) }),
	}, {
		Pattern: "PUT /v1/sites/{site}/move/departure", Name: "orderDeparture",
		Summary: "Order a site to move to another hub",
		Caller:  admin, Scope: route.Refused, Leader: true, Region: route.AtRegion,
		Request: hubapi.NewDeparture{}, Handler: s.action(s.serveDeparture),
	}, {
		Pattern: "DELETE /v1/sites/{site}/move/departure", Name: "cancelDeparture",
		Summary: "Withdraw the order to move",
		Caller:  admin, Scope: route.Refused, Leader: true, Region: route.AtRegion,
		Handler: s.action(func(r *http.Request, k known, by string) error { return s.cancelOrder(r.Context(), k, by) }),
	}, {
		Pattern: "POST /v1/sites/{site}/move/finish", Name: "finishMove",
		Summary: "Finish a move at the hub that the site has left",
		Caller:  admin, Scope: route.Refused, Leader: true, Region: route.AtRegion,
		Request: sitemove.Order{}, Handler: s.action(s.serveFinish),
	}, {
		Pattern: "/v1/sites/{site}/move/backups/{object...}", Summary: "Copy a moving site's encrypted backups",
		Caller: admin, Scope: route.Refused, Region: route.AtRegion, Handler: route.Stream(s.serveBackups),
	}}
}

// withSite loads the request's site for serve, and holds the site's lock during a change.
func withSite[T any](s *Service, serve func(r *http.Request, k known, by string) (T, error)) route.Func[T] {
	return func(r *http.Request, who user.Info) (answer T, err error) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			defer s.lock(r.PathValue("site"))()
		}
		k, err := s.named(r)
		if err == nil {
			answer, err = serve(r, k, who.GetName())
		}
		return answer, s.conceal(err)
	}
}

// action is withSite for a change that has no response body.
func (s *Service) action(serve func(r *http.Request, k known, by string) error) route.Handler {
	return route.Action(func(r *http.Request, who user.Info) error {
		defer s.lock(r.PathValue("site"))()
		k, err := s.named(r)
		if err == nil {
			err = serve(r, k, who.GetName())
		}
		return s.conceal(err)
	})
}

func (s *Service) conceal(err error) error {
	return route.Conceal(err, s.cfg.Log, "a request about a move failed")
}

func readBody[T any](r *http.Request) (body T, err error) {
	err = httpjson.Read(r, &body)
	if err != nil {
		return body, route.Fail(http.StatusBadRequest, fmt.Errorf("read the request: %w", err))
	}
	return body, nil
}

func (s *Service) serveState(r *http.Request, k known, _ string) (hubapi.MoveState, error) {
	return s.state(r.Context(), k)
}

// appChanges lists how a site's apps differ at its new hub.
type appChanges struct {
	Items []sitemove.Change `json:"items"`
}

func (s *Service) serveArrival(r *http.Request, k known, by string) (changes appChanges, err error) {
	q, err := readBody[hubapi.NewArrival](r)
	if err == nil {
		changes.Items, err = s.expect(r.Context(), k, by, q)
	}
	return changes, err
}

func (s *Service) serveDeparture(r *http.Request, k known, by string) error {
	q, err := readBody[hubapi.NewDeparture](r)
	if err != nil {
		return err
	}
	defer loop.Wake(s.wake)
	return s.order(r.Context(), k, by, q)
}

func (s *Service) serveFinish(r *http.Request, k known, by string) error {
	order, err := readBody[sitemove.Order](r)
	if err != nil {
		return err
	}
	return s.finish(r.Context(), k, by, order)
}

func (s *Service) named(r *http.Request) (known, error) {
	name := r.PathValue("site")
	if !wire.ValidName(name) {
		return known{}, route.Fail(http.StatusBadRequest, fmt.Errorf("%.80q is not the name of a site", name))
	}
	return s.load(r.Context(), name)
}

func (s *Service) serveSite(r *http.Request) (any, error) {
	var signed sitemove.Signed
	if err := wire.Decode(r.Body, sitemove.MaxBytes, &signed); err != nil {
		return nil, route.Fail(http.StatusBadRequest, fmt.Errorf("read the request: %w", err))
	}
	cert, err := s.cfg.Enrol.ProveMove(signed)
	if err != nil {
		return nil, route.Fail(http.StatusForbidden, err)
	}
	request, err := sitemove.Decode(signed.Request)
	if err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	defer s.lock(request.Site)()
	k, err := s.load(r.Context(), request.Site)
	if err != nil {
		return nil, err
	}
	if request.Step == sitemove.Arrive {
		return s.arrive(r.Context(), k, cert, request)
	}
	answer, err := s.answer(r.Context(), k, enrol.KeyHashOf(cert), request)
	if err != nil {
		return nil, err
	}
	return signed.SealAnswer(answer, s.cfg.Enrol.SigningKeyFor(cert, s.cfg.SigningKey()))
}

// serveBackups gives an administrator the routes of the site's own backups, which are encrypted. Only a site that has not
// arrived can be written for, since a repository must have one writer.
func (s *Service) serveBackups(w http.ResponseWriter, r *http.Request, who user.Info) {
	k, err := s.named(r)
	if err == nil && r.Method != http.MethodGet && !k.expected() {
		err = refuse(fmt.Errorf("the hub does not expect a site named %s", k.name), "run `atoll fleet site move` again")
	}
	r = r.Clone(r.Context())
	if err == nil && r.ContentLength < 0 { // a relay has streamed the body
		var data []byte
		data, err = io.ReadAll(io.LimitReader(r.Body, backup.MaxObjectBytes+1))
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(data)), int64(len(data))
	}
	if err != nil {
		route.WriteError(w, s.conceal(err))
		return
	}
	if r.PathValue("object") == "" && !k.expected() {
		s.cfg.Audit("site.move.copy", who.GetName(), "site", k.name)
	}
	r.URL.Path = wire.PathBackups + k.name + "/" + r.PathValue("object")
	s.cfg.Backups.ServeSite(w, r, k.name)
}
