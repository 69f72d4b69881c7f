package render

import (
	"context"
	"fmt"
	"io/fs"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
)

// variant is an app with some of its overlays.
type variant struct {
	app           *repo.App
	overlays      []int
	files         fs.FS  // the repository, or an archive
	path          string // in files
	objects       []*object
	hooks         []hook
	helm          helmResult
	namespace     *wire.Namespace // that the site creates
	warnings      []repo.Finding
	findings      repo.Findings // of its last build
	objections    repo.Findings // of that build; unlike findings, these leave a released commit renderable
	hazards       repo.Findings // in its files, whose earlier state is not known; these refuse only a new app
	missing       string        // why it could not be built
	made          []byte        // the bundle that it was before; nil when it is built now
	madeVariables []string      // of that bundle
	madeImages    []wire.Image  // of that bundle
	requires      int           // the capability level that a site needs for it
	inUse         bool          // by a site
	greedy        bool          // it needs more memory or time than it may have

	upgrade     skew.Upgrade
	repeatedEnv []string // the environment variables of which settleEnv has removed an entry

	chartVariables []string        // that the app's Helm values use
	values         manifest.Values // those of them that the chart is given; nil if it sees ${name} for all
}

func (v *variant) applied() []repo.Overlay {
	var all []repo.Overlay
	for _, i := range v.overlays {
		all = append(all, v.app.Overlays[i])
	}
	return all
}

// name is for people: "base", or the overlays.
func (v *variant) name() string {
	name := ""
	for _, o := range v.applied() {
		if name += "+" + o.Name; name[0] == '+' && len(name) == len(o.Name)+1 {
			name = o.Name
		}
	}
	if name == "" {
		name = "base"
	}
	if v.values != nil {
		name += " with " + v.valuesName()
	}
	return name
}

// key names the variant among those of its app.
func (v *variant) key() string {
	key := fmt.Sprint(v.overlays)
	if len(v.chartVariables) > 0 {
		key += valuesMark
	}
	if v.values != nil {
		key += "=" + wire.DigestOf(fmt.Appendf(nil, "%#v", v.values)).Short()
	}
	return key
}

// reuse takes the bundle that the variant was before, if there is one.
func (r *Renderer) reuse(v *variant) (findings repo.Findings, reused bool) {
	if r.Made == nil {
		return nil, false
	}
	data, err := r.Made(v.app.Name, v.key())
	if data == nil && err == nil {
		return nil, false
	}
	var b *wire.Bundle
	if err == nil {
		b, err = wire.DecodeBundle(data)
	}
	if err != nil {
		return repo.Findings{{File: v.app.File, Text: err.Error()}}, true
	}
	v.made, v.requires, v.madeImages = data, b.Requires, b.Images
	for _, o := range b.Objects {
		v.objects = append(v.objects, &object{data: o, file: v.app.File})
	}
	v.namespace = b.Namespace
	for _, h := range b.Hooks {
		v.hooks = append(v.hooks, hook{&object{data: h.Object, file: v.app.File}, h})
	}
	for name := range b.Variables {
		v.madeVariables = append(v.madeVariables, name)
	}
	return nil, true
}

// build runs the app's engine.
func (r *Renderer) build(ctx context.Context, fleet *repo.Fleet, v *variant) repo.Findings {
	if v.app.GuardOf != nil {
		return buildGuard(v)
	}
	ctx = team.With(ctx, v.app.TeamName())
	if findings := r.locate(ctx, fleet, v); len(findings) > 0 {
		return findings
	}
	sources := r.pinned(filesOf(fleet, v.app))
	switch v.app.Engine {
	case repo.Kustomize:
		return r.buildKustomize(ctx, fleet, v, sources)
	case repo.Helm:
		if findings := assembleChart(ctx, v, sources); len(findings) > 0 {
			return findings
		}
		return r.buildHelm(ctx, fleet, v)
	}
	return buildRaw(fleet, v)
}

// locate points the variant at the app's files, in the repository or in an archive.
func (r *Renderer) locate(ctx context.Context, fleet *repo.Fleet, v *variant) repo.Findings {
	v.files, v.path = filesOf(fleet, v.app), v.app.Path
	if a := v.app.Archive; a != nil {
		at := repo.Finding{File: v.app.File, Line: a.Line, Key: "archive"}
		if r.Archives == nil {
			at.Text, at.Try = "archives cannot be fetched here", "push to a hub, or run `atoll fleet plan`"
			return repo.Findings{at}
		}
		files, err := r.Archives(ctx, a.URL, a.Checksum)
		if err != nil {
			at.Text, at.Try = err.Error(), "see that the hub reaches the address and that the checksum is the file's"
			return repo.Findings{at}
		}
		v.files, v.path = files, a.Path
	}
	return nil
}

// buildRaw reads manifests as they are. An overlay's objects replace those of the same name, or come in addition.
func buildRaw(fleet *repo.Fleet, v *variant) repo.Findings {
	var skip []string
	for _, o := range v.app.Overlays {
		skip = append(skip, o.Path)
	}
	skip = append(skip, patchFiles(v.app)...)
	objects, findings := v.readFolder(v.files, v.path, skip...)
	v.objects = objects
	for _, o := range v.applied() {
		if o.Path == "" { // an overlay may have only patches
			continue
		}
		more, bad := v.readFolder(filesOf(fleet, v.app), o.Path, patchFiles(v.app)...)
		findings = append(findings, bad...)
		for _, m := range more {
			if i := slices.IndexFunc(v.objects, func(old *object) bool { return v.placedID(old) == v.placedID(m) }); i >= 0 {
				v.objects[i] = m
			} else {
				v.objects = append(v.objects, m)
			}
		}
	}
	return findings
}

// placedID is equal for two manifests of which only one spells out the app's namespace.
func (v *variant) placedID(o *object) id {
	i := o.id()
	if i.Namespace == "" && o.annotation(SchemaAnnotation) != "off" { // such an object may never get a namespace
		i.Namespace = v.app.Namespace
	}
	return i
}

func (v *variant) readFolder(files fs.FS, dir string, skip ...string) ([]*object, repo.Findings) {
	names, err := manifests(files, dir, skip...)
	if err != nil {
		return nil, repo.Findings{{File: dir, Text: err.Error()}}
	}
	var all []*object
	var findings repo.Findings
	for _, name := range names {
		objects, bad := readObjects(files, name)
		if len(objects) == 0 && isEmptyFile(files, name) { // as a failed export leaves it; sites would delete its objects
			v.warnings = append(v.warnings, repo.Finding{File: name, Text: "is empty", Try: "restore its content, or delete it"})
		}
		all, findings = append(all, objects...), append(findings, bad...)
	}
	if len(names) == 0 {
		findings = append(findings, repo.Finding{File: dir, Text: "holds no manifests", Try: "add .yaml files, or correct path in app.yaml"})
	}
	return all, findings
}

func isEmptyFile(files fs.FS, name string) bool {
	info, err := fs.Stat(files, name)
	if err != nil || info.Size() > int64(len("\ufeff")) {
		return false
	}
	data, err := fs.ReadFile(files, name)
	return err == nil && len(textfile.Decode(data)) == 0
}

// engineFinding is about what an engine said that has no better place.
func engineFinding(app *repo.App, err error) repo.Finding {
	return repo.Finding{File: app.File, Text: fmt.Sprintf("%s: %v", app.Engine, err), Try: fmt.Sprintf("run %s on %s by hand to see it alone", app.Engine, app.Path)}
}
