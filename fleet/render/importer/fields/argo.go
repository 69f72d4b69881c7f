package fields

// The sections of Argo CD.
const (
	ArgoApplication Section = "Argo CD Application"
	ArgoSource      Section = "Argo CD source"
	ArgoSet         Section = "Argo CD ApplicationSet"
	ArgoGenerator   Section = "Argo CD generator"
	KustomizeChart  Section = "kustomize helmCharts"
)

func argoTables() []Table {
	return []Table{
		{ArgoApplication, []Entry{
			{Converted, "source sources destination.name destination.server destination.namespace syncPolicy.managedNamespaceMetadata.labels " +
				"syncPolicy.automated.enabled syncPolicy.automated.prune " +
				options("Prune=false Prune=confirm Delete=false Delete=confirm Force=true"), ""},
			{NoEffect, "project info.* revisionHistoryLimit", onlyNames},
			{NoEffect, "syncPolicy.automated.selfHeal syncPolicy.automated.allowEmpty syncPolicy.retry.* " +
				options("CreateNamespace=true CreateNamespace=false ServerSideApply=true ServerSideApply=false ApplyOutOfSyncOnly=true ApplyOutOfSyncOnly=false "+
					"PruneLast=true PruneLast=false Prune=true Delete=true Validate=true Replace=false Force=false FailOnSharedResource=true FailOnSharedResource=false "+
					"SkipDryRunOnMissingResource=true ClientSideApplyMigration=true ClientSideApplyMigration=false RespectIgnoreDifferences=false "+
					"PrunePropagationPolicy=foreground PrunePropagationPolicy=background"), sitesApply},
			{NoEffect, options("allowEmpty=true"), "Argo CD Autopilot writes it, and Argo CD has no such option"},
			{Noted, "ignoreDifferences.* " + options("RespectIgnoreDifferences=true"), drift},
			{Noted, options("Replace=true"), force},
			{Noted, options("Validate=false"), checks},
			{Noted, "syncPolicy.managedNamespaceMetadata.annotations", labelsOnly},
			{Task, options("PrunePropagationPolicy=orphan"), "sites also delete what a deleted object owns"},
			{Task, "sourceHydrator.*", "the objects come from another branch"},
		}},
		{ArgoSource, []Entry{
			{Converted, "repoURL path targetRevision chart ref helm.releaseName helm.namespace helm.valueFiles helm.ignoreMissingValueFiles helm.values " +
				"helm.valuesObject helm.parameters.name helm.parameters.value helm.parameters.forceString helm.fileParameters.name helm.fileParameters.path " +
				"helm.skipCrds helm.apiVersions kustomize.namePrefix kustomize.nameSuffix kustomize.namespace kustomize.images kustomize.replicas.* " +
				"kustomize.patches.* kustomize.components kustomize.ignoreMissingComponents kustomize.commonLabels kustomize.labelWithoutSelector " +
				"kustomize.labelIncludeTemplates kustomize.commonAnnotations kustomize.commonAnnotationsEnvsubst " +
				"directory.recurse directory.include directory.exclude plugin.name", ""},
			{NoEffect, "name", onlyNames},
			{NoEffect, "helm.passCredentials", onlyAccess},
			{NoEffect, "helm.skipTests", "sites run no tests of charts"},
			{NoEffect, "kustomize.forceCommonLabels kustomize.forceCommonAnnotations", "without them, Argo CD refuses a conflict"},
			{Noted, "helm.version helm.kubeVersion kustomize.version kustomize.kubeVersion kustomize.apiVersions", ownVersions},
			{Noted, "helm.skipSchemaValidation", checks},
			{Task, "directory.jsonnet.* plugin.env.* plugin.parameters.*", "the import runs no programs"},
			{Task, "directory.disableExtensionFilter tagPrefix", "Argo CD may read other files"},
		}},
		{ArgoSet, []Entry{
			{Converted, "generators template templatePatch goTemplate goTemplateOptions syncPolicy.preserveResourcesOnDeletion", ""},
			{NoEffect, "applyNestedSelectors", "Argo CD always applies them"},
			{NoEffect, "preservedFields.*", onlyNames},
			{Noted, "strategy.*", waves},
			{Noted, "ignoreApplicationDifferences.* syncPolicy.applicationsSync", "sites follow the files, also where an Application was changed by hand"},
		}},
		{ArgoGenerator, []Entry{
			{Converted, "selector.* list.elements list.elementsYaml list.template clusters.selector.* clusters.values clusters.template " +
				"git.repoURL git.revision git.directories.path git.directories.exclude git.files.path git.files.exclude git.pathParamPrefix git.values git.template " +
				"matrix.generators matrix.template merge.generators merge.mergeKeys merge.template", ""},
			{NoEffect, "git.requeueAfterSeconds", noPolling},
			{Task, "clusters.flatList scmProvider.* pullRequest.* clusterDecisionResource.* plugin.* oci.*", "the import does not run this generator"},
		}},
		{KustomizeChart, []Entry{
			{Converted, "name repo version releaseName namespace valuesFile additionalValuesFiles valuesInline valuesMerge=override includeCRDs apiVersions", ""},
			{NoEffect, "skipTests debug devel", "it changes no object that a site applies"},
			{Noted, "kubeVersion", ownVersions},
			{Task, "nameTemplate skipHooks", "the chart would give other objects"},
		}},
	}
}
