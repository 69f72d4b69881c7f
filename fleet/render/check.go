package render

import (
	"context"
	"io/fs"
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// Check reads a repository and renders it, or returns all that is wrong with it: apps that could be read are rendered also when others could not.
func (r *Renderer) Check(ctx context.Context, files fs.FS, sites []Site, previous Index) (*repo.Fleet, *Result, repo.Findings) {
	fleet, findings := r.Workers.Load(ctx, "", r.commitOf(""), files, func(team string) fs.FS { return repo.TeamFiles(files, team) })
	if fleet == nil {
		return nil, nil, findings
	}
	if len(findings) > 0 {
		previous = Index{} // nobody will see the plan
	}
	result, more := r.Render(ctx, fleet, sites, previous)
	if findings = append(findings, more...); len(findings) > 0 {
		return nil, nil, findings.Sorted()
	}
	return fleet, result, nil
}

// mayBeDefinedElsewhere tells whether the kind of an object may be one of an app that was left out. Groups of custom kinds have a dot.
func (w *work) mayBeDefinedElsewhere(o *object) bool {
	return (w.fleet.Partial || w.unconverted) && strings.Contains(o.id().Group, ".") && w.kinds.Lookup(textAt(o.data, "apiVersion"), o.kind()) == nil
}

// addLayoutFindings takes over what package repo holds against a new commit only.
func (w *work) addLayoutFindings() {
	for _, f := range w.fleet.Objections {
		w.add(f)
	}
	for _, f := range w.fleet.Warnings {
		w.warnOf(f)
	}
}
