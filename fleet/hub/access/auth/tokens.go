package auth

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/sso"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

const (
	// cacheFor is how long another replica may still accept a deleted token.
	cacheFor  = 10 * time.Second
	maxCached = 10_000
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
		// Not in access.UsersGroup: a role bound to that group was meant for users whom an administrator has chosen.
		return &user.DefaultInfo{Name: who.User, Groups: who.Groups, Extra: map[string][]string{"atoll.dev/token": {id}}}, nil
	}
	t, err := u.store.CheckUserToken(ctx, token)
	if errors.Is(err, sites.ErrBadToken) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("look up a token: %w", err)
	}
	return &user.DefaultInfo{Name: t.User, Groups: append([]string{access.UsersGroup}, t.Groups...), Extra: map[string][]string{"atoll.dev/token": {t.ID}}}, nil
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
