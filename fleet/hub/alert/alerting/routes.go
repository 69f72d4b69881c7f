package alerting

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/alert/notify"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

type server struct {
	*Service
	gate  *auth.Gate
	audit auth.Recorder
}

// Routes returns the routes of `atoll fleet alerts` and `atoll fleet receiver test`.
func (s *Service) Routes(gate *auth.Gate, audit auth.Recorder) []route.Route {
	handlers := server{s, gate, audit}
	site := route.Param{Name: "site", Summary: "Only the problems of this site"}
	selector := route.Param{Name: "sites", Summary: "Only those of the sites that match a label selector", Repeated: true}
	return []route.Route{{
		Pattern: "GET /v1/alerts", Name: "listAlerts", Summary: "List alerts",
		Query: []route.Param{
			site, selector,
			{Name: "type", Summary: "Only alerts of these types", Repeated: true},
			{Name: "severity", Summary: "Only alerts of this severity"},
			{Name: "unacknowledged", Summary: "Only alerts that nobody has acknowledged", Type: "boolean"},
		},
		Caller: route.RBACOrTeam("list", "sites"), Scope: route.Filtered, Leader: true, Session: true,
		Handler: route.JSON(handlers.serveList),
	}, {
		Pattern: "POST /v1/alerts/{id}/acknowledge", Name: "acknowledgeAlert",
		Summary: "Acknowledge a firing alert",
		Query:   []route.Param{site, selector},
		Caller:  route.RBAC("list", "sites").AndInHandler("the role operator at the alert's sites"),
		Scope:   route.Filtered, Leader: true, Session: true,
		Request: alertapi.Acknowledge{}, Handler: route.JSON(handlers.serveAcknowledge),
	}, {
		Pattern: "POST /v1/receivers/{name}/test", Name: "testReceiver",
		Summary: "Send a test alert to a Receiver",
		Caller:  route.RBAC("update", "receivers"), Scope: route.Refused, Leader: true,
		Handler: route.Action(handlers.serveTest),
	}}
}

func (s server) serveList(r *http.Request, who user.Info) (*alertapi.List, error) {
	query, scope := alertapi.QueryOf(r.URL.Query()), s.gate.Scope(who)
	filter, err := s.readerFilter(scope, query)
	if err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	list, err := s.list(r.Context(), filter, scope)
	if err != nil {
		return nil, route.Fail(http.StatusServiceUnavailable, err)
	}
	list.Alerts = slices.DeleteFunc(list.Alerts, func(a alertapi.Alert) bool { return !query.Takes(&a) })
	list.ReadOnly = s.readOnly(list.Alerts, filter, scope)
	list.Filtered = len(query.Values()) > 0
	return &list, nil
}

func (s server) serveTest(r *http.Request, who user.Info) error {
	// The cache may not yet have a Receiver that was created a moment ago.
	receiver, err := kinds.Get[api.Receiver](r.Context(), s.cfg.Objects, r.PathValue("name"))
	switch {
	case apierrors.IsNotFound(err):
		return route.Fail(http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no receiver %q", r.PathValue("name")), "atoll fleet receiver list"))
	case err != nil:
		return err
	}
	s.audit("receiver.test", who.GetName(), "receiver", receiver.Name)
	if err := s.test(r.Context(), receiver, who.GetName()); err != nil {
		return route.Fail(http.StatusFailedDependency, remedy.Wrap(errors.New(notify.Explain(err)), "%s", remedy.Of(err)))
	}
	return nil
}

// test sends a test alert past the queue, and hands the outcome to the Receiver's sender for the status.
func (s *Service) test(ctx context.Context, r *api.Receiver, user string) error {
	d, err := destinationOf(ctx, s.cfg, r)
	if err != nil {
		return err // the sender finds this out by itself
	}
	if err = d.PostTest(ctx, user, time.Now()); ctx.Err() != nil {
		return err
	}
	// A Receiver gets its sender with the next pass.
	for began := time.Now(); ; {
		s.mu.Lock()
		one := s.senders[r.UID]
		s.mu.Unlock()
		if one != nil {
			one.tested.Store(&err)
			return err
		}
		if time.Since(began) > 2*minPause || !retry.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}
