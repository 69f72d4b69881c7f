package cluster

import (
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/retention"
)

// Cascade finds what guards keep and a deletion would take along. It reads with the rights of the site, not a team's.
func (c *Cluster) Cascade(guards wire.Guards) *retention.Cascade {
	site := c.Site()
	return retention.NewCascade(site.Mapper, site.metadata, func(o wire.Object) bool { return guards.Keeps(o, false) != "" })
}

func ignoreMissing(err error) error {
	if apierrors.IsNotFound(err) || meta.IsNoMatchError(err) {
		return nil
	}
	return err
}
