package render

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/helmchart"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// chartAPIs are the inputs of a chart's .Capabilities.
type chartAPIs struct {
	kubernetes      string // as 1.36
	builtin, custom []string
}

// builtinAPIs lists what a site serves by default. Only fleet.yaml decides the version, not what sites report, so that one
// commit always gives the same bytes.
func builtinAPIs(fleet *repo.Fleet) (chartAPIs, error) {
	if !slices.ContainsFunc(fleet.Apps, func(a *repo.App) bool { return a.Engine == repo.Helm }) {
		return chartAPIs{}, nil
	}
	kinds, err := schema.Version(fleet.Kubernetes)
	if err != nil {
		return chartAPIs{}, err
	}
	apis := chartAPIs{kubernetes: fleet.Kubernetes}
	if apis.kubernetes == "" {
		apis.kubernetes = strings.TrimPrefix(minorVersion.FindString(kinds.Version), "v")
	}
	// Kubernetes serves no alpha or beta API unless it is asked to.
	stable := slices.DeleteFunc(slices.Collect(maps.Keys(kinds.Kinds)), func(kind string) bool {
		return strings.Contains(path.Base(path.Dir(kind)), "alpha") || strings.Contains(path.Base(path.Dir(kind)), "beta")
	})
	apis.builtin = withGroupVersions(append(stable, "metrics.k8s.io/v1beta1/NodeMetrics", "metrics.k8s.io/v1beta1/PodMetrics"))
	return apis, nil
}

// withGroupVersions adds apps/v1 for apps/v1/Deployment, as a cluster's discovery does.
func withGroupVersions(apis []string) []string {
	all := slices.Clone(apis)
	for _, api := range apis {
		if kind := path.Base(api); kind != strings.ToLower(kind) {
			all = append(all, path.Dir(api))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// offerCustomAPIs builds again the charts that may ask for a kind that another app defines, and those that failed, perhaps
// for want of one. The CRDs are known only once every app has been built.
func (w *work) offerCustomAPIs(ctx context.Context) {
	defined := map[*repo.App][]string{}
	for _, v := range w.variants {
		for _, o := range v.objects {
			if o.kind() == "CustomResourceDefinition" {
				defined[v.app] = append(defined[v.app], definedAPIs(o.data)...)
			}
		}
	}
	for _, v := range w.variants {
		if v.app.Engine != repo.Helm || v.made != nil || v.greedy || ctx.Err() != nil {
			continue
		}
		var custom []string
		for app, apis := range defined {
			if app != v.app { // `helm install` does not see what the templates are about to create
				custom = append(custom, apis...)
			}
		}
		custom = withGroupVersions(custom)
		if len(helmchart.Mentioned(custom, v.helm.words)) > 0 || len(custom) > 0 && len(v.findings) > 0 {
			v.helm.apis.custom = custom
			w.build(ctx, v)
		}
	}
}

// definedAPIs lists the served kinds of a CRD, as group/version/Kind.
func definedAPIs(crd wire.Manifest) (apis []string) {
	versions, _ := dryrun.At(crd, []string{"spec", "versions"}).([]any)
	for _, version := range versions {
		if dryrun.At(version, []string{"served"}) == true {
			apis = append(apis, path.Join(textAt(crd, "spec", "group"), textAt(version, "name"), textAt(crd, "spec", "names", "kind")))
		}
	}
	return apis
}
