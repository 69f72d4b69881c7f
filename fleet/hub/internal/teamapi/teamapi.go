// Package teamapi opens the hub's Kubernetes API to users who have only TeamGrants.
//
// RBAC cannot limit a list by label, and kubectl sends no selector by default. So this handler stands before
// the API server: it selects the team's objects, filters the answer, and marks the request as limited. Package access
// refuses such a user's request without that mark, so a path that this handler does not understand stays closed.
package teamapi

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/auth"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
)

// Front wraps the API server.
type Front struct {
	Gate    *auth.Gate
	Objects *objects.Client
	Next    http.Handler
}

// ServeHTTP implements http.Handler.
func (f Front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	who := f.teamUser(r)
	if who == nil {
		f.Next.ServeHTTP(w, r)
		return
	}
	paths := request.RequestInfoFactory{APIPrefixes: sets.NewString("apis"), GrouplessAPIPrefixes: sets.NewString()}
	info, err := paths.NewRequestInfo(r)
	if err != nil || !info.IsResourceRequest {
		f.Next.ServeHTTP(w, r)
		return
	}
	scope := f.Gate.Scope(who)
	limited := r.Clone(access.WithLimit(r.Context(), info.Resource, scope))
	read := slices.Contains([]string{"get", "list", "watch"}, info.Verb)
	switch {
	case info.APIGroup == api.InventoryVersion.Group: // the storage of sites applies the user's scope
		f.Next.ServeHTTP(w, limited)
	case info.APIGroup != api.GroupName || !access.OfTeams(info.Resource) || len(scope.Teams()) == 0:
		f.Next.ServeHTTP(w, r)
	case read && r.Header.Get("Upgrade") == "": // the filter cannot read a WebSocket
		f.read(w, limited, info, who, scope)
	case !read && info.Resource == objects.Rollouts.Resource && f.owns(r.Context(), scope, info.Name):
		f.Next.ServeHTTP(w, limited)
	default:
		f.Next.ServeHTTP(w, r)
	}
}

// teamUser returns the user of a request to the fleet's groups if that user has only TeamGrants. An impersonated user
// counts, because the dashboard steers that way; the API server authenticates the caller and allows the impersonation.
func (f Front) teamUser(r *http.Request) user.Info {
	if !strings.Contains(r.URL.Path, ".atoll.dev/") || !f.Gate.Rules().HasTeamGrants() {
		return nil
	}
	var who user.Info
	var err error
	if name := r.Header.Get("Impersonate-User"); name != "" {
		who = &user.DefaultInfo{Name: name, Groups: slices.Concat(r.Header.Values("Impersonate-Group"), []string{user.AllAuthenticated})}
	} else {
		who, err = f.Gate.User(r)
	}
	if err != nil || !f.Gate.Scope(who).TeamOnly() {
		return nil
	}
	return who
}

// owns keeps changes of other teams' rollouts from reaching admission, before which a JSON patch can test any field.
func (f Front) owns(ctx context.Context, scope access.Scope, rollout string) bool {
	o, err := f.Objects.Resource(objects.Rollouts).Get(ctx, rollout, metav1.GetOptions{})
	return err == nil && scope.SeesTeam(o.GetLabels()[api.LabelTeam])
}

func (f Front) read(w http.ResponseWriter, r *http.Request, info *request.RequestInfo, who user.Info, scope access.Scope) {
	query := r.URL.Query()
	if namedAsTeam(info.Resource) {
		query.Del("limit") // a continue token would name another team's object
	} else if info.Verb != "get" {
		own := api.LabelTeam + " in (" + strings.Join(scope.Teams(), ",") + ")"
		query.Set("labelSelector", strings.TrimPrefix(query.Get("labelSelector")+","+own, ","))
	}
	if query.Get("includeObject") == string(metav1.IncludeNone) { // the filter needs each row's metadata
		query.Del("includeObject")
	}
	r.URL.RawQuery = query.Encode()
	r.Header.Del("Accept-Encoding")
	r.Header.Set("Accept", onlyJSON(r.Header.Get("Accept")))

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	wg.Go(func() { // a watch must not outlive the grant
		defer cancel()
		for {
			changed := f.Gate.Rules().Changed()
			if !slices.Equal(f.Gate.Scope(who).Teams(), scope.Teams()) {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	})
	out := &response{to: w, filter: filter{scope, info.Resource}, watch: info.Verb == "watch", status: http.StatusOK}
	f.Next.ServeHTTP(out, r.WithContext(ctx))
	switch err := out.finish(); {
	case errors.Is(err, errHidden):
		writeStatus(w, notFound(info))
	case err != nil:
		writeStatus(w, apierrors.NewInternalError(err))
	}
}

// onlyJSON keeps the JSON forms of an Accept header, such as that of a table.
func onlyJSON(accept string) string {
	forms := slices.DeleteFunc(strings.Split(accept, ","), func(form string) bool {
		return !strings.HasPrefix(strings.TrimSpace(form), "application/json")
	})
	return strings.Join(append(forms, "application/json"), ",")
}

func notFound(info *request.RequestInfo) *apierrors.StatusError {
	return apierrors.NewNotFound(schema.GroupResource{Group: info.APIGroup, Resource: info.Resource}, info.Name)
}

func writeStatus(w http.ResponseWriter, err *apierrors.StatusError) {
	status := err.ErrStatus
	status.Kind, status.APIVersion = "Status", "v1"
	httpjson.Write(w, int(status.Code), status)
}
