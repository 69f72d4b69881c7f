package render

import (
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// setsVirtualIP reports whether an object has a field that a site below level wire.CapabilityTrade would refuse.
func setsVirtualIP(o *object) bool {
	return o.is(settings.Group, settings.Kind) && dryrun.At(o.data, []string{"spec", "virtualIP"}) != nil
}

// needsVerdictLevel reports whether an object has a field that a site below level wire.CapabilityVerdict would refuse.
func needsVerdictLevel(o *object) bool {
	return usesNetworks(o) || (o.is(settings.Group, settings.Kind) &&
		(dryrun.At(o.data, []string{"spec", "releasedVirtualIPs"}) != nil || dryrun.At(o.data, []string{"spec", "failover"}) != nil ||
			dryrun.At(o.data, []string{"spec", "backups", "verifyEvery"}) != nil))
}
