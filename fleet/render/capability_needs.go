package render

import (
	"slices"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// These functions find the objects that need a capability level. finishBuilds keeps their apps from older sites.

// needsTrafficLevel reports whether only a site of level wire.CapabilityTraffic acts on an object. An Ingress or Gateway of
// another class does not count: an older site may serve it with a controller of its own.
func needsTrafficLevel(o *object) bool {
	return (o.is("networking.k8s.io", "Ingress") && manifest.IngressClass(o.data) == annotation.Class) || manifest.Overflows(o.data) ||
		(o.is("gateway.networking.k8s.io", "Gateway") && textAt(o.data, "spec", "gatewayClassName") == annotation.Class) ||
		o.is("atoll.dev", "SiteSettings")
}

func overflows(o *object) bool { return manifest.Overflows(o.data) }

// usesNetworks reports whether an older site would refuse an object, or publish it on the main LAN.
func usesNetworks(o *object) bool {
	return manifest.WantsNetwork(o.data) || (o.is(settings.Group, settings.Kind) &&
		(dryrun.At(o.data, []string{"spec", "networks"}) != nil || dryrun.At(o.data, []string{"spec", "routeBetweenNetworks"}) != nil))
}

// usesCertificates reports whether a site below level wire.CapabilityCertificates would refuse or ignore an object.
func usesCertificates(o *object) bool {
	return manifest.WantsCertificate(o.data) || (o.is(settings.Group, settings.Kind) && setsAnyPath(o.data, "spec.certificates"))
}

// needsTradeLevel reports whether a site below level wire.CapabilityTrade would refuse an object.
func needsTradeLevel(o *object) bool {
	return o.is(settings.Group, settings.Kind) && dryrun.At(o.data, []string{"spec", "trade"}) != nil
}

func setsUPS(o *object) bool {
	return o.is(settings.Group, settings.Kind) && dryrun.At(o.data, []string{"spec", "ups"}) != nil
}

// setsProfile reports whether a site below level wire.CapabilitySearch would refuse an object.
func setsProfile(o *object) bool {
	return o.is(settings.Group, settings.Kind) && setsAnyPath(o.data["spec"], "profile")
}

// limitsTradeCheck reports whether a site below level wire.CapabilityQuickChecks would refuse an object.
func limitsTradeCheck(o *object) bool {
	checks, _ := dryrun.At(o.data, []string{"spec", "trade", "checks"}).([]any)
	return o.is(settings.Group, settings.Kind) &&
		slices.ContainsFunc(checks, func(check any) bool { return dryrun.At(check, []string{"periodAfterChangeSeconds"}) != nil })
}

// setsIngress reports whether a site below level wire.CapabilityQuickChecks would refuse an object.
func setsIngress(o *object) bool {
	return o.is(settings.Group, settings.Kind) && dryrun.At(o.data, []string{"spec", "ingress"}) != nil
}

// setsUplink reports whether an object has a field that a site below level wire.CapabilityUplink would refuse.
func setsUplink(o *object) bool {
	return o.is(settings.Group, settings.Kind) && dryrun.At(o.data, []string{"spec", "uplink"}) != nil
}

// needsTelemetryLevel reports whether a site below level wire.CapabilityTelemetry would refuse an object.
func needsTelemetryLevel(o *object) bool {
	return o.is(settings.Group, settings.Kind) && dryrun.At(o.data, []string{"spec", "telemetry"}) != nil
}

// setsAudit reports whether a site below level wire.CapabilitySearch would refuse an object.
func setsAudit(o *object) bool {
	return o.is(settings.Group, settings.Kind) && setsAnyPath(o.data, "spec.telemetry.audit")
}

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
