package hubclient

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/internal/remedy"
)

// AddSite creates a site and its enrolment token, or neither.
func (c *Client) AddSite(ctx context.Context, site *api.Site, token hubapi.NewToken) (hubapi.MadeToken, error) {
	if c.denies(ctx, "create", "enroltokens") {
		try := "let an administrator grant a role: atoll fleet user grant USER --role atoll-fleet-editor"
		if _, region, relayed := strings.Cut(c.host, regionapi.Path+"/"); relayed {
			try = "region " + region + " gives you at most its --parent-role, which `atoll fleet hub list` shows; if that suffices, " + try
		}
		return hubapi.MadeToken{}, remedy.Wrap(fmt.Errorf("add site %s: you may not create enrolment tokens", site.Name), "%s", try)
	}
	if err := c.CreateSite(ctx, site); err != nil {
		return hubapi.MadeToken{}, fmt.Errorf("add site %s: %w", site.Name, err)
	}
	made, err := c.CreateEnrolToken(ctx, token)
	if err == nil {
		return made, nil
	}
	// The cause may be an interrupt, which must not stop the cleanup. Timeout still bounds the request.
	if c.DeleteSite(context.WithoutCancel(ctx), site.Name) != nil {
		return made, remedy.Wrap(fmt.Errorf("site %s was added, but has no token: %w", site.Name, err),
			"atoll fleet token create --site %s", site.Name)
	}
	return made, fmt.Errorf("add site %s: create its token: %w", site.Name, err)
}

// denies reports whether the hub says that it would refuse the user a verb on a resource of the fleet. If the hub gives
// no answer, the request itself will tell.
func (c *Client) denies(ctx context.Context, verb, resource string) bool {
	var review authorizationv1.SelfSubjectAccessReview
	review.APIVersion, review.Kind = authorizationv1.SchemeGroupVersion.String(), "SelfSubjectAccessReview"
	review.Spec.ResourceAttributes = &authorizationv1.ResourceAttributes{Group: api.GroupName, Verb: verb, Resource: resource}
	err := c.do(ctx, http.MethodPost, "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review, &review)
	return err == nil && !review.Status.Allowed
}
