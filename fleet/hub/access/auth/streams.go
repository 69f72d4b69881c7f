package auth

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/access/sso"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/loop"
)

// streamCheckEvery is how often the token of an open request is checked again.
const streamCheckEvery = 5 * time.Second

// Guard cancels a request once its token ends or its user loses a group. The API server authenticates a watch only when
// it begins, and would serve it for up to an hour.
func (u *Tokens) Guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := tokenOf(r)
		if !isOurs(token) {
			next.ServeHTTP(w, r)
			return
		}
		began, err := u.user(r.Context(), token)
		// The hub's own routes can say why a login has stopped working; Git, the registry and the API have fixed formats.
		if errors.Is(err, sites.ErrBadToken) && sso.IsToken(token) && strings.HasPrefix(r.URL.Path, "/v1/") {
			httpjson.WriteProblem(w, http.StatusUnauthorized, err)
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		done := make(chan struct{})
		watcher := time.AfterFunc(streamCheckEvery, func() { // most requests end before they need a goroutine
			defer close(done)
			u.awaitLoss(ctx, token, began)
			cancel()
		})
		defer func() {
			cancel()
			if !watcher.Stop() {
				<-done
			}
		}()
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

// awaitLoss returns when ctx ends or the token no longer stands for began. A database outage ends nothing.
func (u *Tokens) awaitLoss(ctx context.Context, token string, began user.Info) {
	for range loop.NowAndEvery(ctx, streamCheckEvery) {
		now, err := u.user(ctx, token)
		if errors.Is(err, sites.ErrBadToken) || (err == nil && !covers(now, began)) {
			return
		}
	}
}

// covers reports whether now is the same user as began, in at least the same groups.
func covers(now, began user.Info) bool {
	return began != nil && now.GetName() == began.GetName() &&
		!slices.ContainsFunc(began.GetGroups(), func(group string) bool { return !slices.Contains(now.GetGroups(), group) })
}

// tokenOf reads a request's token as the API server does, or its password.
func tokenOf(r *http.Request) string {
	if fields := strings.Fields(r.Header.Get("Authorization")); len(fields) >= 2 && strings.EqualFold(fields[0], "bearer") {
		return fields[1]
	}
	_, password, _ := r.BasicAuth()
	return password
}

func isOurs(token string) bool { return sites.IsUserToken(token) || sso.IsToken(token) }
