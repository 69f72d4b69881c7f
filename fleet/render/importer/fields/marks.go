package fields

import "strings"

// The sections that are no types.
const (
	// Marks are the annotations and labels in the tools' own domains, on any object.
	Marks Section = "Annotations and labels"
	// Texts are what the tools look for in files and strings. Readers handle each; this section only lists them.
	Texts Section = "Files, comments and templates"
)

func markTables() []Table {
	const argo, flux = "argocd.argoproj.io/", "kustomize.toolkit.fluxcd.io/"
	return []Table{
		{Marks, []Entry{
			{Converted, below(argo, "sync-wave sync-options hook hook-delete-policy ignore-healthcheck secret-type") +
				below(flux, "prune substitute force ssa reconcile") + "helm.toolkit.fluxcd.io/driftDetection", ""},
			{NoEffect, below(argo, "refresh hydrate manifest-generate-paths application-set-refresh") + "reconcile.fluxcd.io/watch reconcile.fluxcd.io/requestedAt " +
				"reconcile.fluxcd.io/forceAt reconcile.fluxcd.io/resetAt", noPolling},
			{NoEffect, below(argo, "tracking-id instance installation-id managed-by managed-by-url ignore-default-links compare-options ignore-resource-updates") +
				below(flux, "name namespace checksum") + "toolkit.fluxcd.io/tenant sharding.fluxcd.io/key event.toolkit.fluxcd.io/* " + below("helm.toolkit.fluxcd.io/", "name namespace") +
				below("fleet.cattle.io/", "bundle-name bundle-namespace repo-name commit cluster managed"), "it only serves the old tool's bookkeeping and dashboard"},
			{Noted, argo + "ignore-differences", drift},
			{Task, argo + "skip-reconcile", paused},
		}},
		{Texts, []Entry{
			{Converted, ".sourceignore .fleetignore .argocd-source.yaml +argocd:skip-file-rendering ${name} {{name}} $ARGOCD_APP_NAME $ARGOCD_APP_NAMESPACE " +
				"$ARGOCD_APP_PROJECT_NAME $ARGOCD_APP_SOURCE_PATH $ARGOCD_APP_SOURCE_REPO_URL $ARGOCD_APP_SOURCE_TARGET_REVISION ${.ClusterName} ${.ClusterNamespace} " +
				"${.ClusterLabels} ${.ClusterAnnotations} ${.ClusterValues} global.fleet.clusterLabels", ""},
			{Noted, "$imagepolicy $imagescan", Renovate},
			{Task, "$ARGOCD_APP_REVISION $KUBE_VERSION slugify tpl randAlpha now", "a variable or a template function that the import cannot compute"},
		}},
	}
}

// below puts a prefix before each word, and a space after it.
func below(prefix, words string) string {
	return prefix + strings.Join(strings.Fields(words), " "+prefix) + " "
}

func options(words string) string { return below("syncPolicy.syncOptions=", words) }
