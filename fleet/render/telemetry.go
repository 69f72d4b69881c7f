package render

import (
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// needsTelemetryLevel reports whether a site below level wire.CapabilityTelemetry would refuse an object.
func needsTelemetryLevel(o *object) bool {
	return o.is(settings.Group, settings.Kind) && dryrun.At(o.data, []string{"spec", "telemetry"}) != nil
}

// setsAudit reports whether a site below level wire.CapabilitySearch would refuse an object.
func setsAudit(o *object) bool {
	return o.is(settings.Group, settings.Kind) && setsAnyPath(o.data, "spec.telemetry.audit")
}
