package fields

// The sections of Flux. Each is the spec of that kind.
const (
	FluxKustomization  Section = "Flux Kustomization"
	FluxRelease        Section = "Flux HelmRelease"
	FluxGitRepository  Section = "Flux GitRepository"
	FluxOCIRepository  Section = "Flux OCIRepository"
	FluxHelmRepository Section = "Flux HelmRepository"
	FluxChart          Section = "Flux HelmChart"
	FluxBucket         Section = "Flux Bucket"
)

func fluxTables() []Table {
	const (
		dependencies = " dependsOn.name dependsOn.namespace "
		elsewhere    = "the objects go to another cluster"
		expression   = "`dependsOn` waits for health"
	)
	suspended, polling := Entry{Task, "suspend", paused}, Entry{NoEffect, "interval timeout", noPolling}
	return []Table{
		{FluxKustomization, []Entry{
			{Converted, "path sourceRef.* targetNamespace namePrefix nameSuffix images.* patches.* patchesStrategicMerge patchesJson6902 components " +
				"ignoreMissingComponents commonMetadata.labels commonMetadata.annotations prune timeout decryption.*" + dependencies +
				"postBuild.substitute postBuild.substituteStrategy=Always postBuild.substituteStrategy=WithVariables " +
				"postBuild.substituteFrom.kind postBuild.substituteFrom.name postBuild.substituteFrom.optional", ""},
			{NoEffect, "interval retryInterval", noPolling},
			{NoEffect, "wait healthChecks.* validation", sitesApply},
			{Noted, "force", force},
			{Noted, "serviceAccountName", rights},
			{Noted, "healthCheckExprs.*", health},
			{Noted, "dependsOn.readyExpr", expression},
			{Noted, "deletionPolicy", guards},
			{Noted, "ignore.*", drift},
			{Noted, "buildMetadata", "objects get no annotations about their origin"},
			{Task, "kubeConfig.*", elsewhere},
			suspended,
		}},
		{FluxRelease, []Entry{
			{Converted, "chart.spec.chart chart.spec.version chart.spec.sourceRef.* chart.spec.valuesFiles chart.spec.ignoreMissingValuesFiles chartRef.* " +
				"chart.kind=HelmChart chart.kind=OCIRepository chart.spec.url chart.spec.ref.tag chart.spec.ref.semver chart.spec.ref.digest " +
				"releaseName targetNamespace values valuesFrom.kind valuesFrom.name valuesFrom.valuesKey valuesFrom.targetPath valuesFrom.optional " +
				"valuesFrom.literal commonMetadata.labels commonMetadata.annotations postRenderers.kustomize.patches.*" + dependencies +
				"timeout install.timeout upgrade.timeout install.skipCRDs install.crds=Skip", ""},
			{NoEffect, "interval chart.spec.interval chart.spec.timeout chart.spec.reconcileStrategy", noPolling},
			{NoEffect, below("chart.spec.", "provider=generic layerSelector.* proxySecretRef.*"), onlyAccess},
			{Noted, below("chart.spec.", "secretRef.* certSecretRef.* serviceAccountName provider"), Credentials},
			{Task, below("chart.spec.", "ref.semverFilter insecure ignore suspend"), "the hub may choose another version or other files, or not reach the registry"},
			{NoEffect, "chart.metadata.*", onlyNames},
			{NoEffect, "maxHistory storageNamespace persistentClient waitStrategy.* driftDetection.mode rollback.* install.remediation.* install.strategy.* " +
				"install.createNamespace install.replace install.serverSideApply install.disableTakeOwnership upgrade.remediation.* upgrade.strategy.* " +
				"upgrade.cleanupOnFail upgrade.serverSideApply upgrade.disableTakeOwnership upgrade.chartNameChangeStrategy", sitesApply},
			{NoEffect, "install.crds=Create install.crds=CreateReplace upgrade.crds=Create upgrade.crds=CreateReplace", "sites install a chart's CustomResourceDefinitions"},
			{NoEffect, "postRenderStrategy=combined postRenderStrategy=separate", "patches apply to hooks too"},
			{Noted, "upgrade.crds=Skip", "sites also upgrade a chart's CustomResourceDefinitions"},
			{Noted, "upgrade.force", force},
			{Noted, "serviceAccountName", rights},
			{Noted, "healthCheckExprs.* test.* install.disableWait install.disableWaitForJobs upgrade.disableWait upgrade.disableWaitForJobs", health},
			{Noted, "dependsOn.readyExpr", expression},
			{Noted, "install.disableSchemaValidation install.disableOpenAPIValidation upgrade.disableSchemaValidation upgrade.disableOpenAPIValidation", checks},
			{Noted, "driftDetection.ignore.*", drift},
			{Noted, "uninstall.*", guards},
			{Noted, "chart.spec.verify.*", unsigned},
			{Task, "install.disableHooks upgrade.disableHooks", "sites run a chart's hooks"},
			{Task, "upgrade.preserveValues", "the release may have values that no file has"},
			{Task, "postRenderers.kustomize.images.*", "only patches change a chart's output"},
			{Task, "kubeConfig.*", elsewhere},
			suspended,
		}},
		{FluxGitRepository, []Entry{
			{Converted, "url ref.branch ref.tag ref.name ref.commit ref.semver ignore", ""},
			{NoEffect, "secretRef.* provider serviceAccountName proxySecretRef.* gitImplementation", onlyAccess},
			{Noted, "verify.*", unsigned},
			{Task, "include.* recurseSubmodules sparseCheckout", "Flux sees other files than the repository has"},
			polling, suspended,
		}},
		{FluxOCIRepository, []Entry{
			{Converted, "url ref.tag ref.semver ref.digest ignore", ""},
			{NoEffect, "provider=generic layerSelector.* proxySecretRef.*", onlyAccess},
			{Noted, "secretRef.* certSecretRef.* serviceAccountName provider", Credentials},
			{Noted, "verify.*", unsigned},
			{Task, "ref.semverFilter insecure", "the hub may choose another version, or not reach the registry"},
			polling, suspended,
		}},
		{FluxHelmRepository, []Entry{
			{Converted, "url", ""},
			{NoEffect, "type provider=generic passCredentials accessFrom.*", onlyAccess},
			{Noted, "secretRef.* certSecretRef.* provider", Credentials},
			{Task, "insecure", "the hub reaches registries with TLS"},
			polling, suspended,
		}},
		{FluxChart, []Entry{
			{Converted, "chart version sourceRef.* valuesFiles ignoreMissingValuesFiles", ""},
			{NoEffect, "interval reconcileStrategy", noPolling},
			{Noted, "verify.*", unsigned},
			suspended,
		}},
		{FluxBucket, []Entry{
			{Converted, "ignore", ""},
			{NoEffect, "provider bucketName endpoint sts.* insecure region prefix secretRef.* serviceAccountName certSecretRef.* proxySecretRef.*", onlyAccess},
			polling, suspended,
		}},
	}
}
