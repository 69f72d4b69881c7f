package render

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// defaultChartKubernetes is what charts see if fleet.yaml names no version. Never raise it: the first push after a
// hub's upgrade would render such charts for a Kubernetes that no site runs yet.
const defaultChartKubernetes = "1.36"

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
	apis := chartAPIs{kubernetes: cmp.Or(fleet.Kubernetes, defaultChartKubernetes)}
	kinds, err := schema.Version(apis.kubernetes)
	if err != nil {
		return chartAPIs{}, err
	}
	// Kubernetes serves no alpha or beta API unless it is asked to.
	stable := slices.DeleteFunc(slices.Collect(maps.Keys(kinds.Kinds)), func(kind string) bool {
		return strings.Contains(path.Base(path.Dir(kind)), "alpha") || strings.Contains(path.Base(path.Dir(kind)), "beta")
	})
	apis.builtin = withGroupVersions(append(stable, "metrics.k8s.io/v1beta1/NodeMetrics", "metrics.k8s.io/v1beta1/PodMetrics"))
	return apis, nil
}

// warnOfChartKubernetes warns if a chart reads .Capabilities, and these may not be the fleet's. oldest may be unknown.
func (w *work) warnOfChartKubernetes(oldest skew.Minor) {
	i := slices.IndexFunc(w.variants, func(v *variant) bool { return v.helm.readsCapabilities })
	if i < 0 {
		return
	}
	var problem string
	switch stated := skew.MinorOf(w.fleet.Kubernetes); {
	case stated == 0:
		problem = "is not set"
	case stated > oldest:
		problem = "is newer than a site's " + oldest.String()
	case stated > skew.Own():
		problem = "is newer than the APIs that this atoll knows"
	default:
		return
	}
	suggested := min(cmp.Or(oldest, skew.MinorOf(defaultChartKubernetes)), skew.Own())
	w.warnOf(repo.Finding{
		File: repo.FleetFile, Key: "kubernetes",
		Text: fmt.Sprintf("%s, and charts that read .Capabilities (app %s) are rendered for Kubernetes %s",
			problem, w.variants[i].app.Name, w.apis.kubernetes),
		Try: byPlatform(w.fleet.Owner, fmt.Sprintf("name the oldest version that a site runs, as in `kubernetes: %q`", suggested)),
	})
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
		if v.app.Engine != repo.Helm || (v.made != nil && len(v.chartVariables) == 0) || v.greedy || ctx.Err() != nil {
			continue
		}
		var custom []string
		for app, apis := range defined {
			if app != v.app { // `helm install` does not see what the templates are about to create
				custom = append(custom, apis...)
			}
		}
		if v.app.Team != nil {
			custom = w.grantedAPIs(v.app.Team)
		}
		custom = withGroupVersions(custom)
		v.helm.apis.custom = custom // renderForValues needs them too
		if v.made == nil && (len(helmchart.Mentioned(custom, v.helm.words)) > 0 || (len(custom) > 0 && len(v.findings) > 0)) {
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
