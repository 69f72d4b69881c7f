package controller

import (
	"errors"
	"slices"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
)

// unsupported says which of the accepted settings a site cannot carry out, or returns nil. Such settings are not
// refused, because that would also withhold the registries and the proxy of an object that serves a whole fleet.
func unsupported(spec settings.Spec, cluster settings.Cluster) error {
	if spec.VirtualIP != "" && spec.Backups == nil && cluster.ExternalDatastore {
		return remedy.Wrap(errors.New("spec.virtualIP has no effect: the leader of the built-in datastore holds that address"),
			"remove spec.virtualIP from this site's SiteSettings, and put a load balancer before the servers")
	}
	if spec.Failover != "" && spec.Backups == nil && cluster.ExternalDatastore {
		return remedy.Wrap(errors.New("spec.failover has no effect: only the built-in datastore can fence a server"),
			"remove spec.failover from this site's SiteSettings")
	}
	hasAddresses := slices.ContainsFunc(spec.Networks, func(n settings.Network) bool { return len(n.VirtualIPs) > 0 })
	if hasAddresses && spec.Backups == nil && cluster.ExternalDatastore {
		return remedy.Wrap(errors.New("spec.networks has virtualIPs without effect: only the leader of the built-in datastore holds them"),
			"remove those virtualIPs from this site's SiteSettings")
	}
	if spec.Backups == nil || !cluster.ExternalDatastore {
		return nil
	}
	if spec.VirtualIP != "" {
		return remedy.Wrap(errors.New("spec.backups and spec.virtualIP have no effect, and nothing is backed up: both need the built-in datastore"),
			"remove both from this site's SiteSettings, back up the datastore with its own tools, and put a load balancer before the servers")
	}
	return remedy.Wrap(errors.New("spec.backups has no effect, and nothing is backed up: a site with an external datastore has no replicated volumes"),
		"remove spec.backups from this site's SiteSettings, and back up the datastore with its own tools")
}
