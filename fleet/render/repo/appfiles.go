package repo

import (
	"cmp"
	"io/fs"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// A file named app.yaml usually defines an app, but charts and kustomizations use the name for their own files, and
// people spell it app.yml or App.yaml. This file tells these cases apart.

// spells reports whether a path ends in a name of the convention, in any letter case and with .yaml or .yml.
func spells(file, name string) bool {
	base := strings.ToLower(path.Base(file))
	return base == name || base == strings.TrimSuffix(name, ".yaml")+".yml"
}

// shape is what the content of a file looks like.
type shape int

const (
	shapeApp    shape = iota // only keys of app.yaml, or misspellings of them
	shapeMixed               // some such keys, or not YAML
	shapeObject              // Kubernetes objects
	shapeOther
)

func shapeOf(files fs.FS, name string) shape {
	data, err := ReadFile(files, name)
	if err != nil {
		return shapeMixed
	}
	docs, findings := ParseYAML(name, data)
	docs = withContent(docs)
	switch {
	case slices.ContainsFunc(docs, func(d Document) bool { return hasKey(d.Root, "apiVersion") && hasKey(d.Root, "kind") }):
		return shapeObject
	case len(findings) > 0 || len(docs) > 1:
		return shapeMixed
	case len(docs) == 0:
		return shapeApp
	case docs[0].Root.Kind != yaml.MappingNode:
		return shapeOther
	}
	trial := &loader{files: files, fleet: &Fleet{Files: files}}
	trial.readApp(name)
	foreign := 0
	for _, f := range trial.findings {
		if f.Text == noSuchKey && hasKey(docs[0].Root, f.Key) && !strings.HasPrefix(f.Try, "did you mean") {
			foreign++
		}
	}
	switch foreign {
	case 0:
		return shapeApp
	case len(docs[0].Root.Content) / 2:
		return shapeOther
	}
	return shapeMixed
}

func hasKey(n *yaml.Node, key string) bool {
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return true
		}
	}
	return false
}

// IsAppFile reports whether a file has the name and the content of an app's definition, and so is not a manifest.
func IsAppFile(files fs.FS, name string) bool {
	return spells(name, AppFile) && shapeOf(files, name) == shapeApp
}

func under(name, dir string) bool { return dir == "." || strings.HasPrefix(name, dir+"/") }

func outerFirst(a, b string) int { return cmp.Compare(strings.Count(a, "/"), strings.Count(b, "/")) }

// findApps picks the definitions among the files named exactly app.yaml, and adds those of others. It returns the
// Kubernetes objects of that name that are in no app's directory.
func (l *loader) findApps(named, others []string) (strays []string) {
	all := slices.Concat(others, slices.DeleteFunc(slices.Clone(named), func(name string) bool { return path.Base(name) != AppFile }))
	slices.SortStableFunc(all, outerFirst)
	for _, name := range all {
		nested := slices.ContainsFunc(l.appFiles, func(app string) bool { return under(name, path.Dir(app)) })
		switch {
		case len(l.appFiles) > MaxApps:
			return strays
		case l.isTemplate(name):
		case nested:
			if shapeOf(l.files, name) == shapeApp {
				l.appFiles = append(l.appFiles, name) // refused by checkTogether
			}
		case shapeOf(l.files, name) == shapeObject:
			strays = append(strays, name)
		default:
			l.appFiles = append(l.appFiles, name)
		}
	}
	slices.Sort(l.appFiles)
	return strays
}

// refuseStrays refuses objects named app.yaml that nothing can apply: their author most likely meant to define an app.
func (l *loader) refuseStrays(strays []string) {
	for _, name := range strays {
		if !l.isUsed(name) && !l.inEngineDirectory(name) {
			l.add(name, 0, "", "holds Kubernetes objects, but app.yaml is the file that defines an app",
				"give the manifest another name, and put an app.yaml beside it, which may be empty")
		}
	}
}

// otherSpellings returns the files that define an app under a name such as app.yml, and warns of those that do not.
func (l *loader) otherSpellings(named []string) (apps []string, warnings Findings) {
	for _, name := range slices.SortedStableFunc(slices.Values(named), outerFirst) {
		if path.Base(name) == AppFile || l.isTemplate(name) || under(name, SitesFolder) {
			continue
		}
		inApp := func(app string) bool { return under(name, path.Dir(app)) }
		taken := l.isUsed(name) || slices.ContainsFunc(l.appFiles, inApp) || slices.ContainsFunc(apps, inApp)
		switch s := shapeOf(l.files, name); {
		case taken && s == shapeApp:
			warnings = append(warnings, Finding{File: name, Text: "is not read as an app, because it is among the files of another app",
				Try: "keep one app.yaml for each app, in a directory of its own"})
		case taken || s == shapeObject:
		case s != shapeOther:
			apps = append(apps, name)
		case !l.inEngineDirectory(name):
			warnings = append(warnings, Finding{File: name, Text: "is not read as an app, because it has none of the keys of app.yaml",
				Try: "correct the keys, or give the file another name"})
		}
	}
	return apps, warnings
}

// isUsed reports whether an app takes its objects or values from the file.
func (l *loader) isUsed(name string) bool {
	named := func(v Values) bool { return v.File == name }
	return slices.ContainsFunc(l.fleet.Apps, func(a *App) bool {
		return under(name, a.Path) || slices.ContainsFunc(a.Values, named) || slices.ContainsFunc(a.Overlays, func(o Overlay) bool {
			return (o.Path != "" && under(name, o.Path)) || slices.ContainsFunc(o.Values, named)
		})
	})
}

// isTemplate reports whether the file is among the templates of a chart.
func (l *loader) isTemplate(name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if path.Base(dir) != "templates" {
			continue
		}
		if _, err := fs.Stat(l.files, path.Join(path.Dir(dir), "Chart.yaml")); err == nil {
			return true
		}
	}
	return false
}

// inEngineDirectory reports whether the file is in or below a chart or a kustomization.
func (l *loader) inEngineDirectory(name string) bool {
	for dir := path.Dir(name); ; dir = path.Dir(dir) {
		if l.guessEngine(dir) != Raw {
			return true
		}
		if dir == "." {
			return false
		}
	}
}
