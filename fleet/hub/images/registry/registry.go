// Package registry serves the hub's image store under /v2/, by version 1.1 of the OCI distribution specification, and
// under /v1/images for `atoll fleet image`.
//
// Clients send a hub token as the password of basic authentication. Every request is authorized. Blobs are shared by
// all repositories, so a mount is only a look-up in the store, and a blob cannot be deleted by a client. A team's
// users reach only the repositories below TEAM/, and only the blobs of those.
package registry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"regexp"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/remedy"
)

// Errors of Config.Authorize.
var (
	ErrUnauthenticated = errors.New("the hub does not know these credentials")
	ErrForbidden       = errors.New("forbidden")
)

// The verbs that Config.Authorize is asked about.
const (
	VerbLogin  = "" // any authenticated user
	VerbPull   = "get"
	VerbList   = "list" // of all repositories
	VerbPush   = "create"
	VerbDelete = "delete"
)

// Config is what the handlers need.
type Config struct {
	Store *imagestore.Store
	// Authorize returns the name of the request's user, also with ErrForbidden.
	Authorize func(r *http.Request, verb, repository string) (user string, err error)
	// Teams returns the teams below whose names the request's user may use a verb that Authorize forbids. It may be nil.
	Teams func(r *http.Request, verb string) []string
	Audit func(event, user string, facts ...any)
	Log   *slog.Logger
}

// request is an authorized request below /v2/.
type request struct {
	*http.Request
	cfg        Config
	w          http.ResponseWriter
	user       string
	teams      []string // that the user is confined to; nil for a user whom Authorize allows
	name       string
	repository imagestore.Repository
	last       string // the path's last element: a tag, a digest or an upload's ID
}

type endpoint struct {
	verb  string
	serve func(*request) error
}

// A name may contain any of the keywords, so the path is split at the last one.
var pathPattern = regexp.MustCompile(`^/v2/(.+)/(manifests|blobs|blobs/uploads|referrers|tags)/([^/]*)$`)

// splitPath splits a path below /v2/. kind is empty for a path that the protocol does not have.
func splitPath(path string) (kind, name, last string) {
	switch path {
	case "/v2/":
		return "ping", "", ""
	case "/v2/_catalog":
		return "catalog", "", ""
	}
	match := pathPattern.FindStringSubmatch(path)
	if match == nil {
		return "", "", ""
	}
	name, kind, last = match[1], match[2], match[3]
	switch {
	case kind == "blobs/uploads" && last == "", kind == "blobs" && last == "uploads":
		return "new upload", name, ""
	case kind == "tags" && last != "list":
		return "", "", ""
	}
	return kind, name, last
}

func endpointOf(method, kind string) (endpoint, bool) {
	if method == http.MethodHead {
		method = http.MethodGet
	}
	switch method + " " + kind {
	case "GET ping":
		return endpoint{VerbLogin, (*request).ping}, true
	case "GET catalog":
		return endpoint{VerbList, (*request).catalog}, true
	case "GET tags":
		return endpoint{VerbPull, (*request).tags}, true
	case "GET referrers":
		return endpoint{VerbPull, (*request).referrers}, true
	case "GET manifests":
		return endpoint{VerbPull, (*request).getManifest}, true
	case "GET blobs":
		return endpoint{VerbPull, (*request).getBlob}, true
	case "PUT manifests":
		return endpoint{VerbPush, (*request).putManifest}, true
	case "DELETE manifests":
		return endpoint{VerbDelete, (*request).deleteManifest}, true
	case "POST new upload":
		return endpoint{VerbPush, (*request).startUpload}, true
	case "GET blobs/uploads", "PATCH blobs/uploads", "PUT blobs/uploads", "DELETE blobs/uploads":
		return endpoint{VerbPush, (*request).continueUpload}, true
	}
	return endpoint{}, false
}

// Handler serves /v2/.
func (cfg Config) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Docker-Distribution-API-Version", "registry/2.0")
		// The dashboard has the same origin, so a browser must never run what a user pushed.
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Content-Security-Policy", "default-src 'none'; sandbox")
		q := &request{Request: r, cfg: cfg, w: w}
		var kind string
		kind, q.name, q.last = splitPath(r.URL.Path)
		if err := q.serve(kind); err != nil {
			q.fail(kind, err)
		}
	})
}

func (q *request) serve(kind string) (err error) {
	end, known := endpointOf(q.Method, kind)
	if q.user, q.teams, err = q.cfg.authorize(q.Request, end.verb, q.name); err != nil {
		return err
	}
	q.Request = q.WithContext(confined(q.Context(), q.teams, q.name))
	switch {
	case kind == "":
		return protocolError{http.StatusNotFound, "UNSUPPORTED", "the registry protocol has no such path"}
	case !known:
		return protocolError{http.StatusMethodNotAllowed, "UNSUPPORTED", fmt.Sprintf("the hub does not support %.10s here", q.Method)}
	case q.name == "":
		return end.serve(q)
	}
	if q.repository, err = q.cfg.Store.Repository(q.name); err != nil {
		return protocolError{http.StatusBadRequest, "NAME_INVALID", withRemedy(err)}
	}
	if end.verb != VerbPull {
		if err := q.repository.CheckWritable(); err != nil {
			return err
		}
	}
	return end.serve(q)
}

// authorize also returns the teams that the user is confined to, or nil.
func (cfg Config) authorize(r *http.Request, verb, name string) (user string, teams []string, err error) {
	name = name[:min(len(name), imagestore.MaxNameLength+1)] // not validated yet, and goes into the log
	if user, err = cfg.Authorize(r, verb, name); !errors.Is(err, ErrForbidden) {
		return user, nil, err
	}
	if cfg.Teams != nil {
		teams = cfg.Teams(r, verb)
	}
	if len(teams) > 0 {
		if verb == VerbList || reaches(teams, name) {
			return user, teams, nil
		}
		err = remedy.Instead(err, "use a repository below your team's name, such as %s/app", teams[0])
	}
	cfg.Audit("image.refused", user, "verb", verb, "repository", name)
	return user, nil, err
}

// reaches reports whether a user whom authorize has confined to teams may use a repository.
func reaches(teams []string, repository string) bool {
	return teams == nil || slices.Contains(teams, imagestore.TeamOf(repository))
}

// confined makes the store hide the content of other teams and of the platform.
func confined(ctx context.Context, teams []string, repository string) context.Context {
	if teams == nil {
		return ctx
	}
	return team.With(ctx, imagestore.TeamOf(repository))
}
