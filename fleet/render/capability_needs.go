package render

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// neededLevel returns the capability level below which a site would refuse or misapply a variant. The result is part of
// the bundle's bytes, so no row may go or change, however old its level: the app would roll out again, with its hooks.
func (v *variant) neededLevel(usesCopies func(*object) bool) (level int) {
	has := func(test func(*object) bool) bool { return slices.ContainsFunc(v.objects, test) }
	hasOrHook := func(test func(*object) bool) bool { return slices.ContainsFunc(v.all(), test) }
	sets := func(paths ...string) bool {
		return has(func(o *object) bool { return isSettings(o) && setsAnyPath(o.data["spec"], paths...) })
	}
	for _, need := range []struct {
		level   int
		applies bool
	}{
		{wire.CapabilityLifecycle, len(v.hooks) > 0 || v.helm.siteOnly || len(v.app.NamespaceLabels) > 0 || has(isKeptByPolicy)},
		{wire.CapabilityTraffic, has(needsTrafficLevel)},
		{wire.CapabilityVolumes, hasOrHook(needsVolumesLevel)},
		{wire.CapabilityTelemetry, sets("telemetry")},
		{wire.CapabilityTrade, sets("trade", "virtualIP", "ups")},
		{wire.CapabilityUplink, sets("uplink")},
		{wire.CapabilityDevices, sets("mqtt", "deviceClasses") || has(isDevice)},
		{wire.CapabilityVerdict, sets("networks", "routeBetweenNetworks", "releasedVirtualIPs", "failover", "backups.verifyEvery")},
		{wire.CapabilityVerdict, has(wantsNetwork) || has(usesDeviceOptions) || has(overflows) || hasOrHook(usesCopies)},
		{wire.CapabilityTeams, v.app.Team != nil || v.app.GuardOf != nil},
		{wire.CapabilitySearch, sets("telemetry.audit", "profile") || (v.app.Team != nil && v.app.Strategy.Hold)},
		{wire.CapabilityCharacterDevices, has(listsCharacterDevices)},
		{wire.CapabilityCertificates, hasOrHook(usesCertificates)},
		{wire.CapabilityQuickChecks, sets("ingress") || has(limitsTradeCheck)},
		{wire.CapabilityDurationFuncs, v.helm.atSite && v.helm.durationFuncs},
		{wire.CapabilityMigration, hasOrHook(isMigration)},
		{wire.CapabilityClosedLAN, sets("routeToPodsFrom")},
		{wire.CapabilitySecretVariables, len(v.app.SecretVariables()) > 0},
	} {
		if need.applies {
			level = max(level, need.level)
		}
	}
	return level
}

func isSettings(o *object) bool { return o.is(settings.Group, settings.Kind) }

func isMigration(o *object) bool { return o.is(settings.Group, "VolumeMigration") }

func isDevice(o *object) bool {
	return o.is(settings.Group, "Device") || o.is(settings.Group, "DeviceModel")
}

func isKeptByPolicy(o *object) bool { return o.annotation(wire.ResourcePolicyAnnotation) == "keep" }

func overflows(o *object) bool { return manifest.Overflows(o.data) }

func wantsNetwork(o *object) bool { return manifest.WantsNetwork(o.data) }

// needsTrafficLevel leaves out an Ingress or Gateway of another class, which another controller may serve.
func needsTrafficLevel(o *object) bool {
	return (o.is("networking.k8s.io", "Ingress") && manifest.IngressClass(o.data) == annotation.Class) || overflows(o) ||
		(o.is("gateway.networking.k8s.io", "Gateway") && textAt(o.data, "spec", "gatewayClassName") == annotation.Class) || isSettings(o)
}

func usesCertificates(o *object) bool {
	return manifest.WantsCertificate(o.data) || (isSettings(o) && setsAnyPath(o.data, "spec.certificates"))
}

func limitsTradeCheck(o *object) bool {
	checks, _ := dryrun.At(o.data, []string{"spec", "trade", "checks"}).([]any)
	return isSettings(o) && slices.ContainsFunc(checks, func(check any) bool { return setsAnyPath(check, "periodAfterChangeSeconds") })
}
