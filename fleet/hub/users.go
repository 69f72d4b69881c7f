package hub

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
	"github.com/atollhq/atoll/pkg/remedy"
)

// users knows people by the hub's own tokens, for kubectl, Git and atoll fleet alike.
type users struct {
	store *sites.Store

	mu    sync.Mutex
	known map[string]knownToken // so that a client with many requests is not many queries
}

type knownToken struct {
	user  user.Info
	until time.Time
}

// rememberFor is how long a deleted token may still be taken.
const (
	rememberFor  = 10 * time.Second
	mostKnown    = 10_000
	groupOfUsers = "atoll:users"
)

func newUsers(store *sites.Store) *users { return &users{store: store, known: map[string]knownToken{}} }

// AuthenticateToken implements authenticator.Token.
func (u *users) AuthenticateToken(ctx context.Context, token string) (*authenticator.Response, bool, error) {
	if !sites.IsUserToken(token) {
		return nil, false, nil
	}
	u.mu.Lock()
	k, ok := u.known[token]
	u.mu.Unlock()
	if ok && time.Now().Before(k.until) {
		return &authenticator.Response{User: k.user}, true, nil
	}
	t, err := u.store.CheckUserToken(ctx, token)
	if errors.Is(err, sites.ErrBadToken) {
		return nil, false, err
	}
	if err != nil {
		return nil, false, fmt.Errorf("look up a token: %w", err)
	}
	info := &user.DefaultInfo{Name: t.User, Groups: append([]string{groupOfUsers}, t.Groups...), Extra: map[string][]string{"atoll.dev/token": {t.ID}}}
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.known) >= mostKnown {
		clear(u.known)
	}
	u.known[token] = knownToken{info, time.Now().Add(rememberFor)}
	return &authenticator.Response{User: info}, true, nil
}

func (u *users) forget() {
	u.mu.Lock()
	defer u.mu.Unlock()
	clear(u.known)
}

// gate lets requests through to handlers that are not the API's.
type gate struct{ access func() *controlplane.Access }

// errForbidden is returned for what a known user may not do.
var errForbidden = errors.New("not allowed")

// who returns the user of a request: by client certificate, bearer token, or a token as the password of basic authentication, which is what
// git sends.
func (g gate) who(r *http.Request) (user.Info, error) {
	access := g.access()
	if access == nil {
		return nil, errors.New("the hub is starting")
	}
	// The authenticator takes away what proves it, a token as well as another hub's word, and the API may still have to ask.
	r = r.Clone(r.Context())
	if _, password, ok := r.BasicAuth(); ok {
		r.Header.Set("Authorization", "Bearer "+password)
	}
	return access.Who(r)
}

// may asks RBAC about a resource of the fleet's group.
func (g gate) may(ctx context.Context, who user.Info, verb, resource, name string) error {
	group := api.GroupName
	if strings.HasPrefix(resource, "sites") {
		group = api.InventoryVersion.Group
	}
	ok, err := g.access().May(ctx, who, verb, group, resource, name)
	if err != nil {
		return fmt.Errorf("ask whether %s may %s %s: %w", who.GetName(), verb, resource, err)
	}
	if !ok {
		return remedy.Wrap(fmt.Errorf("%w: %s may not %s %s %s", errForbidden, who.GetName(), verb, resource, name),
			"let an administrator bind a role, such as atoll-fleet-editor: kubectl create clusterrolebinding NAME --clusterrole atoll-fleet-editor --user %s", who.GetName())
	}
	return nil
}

// require wraps a handler that needs one right.
func (g gate) require(verb, resource string, next func(w http.ResponseWriter, r *http.Request, who user.Info)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		who, err := g.who(r)
		if err != nil {
			w.Header().Set("WWW-Authenticate", `Basic realm="atoll hub"`)
			httpjson.WriteProblem(w, http.StatusUnauthorized, remedy.Wrap(controlplane.ErrNobody, "log in: atoll fleet login"))
			return
		}
		if err := g.may(r.Context(), who, verb, resource, ""); err != nil {
			status := http.StatusInternalServerError
			if errors.Is(err, errForbidden) {
				status = http.StatusForbidden
			}
			httpjson.WriteProblem(w, status, err)
			return
		}
		next(w, r, who)
	}
}

func (p *parts) userRoutes(mux *http.ServeMux) {
	// A token can carry any group, so to make one is to be able to do anything: its verb is one of its own.
	mux.HandleFunc("POST /v1/user-tokens", p.gate.require("create", "usertokens", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		var wish NewUserToken
		if err := httpjson.Read(r, &wish); err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		t := sites.UserToken{User: wish.User, Groups: wish.Groups, Note: wish.Note}
		for _, g := range wish.Groups {
			if strings.HasPrefix(g, "system:") && g != user.SystemPrivilegedGroup {
				httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("%q is a group of the system's own", g))
				return
			}
		}
		if wish.For > 0 {
			t.Expires = time.Now().Add(wish.For).UTC().Truncate(time.Second)
		}
		made, text, err := p.sites.CreateUserToken(r.Context(), t)
		if err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		p.audit.record("user-token.create", who.GetName(), "token", made.ID, "for", made.User)
		httpjson.Write(w, http.StatusCreated, MadeUserToken{UserToken: made, Token: text})
	}))
	mux.HandleFunc("GET /v1/user-tokens", p.gate.require("list", "usertokens", func(w http.ResponseWriter, r *http.Request, _ user.Info) {
		all, err := p.sites.UserTokens(r.Context())
		if err != nil {
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
			return
		}
		httpjson.Write(w, http.StatusOK, map[string]any{"items": all})
	}))
	mux.HandleFunc("DELETE /v1/user-tokens/{id}", p.gate.require("delete", "usertokens", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		id := r.PathValue("id")
		err := p.sites.DeleteUserToken(r.Context(), id)
		switch {
		case errors.Is(err, sites.ErrNotFound):
			httpjson.WriteProblem(w, http.StatusNotFound, fmt.Errorf("there is no token %s", id))
		case err != nil:
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		default:
			p.users.forget()
			p.reach.Recheck()
			p.audit.record("user-token.delete", who.GetName(), "token", id)
			w.WriteHeader(http.StatusNoContent)
		}
	}))
	mux.HandleFunc("GET /v1/whoami", func(w http.ResponseWriter, r *http.Request) {
		who, err := p.gate.who(r)
		if err != nil {
			httpjson.WriteProblem(w, http.StatusUnauthorized, remedy.Wrap(controlplane.ErrNobody, "log in: atoll fleet login"))
			return
		}
		httpjson.Write(w, http.StatusOK, map[string]any{"user": who.GetName(), "groups": who.GetGroups()})
	})
}
