package route_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/routetest"
	"github.com/atollhq/atoll/internal/remedy"
)

func returning[T any](value T, err error) route.Func[T] {
	return func(*http.Request, user.Info) (T, error) { return value, err }
}

func complete() route.Route {
	return route.Route{
		Pattern: "GET /things", Name: "listThings", Summary: "List things",
		Caller: route.RBAC("list", "things"), Scope: route.Siteless, Handler: route.JSON(returning(1, nil)),
	}
}

func getThings(h http.Handler) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/things", nil))
	return w
}

func TestAnIncompleteRowIsRefused(t *testing.T) {
	for want, change := range map[string]func(*route.Route){
		"and Handler":            func(r *route.Route) { r.Handler = route.Handler{} },
		"set Caller":             func(r *route.Route) { r.Caller = route.Caller{} },
		"needs a Scope":          func(r *route.Route) { r.Scope = "" },
		"needs a Region":         func(r *route.Route) { r.Pattern = "GET /things/{site}" },
		"only a route for users": func(r *route.Route) { r.Caller, r.Session = route.Anyone(), true },
		"Region needs a site":    func(r *route.Route) { r.Region = route.Relay },
		"AtSite needs":           func(r *route.Route) { r.Caller = route.AtSite("get", "view") },
		"declares its response":  func(r *route.Route) { r.Handler = route.Raw(http.NotFound) },
	} {
		t.Run(want, func(t *testing.T) {
			defer func() {
				got := fmt.Sprint(recover())
				if !strings.Contains(got, want) {
					t.Errorf("got %s", got)
				}
			}()
			row := complete()
			change(&row)
			routetest.Mount([]route.Route{row})
		})
	}
}

func TestResponses(t *testing.T) {
	busy := route.Fail(http.StatusConflict, remedy.Wrap(errors.New("busy"), "wait"))
	concealed := func(err error) route.Handler {
		return route.JSON(returning(0, route.Conceal(err, slog.New(slog.DiscardHandler), "")))
	}
	for _, c := range []struct {
		handler route.Handler
		want    string
	}{
		{route.Created(returning("a", nil)), `201 "a"`},
		{route.List(returning[[]int](nil, nil)), `200 {"items":[]}`},
		{route.Action(func(*http.Request, user.Info) error { return nil }), "204"},
		{route.List(returning([]int{1}, errors.New("disk"))), `500 {"status":500,"detail":"disk"}`},
		{concealed(fmt.Errorf("a: %w", busy)), `409 {"status":409,"detail":"a: busy","remedy":"wait"}`},
		{concealed(errors.New("disk")), `500 {"status":500,"detail":"the hub cannot answer now; its log says why"}`},
	} {
		row := complete()
		row.Handler = c.handler
		w := getThings(routetest.Mount([]route.Route{row}))
		if got := strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body)); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestARefusalStopsTheLaterSteps(t *testing.T) {
	for refusing, want := range map[string]string{
		"gate": "outer leader gate", "check": "outer leader gate check", "handler": "outer leader gate check handler",
	} {
		var steps []string
		step := func(name string) route.Check {
			return func(*http.Request, user.Info) error {
				steps = append(steps, name)
				if name == refusing {
					return route.Challenge(errors.New("no"))
				}
				return nil
			}
		}
		wrap := func(name string) func(http.Handler) http.Handler {
			return func(next http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					steps = append(steps, name)
					next.ServeHTTP(w, r)
				})
			}
		}
		row := complete()
		row.Leader, row.Outer = true, wrap("outer")
		row.Caller, row.Handler = row.Caller.And("more", step("check")), route.Action(step("handler"))
		gate := func(r *http.Request, _ route.Permission) (user.Info, error) { return nil, step("gate")(r, nil) }
		cfg := route.Config{Gate: gate, ToLeader: wrap("leader")}
		w := getThings(route.Mount(cfg, route.Group{Routes: []route.Route{row}}))
		if got := strings.Join(steps, " "); got != want {
			t.Errorf("got the steps %q, want %q", got, want)
		}
		if w.Header().Get("WWW-Authenticate") == "" {
			t.Errorf("the refusal by the %s has no challenge", refusing)
		}
	}
}

func TestADisabledRouteIsLeftToTheNextHandler(t *testing.T) {
	next := http.RedirectHandler("/api", http.StatusFound)
	for disabled, want := range map[bool]int{false: http.StatusOK, true: http.StatusFound} {
		row := complete()
		row.Disabled = disabled
		got := getThings(routetest.Mount([]route.Route{row}).Before(next)).Code
		if got != want {
			t.Errorf("disabled %v: got %d, want %d", disabled, got, want)
		}
	}
}
