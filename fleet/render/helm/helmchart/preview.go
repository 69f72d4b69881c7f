package helmchart

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	chart "helm.sh/helm/v4/pkg/chart/v2"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Request asks for the hub's rendering of a chart.
type Request struct {
	Chart wire.Chart `json:"chart"`
	// CustomAPIs are the API versions and kinds that other apps define. Those whose group the chart mentions are added
	// to its capabilities; the others cannot matter, and would change its bundle whenever another app gains a CRD.
	CustomAPIs      []string `json:"customAPIs,omitempty"`
	SkipKubeVersion bool     `json:"skipKubeVersion,omitempty"`
	SkipSchema      bool     `json:"skipSchema,omitempty"`
}

// Preview is the hub's rendering of a chart, as for a first installation.
type Preview struct {
	Output
	// APIVersions are the capabilities that the templates saw.
	APIVersions []string `json:"apiVersions"`
	// Generates reports that the output holds placeholders for generated values: only a site can render the real one.
	Generates bool `json:"generates,omitempty"`
	// Varies reports that the chart looks at the cluster, or renders an upgrade differently from an installation.
	Varies bool `json:"varies,omitempty"`
	// ReadsCapabilities reports that the output may depend on the Kubernetes version.
	ReadsCapabilities bool `json:"readsCapabilities,omitempty"`
	// NeedsDurationFuncs reports that Helm 4.2 cannot render the chart.
	NeedsDurationFuncs bool `json:"needsDurationFuncs,omitempty"`
	// Words are the domain-like words of the chart's source, among which are the API groups that it can ask for.
	Words []string `json:"words,omitempty"`
	// Defaults are the values of the chart itself, as JSON.
	Defaults json.RawMessage `json:"defaults,omitempty"`
}

// Render makes the preview. Equal requests give equal previews.
func (r *Request) Render() (*Preview, error) {
	c, err := load(r.Chart.Files)
	if err == nil {
		err = r.checkChart(c)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidChart, err)
	}
	text := source(c, r.Chart.Values)
	p := &Preview{Words: dottedWords(text), ReadsCapabilities: mentionsAny(text, ".Capabilities")}
	if p.Defaults, err = json.Marshal(c.Values); err != nil {
		return nil, err
	}
	crds, err := enabledCRDs(c, r.Chart.Values)
	if err != nil {
		return nil, err
	}
	spec := r.Chart
	spec.APIVersions = slices.Concat(spec.APIVersions, definedAPIs(crds.Documents), Mentioned(r.CustomAPIs, p.Words))
	slices.Sort(spec.APIVersions)
	spec.APIVersions = slices.Compact(spec.APIVersions)
	p.APIVersions = spec.APIVersions

	var warnings []Note
	calls := &placeholders{}
	first := pass{revision: 1, generate: calls.generate, lookup: func(_, _, _, _ string) (wire.Manifest, error) {
		p.Varies = true
		return wire.Manifest{}, nil
	}}
	if !r.SkipSchema {
		first.check = func(c *chart.Chart, values Values) (err error) {
			warnings, err = checkValues(c, values)
			return err
		}
	}
	rendered, err := first.run(&spec)
	if err != nil {
		return nil, err
	}
	own := split(texts{templates: rendered.templates})
	p.Output = Output{
		Documents: append(crds.Documents, own.Documents...), Problems: append(crds.Problems, own.Problems...),
		Warnings: slices.Concat(warnings, crds.Warnings, own.Warnings),
	}

	p.NeedsDurationFuncs = needsDurationFuncs(c, text, &spec, first)

	changes := func(again pass) bool {
		again.lookup = first.lookup
		other, err := again.run(&spec)
		return err != nil || differ(rendered, other)
	}
	if len(calls.names) > 0 {
		p.Generates = changes(pass{revision: 1, generate: (&placeholders{vary: func(int) bool { return true }}).generate})
	}
	if !p.Generates && !p.Varies && mentionsAny(text, "IsUpgrade", "IsInstall", "Release.Revision") {
		p.Varies = changes(pass{upgrade: true, revision: 2, generate: (&placeholders{}).generate})
	}
	return p, nil
}

// Source returns the text of the templates and values of the chart and its dependencies, and of the request's values.
func (r *Request) Source() (string, error) {
	c, err := load(r.Chart.Files)
	if err != nil {
		return "", err
	}
	return source(c, r.Chart.Values), nil
}

// enabledCRDs reads the crds/ directories of a chart and its enabled dependencies. Helm installs them before it renders, so
// the templates see their kinds. It changes c.
func enabledCRDs(c *chart.Chart, layers []json.RawMessage) (Output, error) {
	values, err := mergeValues(layers)
	if err == nil {
		err = chartutil.ProcessDependencies(c, values)
	}
	if err != nil {
		return Output{}, err
	}
	return split(texts{crds: c.CRDObjects()}), nil
}

func definedAPIs(documents []Document) (apis []string) {
	for _, d := range documents {
		var crd struct {
			Spec struct {
				Group    string
				Names    struct{ Kind string }
				Versions []struct {
					Name   string
					Served bool
				}
			}
		}
		_ = json.Unmarshal(d.JSON, &crd) // the checks of the push report a malformed CRD
		for _, v := range crd.Spec.Versions {
			if v.Served {
				apis = append(apis, crd.Spec.Group+"/"+v.Name, crd.Spec.Group+"/"+v.Name+"/"+crd.Spec.Names.Kind)
			}
		}
	}
	return apis
}

func (r *Request) checkChart(c *chart.Chart) error {
	if err := c.Validate(); err != nil {
		return err
	}
	if c.Metadata.Type == "library" {
		return errors.New("it is a library chart")
	}
	if name := missingDependency(c); name != "" {
		return fmt.Errorf("its dependency %q %w", name, ErrMissingDependency)
	}
	if want := c.Metadata.KubeVersion; want != "" && !r.SkipKubeVersion && !chartutil.IsCompatibleRange(want, "v"+r.Chart.Kubernetes+".0") {
		return fmt.Errorf("%w %s, and the fleet runs Kubernetes %s", ErrKubeVersion, want, r.Chart.Kubernetes)
	}
	return nil
}

func mentionsAny(text string, words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(text, word) })
}

// Mentioned returns the API versions whose group is among a preview's Words.
func Mentioned(apiVersions, words []string) []string {
	return slices.DeleteFunc(slices.Clone(apiVersions), func(api string) bool {
		group, _, _ := strings.Cut(api, "/")
		_, found := slices.BinarySearch(words, group)
		return !found
	})
}

// dottedWords returns, sorted, the words of a text that could be the group of a custom resource.
func dottedWords(text string) []string {
	var words []string
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '.' && r != '-'
	}) {
		if len(word) > 3 && word[0] != '.' && strings.Contains(word[:len(word)-1], ".") {
			words = append(words, word)
		}
	}
	slices.Sort(words)
	return slices.Compact(words)
}
