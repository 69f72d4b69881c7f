package auth

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/ssoapi"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

type tokenServer struct {
	*Tokens
	audit   Recorder
	deleted func()
	hub     Address
}

// Address tells a new user where the hub is, and how to verify the hub.
type Address struct {
	URL   string
	CAPin func() string
}

// Routes returns the routes of user tokens. deleted is called after a token is deleted.
func (u *Tokens) Routes(hub Address, audit Recorder, deleted func()) []route.Route {
	s := tokenServer{u, audit, deleted, hub}
	return []route.Route{{
		Pattern: "GET /v1/user-tokens", Name: "listUserTokens", Summary: "List user tokens and logins",
		Caller: route.RBAC("list", "usertokens"), Scope: route.NeedsRole, Handler: route.List(s.serveList),
	}, {
		// A token can carry any group, so creating one grants everything and needs a permission of its own.
		Pattern: "POST /v1/user-tokens", Name: "createUserToken", Summary: "Create a user token",
		Caller: route.RBAC("create", "usertokens"), Scope: route.Refused,
		Request: hubapi.NewUserToken{}, Handler: route.Created(s.serveCreate),
	}, {
		Pattern: "DELETE /v1/user-tokens/{id}", Name: "deleteUserToken", Summary: "Delete a user token or a login",
		Caller: route.RBAC("delete", "usertokens"), Scope: route.Refused, Handler: route.Action(s.serveDelete),
	}, {
		Pattern: "POST " + ssoapi.PathLogout, Name: "logOut", Summary: "End a single sign-on login",
		Caller:  route.Peer("the holder of the token in the body"),
		Request: ssoapi.Grant{}, Handler: route.Action(u.serveLogout),
	}}
}

func (u tokenServer) serveCreate(r *http.Request, who user.Info) (*hubapi.MadeUserToken, error) {
	var request hubapi.NewUserToken
	if err := httpjson.Read(r, &request); err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	t := sites.UserToken{User: request.User, Groups: request.Groups, Note: request.Note}
	for _, g := range request.Groups {
		if strings.HasPrefix(g, "system:") && g != user.SystemPrivilegedGroup {
			return nil, route.Fail(http.StatusBadRequest, fmt.Errorf("%q is a group of the system's own", g))
		}
	}
	if request.For > 0 {
		t.Expires = time.Now().Add(request.For).UTC().Truncate(time.Second)
	}
	created, text, err := u.store.CreateUserToken(r.Context(), t)
	if err != nil {
		return nil, route.Fail(http.StatusBadRequest, err)
	}
	u.audit("user-token.create", who.GetName(), "token", created.ID, "for", created.User)
	return &hubapi.MadeUserToken{UserToken: created, Token: text, URL: u.hub.URL, CAPin: u.hub.CAPin()}, nil
}

func (u tokenServer) serveList(r *http.Request, _ user.Info) ([]sites.UserToken, error) {
	all, err := u.store.UserTokens(r.Context())
	if err == nil && u.logins != nil {
		var logins []sites.UserToken
		logins, err = u.logins.List(r.Context())
		all = append(all, logins...)
	}
	return all, err
}

func (u tokenServer) serveDelete(r *http.Request, who user.Info) error {
	id := r.PathValue("id")
	err := u.store.DeleteUserToken(r.Context(), id)
	if errors.Is(err, sites.ErrNotFound) && u.logins != nil {
		err = u.logins.Delete(r.Context(), id)
	}
	switch {
	case errors.Is(err, sites.ErrNotFound):
		return route.Fail(http.StatusNotFound, fmt.Errorf("there is no token %s; `atoll fleet user list` shows each token's ID", id))
	case err != nil:
		return err
	default:
		u.clearCache()
		u.deleted()
		u.audit("user-token.delete", who.GetName(), "token", id)
		return nil
	}
}

// serveLogout ends a token of single sign-on. It succeeds for a token that has already ended, so it can be repeated.
func (u *Tokens) serveLogout(r *http.Request, _ user.Info) error {
	var grant ssoapi.Grant
	if err := httpjson.Read(r, &grant); err != nil {
		return route.Fail(http.StatusBadRequest, err)
	}
	if u.logins == nil {
		return route.Fail(http.StatusNotFound, errors.New("this hub has no single sign-on"))
	}
	if err := u.logins.SignOut(r.Context(), grant.Token); err != nil {
		return err
	}
	u.mu.Lock()
	delete(u.cache, grant.Token) // not the whole cache: anybody may call this
	u.mu.Unlock()
	return nil
}
