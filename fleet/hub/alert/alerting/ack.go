package alerting

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

var errNotStored = remedy.Wrap(errors.New("the alert is acknowledged, but the hub could not store that, and may forget it at a restart"),
	"look for the cause in the hub's log")

// serveAcknowledge takes the site filters of the list, so that a user acknowledges the problems that were shown.
func (s server) serveAcknowledge(r *http.Request, who user.Info) (*alertapi.Alert, error) {
	scope, id := s.gate.Scope(who), r.PathValue("id")
	sees, err := s.readerFilter(scope, alertapi.QueryOf(r.URL.Query()))
	ack := alertapi.Acknowledgement{By: who.GetName(), At: time.Now().UTC().Truncate(time.Second)}
	if err == nil {
		var body alertapi.Acknowledge
		if err = httpjson.Read(r, &body); err == nil {
			ack.Reason, err = auth.Reason(body.Reason)
		}
	}
	if err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	var operates alert.Filter
	if !scope.Everywhere(access.Operate) {
		operates.Sites = func(set map[string]string) bool { return scope.Allows(access.Operate, set) }
	}
	a, err := s.acknowledge(r.Context(), id, sees, operates, ack)
	if a.ID != "" {
		s.audit("alert.acknowledge", ack.By, auditFacts(&a, ack.Reason)...)
	}
	switch {
	case errors.Is(err, alert.ErrNotFiring):
		return nil, route.Fail(http.StatusNotFound, remedy.Wrap(fmt.Errorf("no alert %.80q is firing", id), "`atoll fleet alerts` lists the alerts with their IDs"))
	case errors.Is(err, alert.ErrNotAllowed):
		return nil, route.Fail(http.StatusForbidden, remedy.Wrap(
			fmt.Errorf("%w: %s lacks the role operator at some sites of this alert", auth.ErrForbidden, ack.By),
			"select only your own sites, or ask an administrator; an alert about a rollout or the hub needs that role at all sites"))
	case err != nil:
		return nil, route.Fail(http.StatusServiceUnavailable, err)
	default:
		return &a, nil
	}
}

// readOnly returns the IDs of the alerts that have a problem which the user sees and does not operate.
func (s *Service) readOnly(alerts []alertapi.Alert, sees alert.Filter, scope access.Scope) (ids []string) {
	if scope.Everywhere(access.Operate) {
		return nil
	}
	operated, _ := s.firing(alert.Filter{Site: sees.Site, Sites: func(set map[string]string) bool {
		return scope.Allows(access.Operate, set) && (sees.Sites == nil || sees.Sites(set))
	}}, 1)
	problems := map[string]int{}
	for i := range operated {
		problems[operated[i].ID] = operated[i].Count
	}
	for i := range alerts {
		if a := &alerts[i]; problems[a.ID] < a.Count {
			ids = append(ids, a.ID)
		}
	}
	return ids
}

// acknowledge returns the alert if it has been changed, even with an error.
func (s *Service) acknowledge(ctx context.Context, id string, sees, operates alert.Filter, ack alertapi.Acknowledgement) (alertapi.Alert, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.state == nil {
		return alertapi.Alert{}, remedy.Wrap(errStarting, "try again in some seconds")
	}
	s.mu.Lock()
	view, err := s.state.Acknowledge(id, sees, operates, ack, listProblems)
	s.mu.Unlock()
	if err != nil {
		return alertapi.Alert{}, err
	}
	s.stored.dirty = true
	s.stored.save(context.WithoutCancel(ctx), s.state) // the state has changed, even if the user leaves
	if s.publish(); s.stored.dirty {
		return view.Alert, errNotStored
	}
	return view.Alert, nil
}

func auditFacts(a *alertapi.Alert, reason string) []any {
	facts := []any{"alert", a.ID, "type", a.Type, "summary", prose.Truncate(a.Summary, 500), "reason", reason}
	if a.Sites == 1 { // puts the event on the site's own trail
		facts = append(facts, "site", a.Problems[0].Site)
	}
	return facts
}
