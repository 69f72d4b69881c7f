package admit

import (
	"context"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/release/residency"
)

// CheckSite keeps a label edit from moving a site, and the data on it, out of the region that an app requires. It is a
// siteapi.EditCheck, because admission sees only custom resources.
func (p *Plugin) CheckSite(ctx context.Context, old, updated *api.Site) error {
	err := residency.CheckLabels(ctx, p.Sites, old, updated.Labels)
	breach, ok := errors.AsType[*residency.Breach](err)
	if !ok {
		return err
	}
	try := "first push targets that take the app off the site, or declare the site's new labels in the repository"
	if breach.Owner != breach.Host {
		try = "first fail back " + breach.Owner
	}
	return apierrors.NewForbidden(api.SiteResource, old.Name, fmt.Errorf("%w: %s", err, try))
}
