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
	"github.com/atollhq/atoll/fleet/hub/internal/auth"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/hub/internal/notify"
	"github.com/atollhq/atoll/fleet/internal/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/remedy"
)

// Routes registers the routes of `atoll fleet alerts` and `atoll fleet receiver test`.
func (s *Service) Routes(mux *http.ServeMux, gate *auth.Gate, audit auth.Recorder, toLeader func(http.Handler) http.Handler) {
	mux.Handle("GET /v1/alerts", toLeader(gate.RequireOrTeam("list", "sites", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		query, scope := alertapi.QueryOf(r.URL.Query()), gate.Scope(who)
		filter, err := s.readerFilter(scope, query)
		if err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		list, err := s.list(r.Context(), filter, scope)
		if err != nil {
			httpjson.WriteProblem(w, http.StatusServiceUnavailable, err)
			return
		}
		list.Alerts = slices.DeleteFunc(list.Alerts, func(a alertapi.Alert) bool { return !query.Takes(&a) })
		list.Filtered = len(query.Values()) > 0
		httpjson.Write(w, http.StatusOK, list)
	})))
	mux.Handle("POST /v1/alerts/{id}/acknowledge", toLeader(gate.Require("list", "sites", s.serveAcknowledge(gate, audit))))
	mux.Handle("POST /v1/receivers/{name}/test", toLeader(gate.Require("update", "receivers", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		// The cache may not yet have a Receiver that was created a moment ago.
		receiver, err := kinds.Get[api.Receiver](r.Context(), s.cfg.Objects, r.PathValue("name"))
		switch {
		case apierrors.IsNotFound(err):
			httpjson.WriteProblem(w, http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no receiver %q", r.PathValue("name")), "atoll fleet receiver list"))
			return
		case err != nil:
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
			return
		}
		audit("receiver.test", who.GetName(), "receiver", receiver.Name)
		if err := s.test(r.Context(), receiver, who.GetName()); err != nil {
			httpjson.WriteProblem(w, http.StatusFailedDependency, remedy.Wrap(errors.New(notify.Explain(err)), "%s", remedy.Of(err)))
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})))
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
