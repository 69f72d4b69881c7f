package siteapi

import (
	"context"
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/remedy"
)

// guard holds people to their grants. Whom none binds RBAC has judged before.
type guard struct{ rules *access.Rules }

func (g guard) scope(ctx context.Context) access.Scope {
	if g.rules == nil {
		return access.Everything()
	}
	who, _ := request.UserFrom(ctx)
	return g.rules.Of(who)
}

// changed is closed when grants change.
func (g guard) changed() <-chan struct{} {
	if g.rules == nil {
		return nil
	}
	return g.rules.Changed()
}

// sees tells whether a scope includes a site with such labels.
func sees(scope access.Scope, set map[string]string) bool {
	return scope.SeesSite(set)
}

// mayWrite judges a change: old is nil for a new site, updated for one that goes. Labels decide whose a site is, so they are an admin's.
func (g guard) mayWrite(ctx context.Context, old, updated *api.Site) error {
	scope := g.scope(ctx)
	if old != nil && sites.RegionOf(old) != "" && sees(scope, old.Labels) && !scope.TeamView(old.Labels) {
		err := sites.RefuseMirror(old)
		return apierrors.NewForbidden(api.SiteResource, old.Name, errors.New(err.Error()+": "+remedy.Of(err)))
	}
	if !scope.Bounded() {
		return nil
	}
	verb := access.Operate
	if old == nil || updated == nil || !labels.Equals(old.Labels, updated.Labels) {
		verb = access.Administer
	}
	for _, site := range []*api.Site{old, updated} {
		if site != nil && !scope.Allows(verb, labels.Set(site.Labels)) {
			return apierrors.NewForbidden(api.SiteResource, site.Name, errors.New("your grants do not give you the role "+roleFor(verb)+" at a site with these labels"))
		}
	}
	return nil
}

func roleFor(verb string) string {
	if verb == access.Operate {
		return access.Operator.String()
	}
	return access.Admin.String()
}
