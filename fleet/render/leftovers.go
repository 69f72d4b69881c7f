package render

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/importer"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	migrationGuide = "docs/fleet/from-flux.md"
	// maxTranslations bounds the work for one plan. The next plan translates the next ones.
	maxTranslations = 50
)

// leftovers finds the files of Flux and Rancher Fleet. What the checks would refuse anyway gets a refusal with the
// equivalent app.yaml in place of theirs, and the rest gets a warning.
type leftovers struct {
	*work
	translator importer.Repository
	dirs       []string // of the apps that were proposed
}

// explainLeftovers runs before finishBuilds, which escapes ${...} in the objects.
func (w *work) explainLeftovers(ctx context.Context) {
	if w.renderer.Accepted {
		return
	}
	patterns := secretPatterns()
	l := &leftovers{work: w, translator: importer.Repository{Files: w.fleet.Files, IsSecret: func(key, value string) bool {
		return (secretKey.MatchString(key) && !referenceKey.MatchString(key) && value != "" && !notSecret.MatchString(value)) ||
			slices.ContainsFunc(patterns, func(p secretPattern) bool { return p.pattern.MatchString(value) })
	}}}
	for _, app := range w.fleet.Apps {
		if ctx.Err() == nil {
			l.explainObjects(app)
		}
	}
	for _, file := range w.fleet.NestedFleetFiles {
		if ctx.Err() == nil && len(l.dirs) < maxTranslations {
			l.explainBundle(file)
		}
	}
}

func (l *leftovers) explainBundle(file string) {
	if slices.ContainsFunc(l.variants, func(v *variant) bool {
		return slices.ContainsFunc(v.helm.values, func(layer valuesLayer) bool { return layer.file == file })
	}) {
		return
	}
	data, _ := repo.ReadFile(l.fleet.Files, file) // an unreadable file looks like nothing
	if _, bad := repo.ParseYAML(file, data); len(bad) > 0 && importer.LooksLikeBundle(data) {
		bad[0].Text = "seems to be a bundle file of Rancher Fleet, but cannot be translated: " + bad[0].Text
		l.warnOf(bad[0])
		return
	}
	text, obsolete, ok := l.translator.Rancher(file)
	if !ok {
		return
	}
	dir := path.Dir(file)
	l.dirs = append(l.dirs, dir)
	f := repo.Finding{
		File: file, Text: "is a bundle file of Rancher Fleet, which atoll does not read", Example: text,
		Try: fmt.Sprintf("put the following into %s/app.yaml, and in that directory delete %s", dir, prose.List(obsolete)),
	}
	report := l.warnOf
	for _, v := range l.variants {
		if v.app.Engine == repo.Raw && slices.ContainsFunc(v.findings, func(f repo.Finding) bool { return f.File == file }) {
			v.findings, v.objects, report = nil, nil, l.add // the other findings come from the wrong engine
		}
	}
	report(f)
}

// toolOf names the GitOps tool that an object is for, or returns "".
func toolOf(o *object) string {
	switch group := o.id().Group; {
	case strings.HasSuffix(group, ".fluxcd.io"), group == "fluxcd.controlplane.io":
		return "Flux"
	case group == "fleet.cattle.io":
		return "Rancher Fleet"
	}
	return ""
}

func (l *leftovers) explainObjects(app *repo.App) {
	variants := slices.DeleteFunc(slices.Clone(l.variants), func(v *variant) bool { return v.app != app })
	refused, seen := map[*object]bool{}, map[id]bool{}
	for _, v := range variants {
		for _, o := range v.objects {
			switch tool := toolOf(o); {
			case tool == "":
			case l.definesGroup(o.id().Group): // the repository installs the tool
				if isBootstrap(o) {
					l.warnOf(o.finding(nil, "makes each site run Flux and pull from Git, outside the rollouts",
						"delete flux-system, and convert the rest as in "+migrationGuide))
				}
			case allowed(app.Allow.Schema, o), definedElsewhere(app, o), o.annotation(SchemaAnnotation) == "off", secrets.IsEncrypted(o.data):
				l.warnOf(repo.Finding{File: app.File, Text: "has objects that work only at sites that run " + tool,
					Try: "unless these sites do, convert the objects as in " + migrationGuide})
			default:
				if refused[o] = true; !seen[o.id()] {
					seen[o.id()], l.unconverted = true, true
					l.add(l.refusal(o, variants))
				}
			}
		}
	}
	for _, v := range variants {
		v.objects = slices.DeleteFunc(v.objects, func(o *object) bool { return refused[o] })
	}
}

func isBootstrap(o *object) bool { return o.kind() == "Kustomization" && o.id().Name == "flux-system" }

func (l *leftovers) definesGroup(group string) bool {
	return slices.ContainsFunc(l.variants, func(v *variant) bool {
		return slices.ContainsFunc(v.all(), func(o *object) bool {
			return o.kind() == "CustomResourceDefinition" && textAt(o.data, "spec", "group") == group
		})
	})
}

func isFluxSource(o *object) bool {
	return toolOf(o) == "Flux" && strings.HasPrefix(o.id().Group, "source.")
}

func (l *leftovers) refusal(o *object, variants []*variant) repo.Finding {
	f := o.finding([]string{"kind"}, fmt.Sprintf("%s %s needs %s, which sites do not run", o.kind(), o.id().Name, toolOf(o)),
		"delete the object; docs/fleet/equivalents.md lists the equivalents")
	switch {
	case isFluxSource(o):
		f.Try = "delete the object after you have converted the HelmReleases and Kustomizations that use it"
	case o.kind() == "GitRepo":
		f.Try = "copy the directories of spec.paths into this repository, give their apps this object's targets, and delete the object"
	case o.kind() != "HelmRelease" && o.kind() != "Kustomization", isBootstrap(o):
	case len(l.dirs) >= maxTranslations:
		f.Try = "convert the other objects, and plan again to see this one's app.yaml"
	default:
		f.Try, f.Example = l.translate(o, variants)
	}
	return f
}

// translate proposes an app for a HelmRelease or a Kustomization. variants are those of the app that holds it.
func (l *leftovers) translate(o *object, variants []*variant) (try, text string) {
	app := variants[0].app
	flux := importer.Flux{App: app, File: o.file, Dir: app.Dir, Variants: make([]importer.Variant, len(app.Overlays)+1)}
	alone := o.kind() == "HelmRelease"
	for i := range flux.Variants {
		for _, other := range objectsWith(variants, i) {
			flux.Variants[i].Objects = append(flux.Variants[i].Objects, other.data)
			if other.id() == o.id() {
				flux.Variants[i].Object = other.data
			} else if !isFluxSource(other) && other.id() != (id{Kind: "Namespace", Name: o.id().Namespace}) {
				alone = false
			}
		}
	}
	if try = "replace " + app.File + " with the following, and delete the Flux objects"; !alone {
		flux.Dir = l.freeDirectory(path.Dir(app.Dir), o.id().Name)
		try = fmt.Sprintf("save the following as %s/app.yaml, and delete the object", flux.Dir)
		if slices.ContainsFunc(l.fleet.Apps, func(a *repo.App) bool { return slices.Contains(a.DependsOn, app.Name) }) {
			try += fmt.Sprintf("; add %s to each dependsOn that has %s", path.Base(flux.Dir), app.Name)
		}
	}
	l.dirs = append(l.dirs, flux.Dir)
	return try, l.translator.Flux(flux)
}

// objectsWith returns the objects of the variant that has an overlay and the fewest others. For an index beyond the
// overlays, that is the base.
func objectsWith(variants []*variant, overlay int) []*object {
	var best *variant
	for _, v := range variants {
		if (overlay == len(v.app.Overlays) || slices.Contains(v.overlays, overlay)) && (best == nil || len(v.overlays) < len(best.overlays)) {
			best = v
		}
	}
	if best == nil { // the build stopped at a variant that needs too much memory
		return nil
	}
	return best.objects
}

func (l *leftovers) freeDirectory(parent, name string) string {
	name = strings.NewReplacer(".", "-", "/", "-").Replace(name)
	for n, free := 2, name; ; n, free = n+1, fmt.Sprint(name, "-", n) {
		dir := path.Join(parent, free)
		_, err := fs.Stat(l.fleet.Files, dir)
		if err != nil && !slices.Contains(l.dirs, dir) && !slices.ContainsFunc(l.fleet.Apps, func(a *repo.App) bool { return a.Name == free }) {
			return dir
		}
	}
}
