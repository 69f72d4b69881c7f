package wire

import (
	"fmt"
	"maps"
)

// Capability levels say what a site's agent understands. Each level includes those below it. A site announces its level in
// Versions.Capability, a bundle names the level that it needs in Bundle.Requires, and the hub holds back an app from a site
// whose level is too low. A site that announces nothing has level 0. The levels below OldestCapability remain because
// Requires is part of a bundle's bytes: another number would roll the app out again.
const (
	// CapabilityLifecycle adds Helm hooks, charts rendered at the site, helm.sh/resource-policy and namespace labels.
	CapabilityLifecycle = 1
	// CapabilityTraffic adds the built-in ingress controller, Gateway API and SiteSettings.
	CapabilityTraffic = 2
	// CapabilityStaging adds staging before activation, images from the hub, Desired.Schedule and App.Activation.
	CapabilityStaging = 3
	// CapabilityVolumes adds the StorageClass replicated, Report.Storage, backups to the hub and Orders.
	CapabilityVolumes = 4
	// CapabilityTelemetry adds spec.telemetry of SiteSettings.
	CapabilityTelemetry = 5
	// CapabilityRemote adds shells, tunnels and reboots, and Services between sites.
	CapabilityRemote = 6
	// CapabilityTrade adds Report.Trade, spec.trade and the virtual IP in SiteSettings, and quorum recovery from the hub.
	CapabilityTrade = 8
	// CapabilityUplink adds spec.uplink in SiteSettings, and Report.Uplink.
	CapabilityUplink = 9
	// CapabilityDevices adds Devices and DeviceModels, Report.Devices, and spec.mqtt and spec.deviceClasses in SiteSettings.
	CapabilityDevices = 10
	// CapabilityRuns adds one-off runs, and metric rules with their figures in reports.
	CapabilityRuns = 11
	// CapabilityVerdict adds the rollback of a release that stops the trade, guards for snapshots, and former virtual IPs.
	CapabilityVerdict = 12
	// CapabilityTeams adds Bundle.Team. A site without it would apply a team's objects with all rights.
	CapabilityTeams = CapabilityVerdict
	// CapabilitySearch adds Trade.Search, the separate judgement of owners, Desired.Retries and a team's Progress.Hold.
	CapabilitySearch = 13
	// CapabilityCharacterDevices adds characterDevice to the device classes of SiteSettings.
	CapabilityCharacterDevices = CapabilitySearch
	// CapabilityCertificates adds spec.certificates in SiteSettings, and the annotation atoll.dev/tls-secret.
	CapabilityCertificates = CapabilitySearch
	// CapabilityQuickChecks adds periodAfterChangeSeconds to the trade checks of SiteSettings, and ingress to their spec.
	CapabilityQuickChecks = 14
	// CapabilityDurationFuncs adds the duration functions of Helm 4.3 to the charts that a site renders.
	CapabilityDurationFuncs = CapabilityQuickChecks
	// CapabilityMigration adds VolumeMigration.
	CapabilityMigration = 15
	// CapabilityClosedLAN adds routeToPodsFrom to SiteSettings, and keeps a team's pods from the LAN.
	CapabilityClosedLAN = CapabilityMigration
	// CapabilitySecretVariables adds Variable.Secret. A site without it would fill in the ciphertext.
	CapabilitySecretVariables = CapabilityMigration
	// CapabilityBackupCommands adds the sessions that list, take, verify and restore backups.
	CapabilityBackupCommands = CapabilityMigration
	// CapabilityIngressRules adds MetricRule.Ingress.
	CapabilityIngressRules = CapabilityMigration

	// Capability is the level of this binary.
	Capability = CapabilityMigration
)

// OldestRelease is the release before this one, and OldestCapability its level. A site below that is outdated.
const (
	OldestRelease    = "0.6"
	OldestCapability = CapabilityQuickChecks
)

// upgradeVariable protects level 0 sites, which ignore Bundle.Requires, when the hub cannot: after a downgrade of the site,
// or before the hub has learned the site's level. They fail on a required variable without a value before they change any
// object, and they quote its name.
const upgradeVariable = "this_site_needs_an_atoll_upgrade"

// Supported returns an error if this binary would misapply the bundle.
func (b *Bundle) Supported() error {
	if b.Requires > Capability {
		return fmt.Errorf("the app needs capability level %d and this site has level %d: upgrade atoll on the site",
			b.Requires, Capability)
	}
	return nil
}

// withUpgradeVariable returns the variables as they are encoded.
func (b *Bundle) withUpgradeVariable() map[string]Variable {
	if b.Requires == 0 {
		return b.Variables
	}
	variables := map[string]Variable{upgradeVariable: {Type: TypeBool, Required: true}}
	maps.Copy(variables, b.Variables)
	return variables
}
