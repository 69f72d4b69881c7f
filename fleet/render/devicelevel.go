package render

import (
	"slices"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// needsDevicesLevel reports whether a site below level wire.CapabilityDevices would refuse an object.
func needsDevicesLevel(o *object) bool {
	if o.is(settings.Group, "Device") || o.is(settings.Group, "DeviceModel") {
		return true
	}
	sets := func(field string) bool { return dryrun.At(o.data, []string{"spec", field}) != nil }
	return o.is(settings.Group, settings.Kind) && slices.ContainsFunc([]string{"mqtt", "deviceClasses"}, sets)
}
