package render

import (
	"bytes"
	"context"
	"path"
	"slices"
	"sort"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/helm/chartfiles"
	"github.com/atollhq/atoll/fleet/render/helm/chartpackage"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// chartSource is a chart with its text decoded. Sites get these files too, so older sites read the same text.
type chartSource struct {
	files []wire.ChartFile
	// unreadable are files that Helm parses. The chart may render all the same, as with Latin-1 in a comment.
	unreadable repo.Findings
	// pointers are the Git LFS pointers among the other files, in the order of chartfiles.Rewrite.
	pointers repo.Findings
}

func (r *Renderer) readChart(v *variant) (c chartSource, _ repo.Findings) {
	var skip []string
	if v.path == v.app.Dir && v.app.Archive == nil {
		skip = append(skip, path.Base(v.app.File))
	}
	files, err := helmchart.ReadDir(v.files, v.path, skip...)
	if err != nil {
		return c, repo.Findings{engineFinding(v.app, err)}
	}
	if !r.Accepted { // a released chart has only Helm's limits
		name, err := chartpackage.Check(files)
		if err != nil {
			return c, repo.Findings{{File: templatePath(v, "chart/"+name), Text: err.Error(), Try: remedy.Of(err)}}
		}
	}
	c.files, err = chartfiles.Rewrite(files, func(name string, data []byte) []byte {
		check, list := textfile.Pointer, &c.pointers
		if chartfiles.IsParsed(name) {
			data, check, list = textfile.Decode(data), textfile.Check, &c.unreadable
		} else if chartpackage.IsDependency(name) {
			list = &c.unreadable
		}
		if p := check(data); p != nil {
			*list = append(*list, repo.Finding{File: templatePath(v, "chart/"+name), Line: p.Line, Text: p.Text, Try: p.Try})
		}
		return data
	})
	if err != nil {
		return c, repo.Findings{engineFinding(v.app, err)}
	}
	return c, nil
}

// explain adds to the findings of a failed rendering the causes that Helm does not name.
func (c chartSource) explain(findings repo.Findings) repo.Findings {
	findings = slices.DeleteFunc(findings, func(f repo.Finding) bool { return namesFile(c.unreadable, f.File) })
	if len(findings) > 0 && len(c.pointers) > 0 {
		findings[0].Try += "; the chart may have read " + c.pointers[0].File + ", which is a Git LFS pointer"
	}
	return slices.Concat(c.unreadable, findings)
}

func namesFile(findings repo.Findings, file string) bool {
	return slices.ContainsFunc(findings, func(f repo.Finding) bool { return f.File == file })
}

// checkPointers objects to the first pointer that affects the chart's output. A template may encode or hash a file, so
// the only test is to render with other content. Pointers without effect, such as a chart's icon, get a warning.
func (r *Renderer) checkPointers(ctx context.Context, v *variant, c chartSource, request helmchart.Request, out helmchart.Output) {
	if r.Accepted || len(c.pointers) == 0 {
		return
	}
	affects := func(last int) bool {
		var err error
		request.Chart.Files, err = chartfiles.Rewrite(c.files, func(name string, data []byte) []byte {
			if namesFile(c.pointers[:last+1], templatePath(v, "chart/"+name)) {
				return []byte("other content")
			}
			return data
		})
		if err != nil {
			return true
		}
		other, _ := r.previewChart(ctx, &variant{app: v.app}, request, v.helm.values)
		same := func(a, b helmchart.Document) bool { return bytes.Equal(a.JSON, b.JSON) }
		return other == nil || !slices.EqualFunc(out.Documents, other.Documents, same)
	}
	if last := len(c.pointers) - 1; affects(last) {
		v.objections = append(v.objections, c.pointers[sort.Search(last, affects)])
		return
	}
	for _, f := range c.pointers {
		f.Text += "; no object of this plan depends on the file"
		v.warnings = append(v.warnings, f)
	}
}
