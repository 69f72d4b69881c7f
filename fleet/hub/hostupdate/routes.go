package hostupdate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/remedy"
)

// Server serves the dashboard's pages. They cannot read the objects, which name sites whatever a user's grants are.
type Server struct {
	Objects *objects.Client
	Sites   *sites.Store
	Cached  func() []*api.HostUpdate
	Gate    *auth.Gate
	Audit   auth.Recorder
}

// steering is the body of an action.
type steering struct {
	Action string `json:"action"` // hold, resume, promote or cancel
	Reason string `json:"reason"`
	// Wave is the one that the user saw, so that promoting twice lets one wave pass.
	Wave int `json:"wave"`
}

// Routes returns the routes below /v1/host-updates.
func (s *Server) Routes() []route.Route {
	return []route.Route{{
		Pattern: "GET /v1/host-updates", Name: "listHostUpdates", Summary: "List host updates",
		Caller: route.RBAC("list", "sites"), Scope: route.Filtered, Session: true,
		Handler: route.List(s.serveList),
	}, {
		Pattern: "GET /v1/host-updates/{name}", Name: "getHostUpdate",
		Summary: "Show a host update with its sites",
		Caller:  route.RBAC("list", "sites"), Scope: route.Filtered, Session: true,
		Handler: route.JSON(s.serveGet),
	}, {
		Pattern: "POST /v1/host-updates/{name}", Name: "steerHostUpdate",
		Summary: "Hold, resume, promote or cancel a host update",
		Caller:  route.RBAC("patch", "hostupdates"), Scope: route.Refused, Session: true,
		Request: steering{}, Handler: route.Action(s.serveSteer),
	}}
}

// visibleTo returns nil for a user who sees all sites.
func (s *Server) visibleTo(who user.Info) func(*api.Site) bool {
	scope := s.Gate.Scope(who)
	if !scope.Bounded() || scope.Everywhere(access.View) {
		return nil
	}
	return func(site *api.Site) bool { return scope.Allows(access.View, site.Labels) }
}

func (s *Server) serveList(r *http.Request, who user.Info) ([]View, error) {
	updates, sees := s.Cached(), s.visibleTo(who)
	var views []View
	var err error
	if sees == nil {
		for _, u := range updates {
			views = append(views, summary(u))
		}
	} else {
		views, err = s.details(r.Context(), updates, sees)
	}
	for i := range views {
		views[i].Sites = nil
	}
	slices.SortFunc(views, func(a, b View) int { return a.Created.Compare(b.Created) })
	return views, err
}

func (s *Server) serveGet(r *http.Request, who user.Info) (*View, error) {
	name := r.PathValue("name")
	views, err := s.details(r.Context(), slices.DeleteFunc(s.Cached(), func(u *api.HostUpdate) bool { return u.Name != name }), s.visibleTo(who))
	switch {
	case err != nil:
		return nil, err
	case len(views) == 0:
		return nil, route.Fail(http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no host update %.80q", name), "`atoll fleet host updates` lists them"))
	default:
		views[0].MaySteer = s.Gate.May(r.Context(), who, "patch", "hostupdates", "") == nil
		return &views[0], nil
	}
}

// details leaves out the updates that have no site that sees takes.
func (s *Server) details(ctx context.Context, updates []*api.HostUpdate, sees func(*api.Site) bool) (views []View, err error) {
	if len(updates) == 0 {
		return nil, nil
	}
	windows, err := kinds.List[api.Window](ctx, s.Objects, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return nil, fmt.Errorf("read the windows: %w", err)
	}
	f := &fleetView{sites: map[string]*api.Site{}, windows: schedule.NewSet(windows), Openings: schedule.Openings{Now: time.Now()}}
	all, _ := s.Sites.AllRemembered()
	for _, site := range all {
		f.sites[site.Name] = site
	}
	for _, u := range updates {
		m := &membership{}
		body, err := s.Sites.Object(ctx, kindMembers, string(u.UID))
		if err == nil {
			err = errors.Join(format.Check("the sites of a host update", body), json.Unmarshal(body, m))
		}
		if err != nil && !errors.Is(err, sites.ErrNotFound) { // a new update has no sites yet
			return nil, fmt.Errorf("read the sites of a host update: %w", err)
		}
		if v := detail(u, m, f, sees); sees == nil || len(v.Sites) > 0 {
			views = append(views, v)
		}
	}
	return views, nil
}

func (s *Server) serveSteer(r *http.Request, who user.Info) error {
	var q steering
	err := httpjson.Read(r, &q)
	if err == nil {
		q.Reason, err = auth.Reason(q.Reason)
	}
	if err == nil {
		err = s.steer(r.Context(), who, r.PathValue("name"), q)
	}
	if err != nil {
		status := http.StatusBadRequest
		if refusal, ok := errors.AsType[*apierrors.StatusError](err); ok {
			status = int(refusal.Status().Code)
		}
		return route.Fail(status, err)
	}
	s.Audit("hostupdate."+q.Action, who.GetName(), "name", r.PathValue("name"), "reason", q.Reason)
	return nil
}

// steer calls the API as the user, as `atoll fleet host` does, so the API authorizes the change.
func (s *Server) steer(ctx context.Context, who user.Info, name string, q steering) error {
	client, err := s.Objects.As(who)
	if err != nil {
		return err
	}
	updates, change := kinds.Client[api.HostUpdate](client), hubapi.Steering{Reason: q.Reason}
	switch q.Action {
	case "cancel":
		return updates.Delete(ctx, name, metav1.DeleteOptions{})
	case "hold", "resume":
		change.Hold = new(q.Action == "hold")
	case "promote":
		change.Promote = new(q.Wave + 1)
	default:
		return remedy.Wrap(fmt.Errorf("a host update has no action %.80q", q.Action), "use hold, resume, promote or cancel")
	}
	body, err := json.Marshal(hubapi.RolloutPatch{Spec: change})
	if err == nil {
		_, err = updates.Patch(ctx, name, types.MergePatchType, body, metav1.PatchOptions{FieldManager: "atoll-dashboard"})
	}
	return err
}
