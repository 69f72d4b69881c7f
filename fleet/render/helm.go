package render

import (
	"context"
	"errors"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/apart"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/yamlfile"
)

// buildHelm renders a chart as `helm install` would on a site of the fleet. A chart whose output differs by site gives a
// preview here, and travels in the bundle.
func (r *Renderer) buildHelm(ctx context.Context, fleet *repo.Fleet, v *variant) repo.Findings {
	c, findings := r.readChart(v)
	if len(findings) > 0 {
		return findings
	}
	findings = r.renderChart(ctx, fleet, v, c)
	if len(findings) > 0 {
		return c.explain(findings)
	}
	v.warnings = append(v.warnings, c.unreadable...)
	return nil
}

func (r *Renderer) renderChart(ctx context.Context, fleet *repo.Fleet, v *variant, c chartSource) repo.Findings {
	unreadable, overLimit := checkChartYAML(v, c.files)
	if overLimit && !r.Accepted {
		return unreadable
	}
	layers, findings := readValues(fleet, v)
	if len(findings) > 0 {
		return findings
	}
	layers, request := withVariables(layers, v.values), r.chartRequest(v, c)
	preview, findings := r.previewChart(ctx, v, request, layers)
	if len(findings) > 0 && len(unreadable) > 0 {
		return unreadable // Helm's parser decides what is a syntax error, but names no cause
	} else if len(findings) > 0 {
		return findings
	}
	if secrets.EncryptedValues(preview.Defaults) != nil && !r.Accepted {
		return repo.Findings{{
			File: templatePath(v, "chart/values.yaml"), Text: "is encrypted, and a chart's own values are never decrypted",
			Try: "move the encrypted values to a file of their own, and name it under valuesFiles in app.yaml",
		}}
	}
	v.helm.words, v.helm.values, v.helm.defaults = preview.Words, layers, preview.Defaults
	v.helm.chart, v.helm.readsCapabilities = request.Chart, preview.ReadsCapabilities
	v.helm.chart.APIVersions, v.helm.chart.Values = preview.APIVersions, asWritten(layers)
	v.helm.siteOnly = preview.Generates || slices.ContainsFunc(layers, valuesLayer.encrypted)
	v.helm.atSite = v.helm.siteOnly || preview.Varies
	v.helm.durationFuncs = preview.NeedsDurationFuncs
	r.checkPointers(ctx, v, c, request, preview.Output)
	return takeDocuments(v, preview.Output)
}

func (r *Renderer) chartRequest(v *variant, c chartSource) helmchart.Request {
	return helmchart.Request{
		Chart: wire.Chart{
			Release: v.app.Release, Namespace: v.app.Namespace, Kubernetes: v.helm.apis.kubernetes, Files: c.files,
			APIVersions: slices.Concat(v.helm.apis.builtin, withGroupVersions(v.app.APIVersions)),
		},
		CustomAPIs: v.helm.apis.custom,
		// A commit that an earlier hub accepted stays released.
		SkipKubeVersion: r.Accepted, SkipSchema: r.Accepted || slices.Contains(v.app.Allow.Schema, helmchart.SchemaFile),
	}
}

// readChartRequest takes the steps of a build up to the rendering. The request has the values as they are written.
func (r *Renderer) readChartRequest(ctx context.Context, fleet *repo.Fleet, v *variant) (request helmchart.Request, layers []valuesLayer, findings repo.Findings) {
	findings = r.locate(ctx, fleet, v)
	if len(findings) == 0 {
		findings = assembleChart(ctx, v, r.pinned(filesOf(fleet, v.app)))
	}
	if len(findings) > 0 {
		return request, nil, findings
	}
	c, findings := r.readChart(v)
	if len(findings) > 0 {
		return request, nil, findings
	}
	if unreadable, overLimit := checkChartYAML(v, c.files); overLimit && !r.Accepted {
		return request, nil, unreadable
	}
	request = r.chartRequest(v, c)
	layers, findings = readValues(fleet, v)
	request.Chart.Values = asWritten(layers)
	return request, layers, findings
}

// chartYAML matches the files that Helm parses when it loads a chart and its unpacked subcharts.
var chartYAML = regexp.MustCompile(`^(charts/[^/]+/)*((Chart|requirements)\.(yaml|lock)|values\.yaml)$`)

func checkChartYAML(v *variant, files []wire.ChartFile) (findings repo.Findings, overLimit bool) {
	for _, f := range files {
		if !chartYAML.MatchString(f.Name) {
			continue
		}
		if p := yamlfile.Check(append([]byte(f.Text), f.Data...)); p != nil {
			findings = append(findings, repo.Finding{File: templatePath(v, "chart/"+f.Name), Line: p.Line, Text: p.Text, Try: p.Try})
			overLimit = overLimit || p.OverLimit
		}
	}
	return findings, overLimit
}

// templatePath turns chart/templates/x.yaml into a path of the repository.
func templatePath(v *variant, name string) string {
	_, rest, _ := strings.Cut(name, "/")
	p := v.path + "/" + rest
	if v.app.Archive != nil {
		return v.app.File + " -> " + p
	}
	return p
}

func templateLines(v *variant, name string) []string {
	_, rest, _ := strings.Cut(name, "/")
	data, err := repo.ReadFile(v.files, v.path+"/"+rest)
	if err != nil {
		return nil
	}
	return strings.Split(string(textfile.Decode(data)), "\n")
}

var templatePlace = regexp.MustCompile(`\(?([\w.-]+/(?:[\w./-]+/)?[\w.-]+):(\d+)(?::\d+)?\)?`)

// templateFinding finds the place that an error of a template is about.
func templateFinding(v *variant, err error) repo.Finding {
	text := strings.Join(strings.Fields(err.Error()), " ")
	f := repo.Finding{File: v.path, Text: text, Try: "run `helm template` on the chart with these values"}
	if f, ok := chartFinding(v, err, text); ok {
		return f
	}
	// The last place is the innermost: where the template that failed was called from comes first.
	for _, m := range templatePlace.FindAllStringSubmatch(text, -1) {
		if p := templatePath(v, m[1]); strings.Contains(p, "/templates/") {
			f.File = p
			f.Line, _ = strconv.Atoi(m[2])
		}
	}
	if i := strings.LastIndex(text, ": "); f.Line > 0 && i > 0 {
		f.Text = text[i+2:]
		if j := strings.LastIndex(text[:i], ": "); j > 0 && len(f.Text) < 30 {
			f.Text = text[j+2:]
		}
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		f.Try = "add the file to the chart"
	case errors.Is(err, apart.ErrTooMuch):
		f.Try = "look for a loop in which a text or a list grows"
	}
	return f
}
