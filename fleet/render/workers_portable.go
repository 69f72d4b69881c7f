package render

import (
	"context"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/pinning"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// portableRenderer is a Renderer that can be sent to a worker.
type portableRenderer struct {
	renderer Renderer
	cohorts  map[string][]string // by site
}

func newPortableRenderer(r Renderer, labelsBySite map[string]map[string]string) portableRenderer {
	r.Workers, r.Apart, r.Remote, r.Images = nil, nil, r.Remote.Proxy(), portableImages(r.Images)
	p := portableRenderer{r, map[string][]string{}}
	if r.Cohorts != nil {
		for site, siteLabels := range labelsBySite {
			if cohorts := r.Cohorts(site, siteLabels); len(cohorts) > 0 {
				p.cohorts[site] = cohorts
			}
		}
	}
	return p
}

func (p portableRenderer) restore(progress *progress) Renderer {
	r := p.renderer
	r.progress = progress
	if r.Cohorts != nil {
		r.Cohorts = func(site string, _ map[string]string) []string { return p.cohorts[site] }
	}
	return r
}

// portableIndex has a row for each site, with a column for each app.
type portableIndex struct {
	index   Index
	columns map[string]int
	values  map[string][]map[string]any
	running map[string][]Running
}

func newPortableIndex(index Index, fleet *repo.Fleet, sites map[string]map[string]string) portableIndex {
	p := portableIndex{index: index, columns: map[string]int{}}
	for i, app := range fleet.Apps {
		p.columns[app.Name] = i
	}
	names := slices.Sorted(maps.Keys(sites)) // neighbours are often equal
	p.values = tabulate(names, fleet.Apps, index.ValuesAt, identical)
	p.running = tabulate(names, fleet.Apps, index.Running, func(a, b Running) bool { return a == b })
	return p
}

func (p portableIndex) restore() Index {
	p.index.ValuesAt = lookUp(p.values, p.columns, p.index.ValuesAt)
	p.index.Running = lookUp(p.running, p.columns, p.index.Running)
	return p.index
}

// tabulate lets a site share its row with a recent site that has an equal one.
func tabulate[T any](sites []string, apps []*repo.App, at func(site, app string) T, equal func(a, b T) bool) map[string][]T {
	if at == nil {
		return nil
	}
	rows, row := make(map[string][]T, len(sites)), make([]T, len(apps))
	var recent [][]T
	for _, site := range sites {
		for i, app := range apps {
			row[i] = at(site, app.Name)
		}
		i := slices.IndexFunc(recent, func(other []T) bool { return slices.EqualFunc(other, row, equal) })
		if i < 0 {
			i, recent = 0, slices.Insert(recent[:min(len(recent), 7)], 0, slices.Clone(row))
		}
		rows[site] = recent[i]
	}
	return rows
}

// lookUp asks the parent only for what the table lacks, such as an app that the commit removes.
func lookUp[T any](rows map[string][]T, columns map[string]int, parent func(site, app string) T) func(site, app string) T {
	if parent == nil {
		return nil
	}
	return func(site, app string) T {
		row := rows[site]
		if i, ok := columns[app]; ok && row != nil {
			return row[i]
		}
		return parent(site, app)
	}
}

// imageFuncs is the parent's Images in a worker.
type imageFuncs struct {
	pin     func(context.Context, []pinning.Request) ([]pinning.Pin, error)
	inspect func(context.Context, []wire.Image) map[wire.Digest][]pinning.Platform
	cover   func(context.Context, []pinning.App) error // nil unless the parent's is a pinning.Recorder
}

func portableImages(images Images) Images {
	if images == nil {
		return nil
	}
	f := imageFuncs{pin: images.Pin, inspect: images.Inspect}
	if recorder, ok := images.(pinning.Recorder); ok {
		f.cover = recorder.Cover
	}
	return f
}

func (f imageFuncs) Pin(ctx context.Context, requests []pinning.Request) ([]pinning.Pin, error) {
	return f.pin(ctx, requests)
}

func (f imageFuncs) Inspect(ctx context.Context, images []wire.Image) map[wire.Digest][]pinning.Platform {
	return f.inspect(ctx, images)
}

func (f imageFuncs) Cover(ctx context.Context, apps []pinning.App) error {
	if f.cover == nil {
		return nil
	}
	return f.cover(ctx, apps)
}
