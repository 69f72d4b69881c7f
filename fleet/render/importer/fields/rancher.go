package fields

import "slices"

// The sections of Rancher Fleet and K3s. A target is an entry of targetCustomizations.
const (
	RancherGitRepo Section = "Rancher Fleet GitRepo"
	RancherBundle  Section = "Rancher Fleet fleet.yaml"
	RancherTarget  Section = "Rancher Fleet target"
	K3sChart       Section = "K3s HelmChart"
	K3sChartConfig Section = "K3s HelmChartConfig"
)

func rancherTables() []Table {
	const selectors = "name clusterName clusterSelector.* clusterGroup clusterGroupSelector.*"
	shared := []Entry{
		{Converted, "namespace defaultNamespace namespaceLabels keepResources yaml.overlays kustomize.dir helm.chart helm.repo helm.version helm.releaseName " +
			"helm.values helm.valuesFiles helm.templateValues helm.disablePreProcess helm.timeoutSeconds " +
			below("helm.valuesFrom.configMapKeyRef.", "name namespace key") + below("helm.valuesFrom.secretKeyRef.", "name namespace key"), ""},
		{NoEffect, "correctDrift.* createNamespace forceSyncGeneration overwrites.* helm.atomic helm.waitForJobs helm.maxHistory helm.takeOwnership", sitesApply},
		{NoEffect, "helm.disableDNS helm.disableDependencyUpdate", "charts resolve no names, and fleet.lock pins their dependencies"},
		{Noted, "helm.force helm.preserveOnReplace.*", force},
		{Noted, "diff.*", drift},
		{Noted, "ignore.*", health},
		{Noted, "serviceAccount allowedTargetNamespaceSelector.*", rights},
		{Noted, "helm.skipSchemaValidation", checks},
		{Noted, "deleteCRDResources deleteNamespace", guards},
		{Noted, "namespaceAnnotations", labelsOnly},
		{Task, "downstreamResources.*", "Rancher Fleet copies these objects from its own cluster"},
	}
	values := Entry{Converted, "values valuesContent valuesSecrets.*", ""}
	applying := Entry{NoEffect, "failurePolicy serverSide forceConflicts", sitesApply}
	return []Table{
		{RancherGitRepo, []Entry{
			{Converted, "repo branch revision paths bundles.base bundles.options targetNamespace keepResources " + below("targets.", selectors), ""},
			{NoEffect, "clientSecretName caBundle insecureSkipTLSVerify ociRegistrySecret webhookSecret helmRepoURLRegex", onlyAccess},
			{NoEffect, "pollingInterval disablePolling forceSyncGeneration correctDrift.*", noPolling},
			{Noted, "helmSecretName helmSecretNameForPaths", Credentials},
			{Noted, "serviceAccount", rights},
			{Noted, "deleteNamespace", guards},
			{Noted, "imageScanInterval imageScanCommit.*", Renovate},
			{Task, "paused", paused},
		}},
		{RancherBundle, slices.Concat([]Entry{
			{Converted, "name labels targets targetCustomizations targetCustomizationMode=FirstMatch targetCustomizationMode=AllMatches " +
				"dependsOn.name dependsOn.selector.* " + below("overrideTargets.", selectors), ""},
			{NoEffect, "targetNamespace", "Rancher Fleet reads it only in a GitRepo"},
			{Noted, "dependsOn.acceptedStates", "`dependsOn` waits for health"},
			{Noted, "rolloutStrategy.*", waves},
			{Noted, "imageScans.*", Renovate},
			{Task, "paused", paused},
			{Task, "resources.* targetRestrictions.* contentsId valuesHash helmOpOptions.*", "Rancher Fleet sets this itself"},
		}, shared)},
		{RancherTarget, slices.Concat([]Entry{{Converted, "doNotDeploy " + selectors, ""}}, shared)},
		{K3sChart, []Entry{
			{Converted, "chart repo version chartContent targetNamespace set timeout", ""}, values,
			{NoEffect, "createNamespace helmVersion bootstrap takeOwnership jobImage backOffLimit podSecurityContext.* securityContext.* driver", sitesApply}, applying,
			{NoEffect, "authPassCredentials", onlyAccess},
			{Noted, "authSecret.* dockerRegistrySecret.* repoCA repoCAConfigMap.*", Credentials},
			{Task, "insecureSkipTLSVerify plainHTTP", "the hub verifies TLS"},
		}},
		{K3sChartConfig, []Entry{values, applying}},
	}
}
