package render

import (
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// setsUplink reports whether an object has a field that a site below level wire.CapabilityUplink would refuse.
func setsUplink(o *object) bool {
	return o.is(settings.Group, settings.Kind) && dryrun.At(o.data, []string{"spec", "uplink"}) != nil
}
