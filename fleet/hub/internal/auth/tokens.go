package auth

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

	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/hub/internal/sso"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/internal/hubapi/ssoapi"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
	"github.com/atollhq/atoll/pkg/remedy"
)

const (
	// cacheFor is how long another replica may still accept a deleted token.
	cacheFor   = 10 * time.Second
	maxCached  = 10_000
	usersGroup = "atoll:users"
)

// Tokens authenticates users by the hub's own tokens, for kubectl, Git and `atoll fleet` alike.
type Tokens struct {
	store  *sites.Store
	logins *sso.Service // nil without single sign-on

	mu    sync.Mutex
	cache map[string]cachedToken // saves a query per request
}

type cachedToken struct {
	user  user.Info
	until time.Time
}

// NewTokens returns an authenticator for the user tokens in store, and for those of logins, which may be nil.
func NewTokens(store *sites.Store, logins *sso.Service) *Tokens {
	return &Tokens{store: store, logins: logins, cache: map[string]cachedToken{}}
}

// AuthenticateToken implements authenticator.Token.
func (u *Tokens) AuthenticateToken(ctx context.Context, token string) (*authenticator.Response, bool, error) {
	if !isOurs(token) {
		return nil, false, nil
	}
	info, err := u.user(ctx, token)
	if err != nil {
		return nil, false, err
	}
	return &authenticator.Response{User: info}, true, nil
}

// user is lookUp with a cache.
func (u *Tokens) user(ctx context.Context, token string) (user.Info, error) {
	u.mu.Lock()
	k, ok := u.cache[token]
	u.mu.Unlock()
	if ok && time.Now().Before(k.until) {
		return k.user, nil
	}
	info, err := u.lookUp(ctx, token)
	if err != nil {
		return nil, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.cache) >= maxCached {
		clear(u.cache)
	}
	u.cache[token] = cachedToken{info, time.Now().Add(cacheFor)}
	return info, nil
}

// lookUp returns a token's user. Errors: sites.ErrBadToken.
func (u *Tokens) lookUp(ctx context.Context, token string) (user.Info, error) {
	if sso.IsToken(token) && u.logins != nil {
		who, id, err := u.logins.Check(ctx, token)
		if err != nil {
			return nil, err
		}
		// Not in usersGroup: a role bound to that group was meant for users whom an administrator has chosen.
		return &user.DefaultInfo{Name: who.User, Groups: who.Groups, Extra: map[string][]string{"atoll.dev/token": {id}}}, nil
	}
	t, err := u.store.CheckUserToken(ctx, token)
	if errors.Is(err, sites.ErrBadToken) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("look up a token: %w", err)
	}
	return &user.DefaultInfo{Name: t.User, Groups: append([]string{usersGroup}, t.Groups...), Extra: map[string][]string{"atoll.dev/token": {t.ID}}}, nil
}

func (u *Tokens) clearCache() {
	u.mu.Lock()
	defer u.mu.Unlock()
	clear(u.cache)
}

// StillValid reports whether the credentials of a long-running request still hold. Only the hub's own tokens can be
// deleted; other credentials were checked when the request began.
func (u *Tokens) StillValid(ctx context.Context, r *http.Request) bool {
	token := tokenOf(r)
	if !sites.IsUserToken(token) {
		return true // Guard ends the requests of a login, without making the caller wait for the identity provider
	}
	_, err := u.store.CheckUserToken(ctx, token)
	return !errors.Is(err, sites.ErrBadToken)
}

// Routes registers /v1/user-tokens, /v1/whoami and the logout. deleted is called after a token is deleted.
func (u *Tokens) Routes(mux *http.ServeMux, gate *Gate, audit Recorder, deleted func()) {
	// A token can carry any group, so creating one grants everything and needs a permission of its own.
	mux.HandleFunc("POST /v1/user-tokens", gate.Require("create", "usertokens", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		var request hubapi.NewUserToken
		if err := httpjson.Read(r, &request); err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		t := sites.UserToken{User: request.User, Groups: request.Groups, Note: request.Note}
		for _, g := range request.Groups {
			if strings.HasPrefix(g, "system:") && g != user.SystemPrivilegedGroup {
				httpjson.WriteProblem(w, http.StatusBadRequest, fmt.Errorf("%q is a group of the system's own", g))
				return
			}
		}
		if request.For > 0 {
			t.Expires = time.Now().Add(request.For).UTC().Truncate(time.Second)
		}
		created, text, err := u.store.CreateUserToken(r.Context(), t)
		if err != nil {
			httpjson.WriteProblem(w, http.StatusBadRequest, err)
			return
		}
		audit("user-token.create", who.GetName(), "token", created.ID, "for", created.User)
		httpjson.Write(w, http.StatusCreated, hubapi.MadeUserToken{UserToken: created, Token: text})
	}))
	mux.HandleFunc("GET /v1/user-tokens", gate.Require("list", "usertokens", func(w http.ResponseWriter, r *http.Request, _ user.Info) {
		all, err := u.store.UserTokens(r.Context())
		if err == nil && u.logins != nil {
			var logins []sites.UserToken
			logins, err = u.logins.List(r.Context())
			all = append(all, logins...)
		}
		httpjson.WriteList(w, all, err)
	}))
	mux.HandleFunc("DELETE /v1/user-tokens/{id}", gate.Require("delete", "usertokens", func(w http.ResponseWriter, r *http.Request, who user.Info) {
		id := r.PathValue("id")
		err := u.store.DeleteUserToken(r.Context(), id)
		if errors.Is(err, sites.ErrNotFound) && u.logins != nil {
			err = u.logins.Delete(r.Context(), id)
		}
		switch {
		case errors.Is(err, sites.ErrNotFound):
			httpjson.WriteProblem(w, http.StatusNotFound, fmt.Errorf("there is no token %s", id))
		case err != nil:
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		default:
			u.clearCache()
			deleted()
			audit("user-token.delete", who.GetName(), "token", id)
			w.WriteHeader(http.StatusNoContent)
		}
	}))
	mux.HandleFunc("POST "+ssoapi.PathLogout, u.serveLogout)
	mux.HandleFunc("GET /v1/whoami", func(w http.ResponseWriter, r *http.Request) {
		who, err := gate.User(r)
		if err != nil {
			httpjson.WriteProblem(w, http.StatusUnauthorized, remedy.Wrap(controlplane.ErrNobody, "log in: atoll fleet login"))
			return
		}
		scope := gate.Scope(who)
		identity := hubapi.Identity{User: who.GetName(), Groups: who.GetGroups(), Roles: scope.SiteRoles()}
		for _, team := range scope.Teams() {
			identity.Teams = append(identity.Teams, hubapi.TeamRole{Team: team, Role: scope.TeamRole(team).String()})
		}
		httpjson.Write(w, http.StatusOK, identity)
	})
}

// serveLogout ends a token of single sign-on. It succeeds for a token that has already ended, so it can be repeated.
func (u *Tokens) serveLogout(w http.ResponseWriter, r *http.Request) {
	var grant ssoapi.Grant
	if err := httpjson.Read(r, &grant); err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, err)
		return
	}
	if u.logins == nil {
		httpjson.WriteProblem(w, http.StatusNotFound, errors.New("this hub has no single sign-on"))
		return
	}
	if err := u.logins.SignOut(r.Context(), grant.Token); err != nil {
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
		return
	}
	u.mu.Lock()
	delete(u.cache, grant.Token) // not the whole cache: anybody may call this
	u.mu.Unlock()
	w.WriteHeader(http.StatusNoContent)
}
