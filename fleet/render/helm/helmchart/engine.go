package helmchart

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"text/template"

	"helm.sh/helm/v4/pkg/chart/common"
	commonutil "helm.sh/helm/v4/pkg/chart/common/util"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Lookup is Helm's template function of that name. It returns an empty object for what does not exist.
type Lookup func(apiVersion, kind, namespace, name string) (wire.Manifest, error)

// pass is one run of a chart's templates.
type pass struct {
	upgrade  bool
	revision int
	lookup   Lookup
	generate generator
	// check, if set, sees the chart with its enabled dependencies and its final values, before the templates run.
	check func(*chart.Chart, Values) error
	funcs template.FuncMap // in place of Helm's
}

// texts are what a chart gives.
type texts struct {
	templates map[string]string // by path, as chart/templates/x.yaml
	crds      []chart.CRD
}

func (p pass) run(spec *wire.Chart) (texts, error) {
	c, err := load(spec.Files)
	if err != nil {
		return texts{}, err
	}
	values, err := mergeValues(spec.Values)
	if err != nil {
		return texts{}, err
	}
	if err := chartutil.ProcessDependencies(c, values); err != nil {
		return texts{}, err
	}
	version, err := common.ParseKubeVersion("v" + spec.Kubernetes + ".0")
	if err != nil {
		return texts{}, fmt.Errorf("read the Kubernetes version: %w", err)
	}
	capabilities := common.DefaultCapabilities.Copy()
	capabilities.KubeVersion, capabilities.APIVersions = *version, spec.APIVersions
	// Helm takes these from the build, so an upgrade would change the output. They stay as the first releases had them.
	capabilities.HelmVersion.Version = "v4.2"
	capabilities.HelmVersion.KubeClientVersion, capabilities.HelmVersion.GoVersion = "v1.37", "go1.26.8"
	release := common.ReleaseOptions{
		Name: spec.Release, Namespace: spec.Namespace, Revision: p.revision, IsInstall: !p.upgrade, IsUpgrade: p.upgrade,
	}
	top, err := commonutil.ToRenderValuesWithSchemaValidation(c, values, release, capabilities, true)
	if err != nil {
		return texts{}, err
	}
	if final, ok := top["Values"].(common.Values); ok && p.check != nil {
		if err := p.check(c, final); err != nil {
			return texts{}, err
		}
	}
	funcs := boundedFuncs()
	maps.Copy(funcs, generatingFuncs(p.generate))
	maps.Copy(funcs, p.funcs)
	funcs["lookup"] = p.lookup
	rendered, err := engine.Engine{CustomTemplateFuncs: funcs}.RenderWithContext(context.Background(), c, top)
	maps.DeleteFunc(rendered, func(name, _ string) bool { return strings.HasSuffix(name, "NOTES.txt") })
	return texts{templates: rendered, crds: c.CRDObjects()}, err
}
