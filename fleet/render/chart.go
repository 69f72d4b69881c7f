package render

import (
	"encoding/json"
	"errors"

	kjson "k8s.io/apimachinery/pkg/util/json"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
)

// helmResult is what a variant knows about its chart besides the objects.
type helmResult struct {
	apis     chartAPIs // what the chart is offered
	words    []string  // helmchart.Preview.Words
	chart    wire.Chart
	values   []valuesLayer
	defaults json.RawMessage
	// atSite reports that the chart travels in the bundle. Unless siteOnly is set too, the hub's rendering is complete, and
	// sites that cannot render charts apply that one.
	atSite, siteOnly  bool
	secretBytes       int // of the encrypted values
	readsCapabilities bool
	durationFuncs     bool // helmchart.Preview.NeedsDurationFuncs
}

// takeDocuments makes a variant's objects and hooks of a chart's output.
func takeDocuments(v *variant, out helmchart.Output) (findings repo.Findings) {
	for _, n := range out.Problems {
		findings = append(findings, repo.Finding{
			File: templatePath(v, n.Source), Text: n.Text + " (in the template's output)",
			Try: "run `helm template --debug` on the chart with these values to see that output",
		})
	}
	for _, n := range out.Warnings {
		v.warnings = append(v.warnings, repo.Finding{File: templatePath(v, n.Source), Text: n.Text})
	}
	lines := map[string][]string{}
	for _, d := range out.Documents {
		if _, read := lines[d.Source]; !read {
			lines[d.Source] = templateLines(v, d.Source)
		}
		o := &object{file: templatePath(v, d.Source), text: lines[d.Source], rendered: d.Text}
		if kjson.Unmarshal(d.JSON, &o.data) != nil || o.kind() == "" || textAt(o.data, "apiVersion") == "" {
			findings = append(findings, repo.Finding{
				File: o.file, Text: "gives a document that is not a Kubernetes object",
				Try: "begin each document with apiVersion, kind and metadata, or list the file in .helmignore",
			})
			continue
		}
		secrets.DropComments(o.data)
		v.warnOfHelmsReading(o)
		if d.Hook != nil {
			v.hooks = append(v.hooks, hook{o, *d.Hook})
		} else {
			v.objects = append(v.objects, o)
		}
	}
	return findings
}

// chartFinding explains an error that is about the chart as a whole or about its values, not about a template.
func chartFinding(v *variant, err error, text string) (repo.Finding, bool) {
	if errors.Is(err, helmchart.ErrSchema) {
		return repo.Finding{
			File: v.app.File, Key: "values", Text: text,
			Try: "correct the values, or skip this check with `allow: {schema: [" + helmchart.SchemaFile + "]}` in app.yaml",
		}, true
	}
	f := repo.Finding{File: templatePath(v, "chart/Chart.yaml"), Text: text, Try: "run `helm lint` on the chart"}
	switch {
	case !errors.Is(err, helmchart.ErrInvalidChart):
		return f, false
	case errors.Is(err, helmchart.ErrMissingDependency):
		f.Key, f.Try = "dependencies", "run `atoll fleet lock`, or run `helm dependency build` and commit charts/"
	case errors.Is(err, helmchart.ErrKubeVersion):
		f.Key, f.Try = "kubeVersion", "use a version of the chart that supports the fleet's Kubernetes, or "+
			byPlatform(v.app.Team, "correct `kubernetes:` in fleet.yaml")
	}
	return f, true
}
