// Package teamapi opens the hub's Kubernetes API to users who have only TeamGrants.
//
// RBAC cannot limit a list by label, and kubectl sends no selector by default. So this handler stands before
// the API server, and passes a request on with a mark once the request is limited to the team's objects. Package access
// refuses such a user's request without that mark, so a path that this handler does not understand stays closed.
package teamapi

import (
	"context"
	"crypto/subtle"
	"net/http"
	"slices"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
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
	labelled := info.Resource == "apps" || info.Resource == "rollouts"
	switch {
	case info.APIGroup == api.InventoryVersion.Group: // the storage of sites applies the user's scope
		f.Next.ServeHTTP(w, limited)
	case info.APIGroup != api.GroupName || !access.OfTeams(info.Resource) || len(scope.Teams()) == 0:
		f.Next.ServeHTTP(w, r)
	case labelled && (info.Verb == "list" || info.Verb == "watch"):
		f.serveSelected(w, limited, who, scope)
	case info.Verb == "list":
		list, err := f.list(r, info, scope)
		write(w, list, err)
	case info.Verb == "get" || (info.Resource == "rollouts" && (info.Verb == "patch" || info.Verb == "update")):
		f.serveOne(w, limited, info, scope)
	default:
		f.Next.ServeHTTP(w, r)
	}
}

// teamUser returns the user of a request to the fleet's groups if that user has only TeamGrants. A user whom the hub
// or an administrator impersonates counts, because the dashboard steers that way.
func (f Front) teamUser(r *http.Request) user.Info {
	if !strings.Contains(r.URL.Path, ".atoll.dev/") || !f.Gate.Rules().HasTeamGrants() {
		return nil
	}
	who, err := f.Gate.User(r)
	if name := r.Header.Get("Impersonate-User"); name != "" {
		hub := subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+f.Objects.Config().BearerToken)) == 1
		if !hub && (err != nil || !slices.Contains(who.GetGroups(), user.SystemPrivilegedGroup)) {
			return nil
		}
		err = nil
		who = &user.DefaultInfo{Name: name, Groups: slices.Concat(r.Header.Values("Impersonate-Group"), []string{user.AllAuthenticated})}
	}
	if err != nil || !f.Gate.Scope(who).TeamOnly() {
		return nil
	}
	return who
}

// namedAsTeam reports whether a resource's objects have their team's name. The others have api.LabelTeam.
func namedAsTeam(resource string) bool { return resource == "teams" || resource == "sources" }

func owns(scope access.Scope, resource string, o metav1.Object) bool {
	if namedAsTeam(resource) {
		return scope.InTeam(o.GetName())
	}
	return scope.InTeam(o.GetLabels()[api.LabelTeam])
}

func selectOwn(selector string, scope access.Scope) string {
	return strings.TrimPrefix(selector+","+api.LabelTeam+" in ("+strings.Join(scope.Teams(), ",")+")", ",")
}

// serveOne answers for another owner's object as for a missing one. That also keeps a change of such an object from
// reaching admission, before which a JSON patch can test any field.
func (f Front) serveOne(w http.ResponseWriter, r *http.Request, info *request.RequestInfo, scope access.Scope) {
	resource := api.GroupVersion.WithResource(info.Resource)
	switch o, err := f.Objects.Resource(resource).Get(r.Context(), info.Name, metav1.GetOptions{}); {
	case apierrors.IsNotFound(err), err == nil && !owns(scope, info.Resource, o):
		write(w, nil, apierrors.NewNotFound(resource.GroupResource(), info.Name))
	case err != nil:
		write(w, nil, err)
	case resource == objects.Releases:
		write(w, o, reduce(scope, o))
	default:
		f.Next.ServeHTTP(w, r)
	}
}

func (f Front) serveSelected(w http.ResponseWriter, r *http.Request, who user.Info, scope access.Scope) {
	query := r.URL.Query()
	query.Set("labelSelector", selectOwn(query.Get("labelSelector"), scope))
	r.URL.RawQuery = query.Encode()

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
	f.Next.ServeHTTP(w, r.WithContext(ctx))
}

func write(w http.ResponseWriter, o runtime.Object, err error) {
	if err != nil {
		status := responsewriters.ErrorToAPIStatus(err)
		httpjson.Write(w, int(status.Code), status)
		return
	}
	httpjson.Write(w, http.StatusOK, o)
}
