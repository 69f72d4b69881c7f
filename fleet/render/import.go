package render

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/kustomize/api/types"

	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/importer"
	"github.com/atollhq/atoll/fleet/render/layerfs"
	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// The types of Import.
type (
	ImportOptions = importer.Options
	ImportPath    = importer.Path
	Imported      = importer.Result
)

// Import translates a repository of Flux, Argo CD, Rancher Fleet or K3s into a fleet repository, locks it and checks it.
// It changes no file. The result is complete although something may be left to do.
func (r *Renderer) Import(ctx context.Context, options ImportOptions) (*Imported, error) {
	t := &importTools{sources: fetch.Resolving(r.Remote, lockfile.Lock{}), renderer: *r, git: map[lockfile.GitRef]fetchedGit{}}
	t.renderer.Workers, t.renderer.Apart = nil, nil // the old files are the user's own
	patterns := secretPatterns()
	return importer.Import(options, importer.Tools{
		Kustomize: func(files fs.FS, dir string) ([]importer.Object, error) { return t.kustomize(ctx, files, dir) },
		Helm: func(files fs.FS, dir, release, namespace string, values []importer.Tree) ([]importer.Object, error) {
			return t.helm(ctx, files, &repo.App{Path: dir, Release: release, Namespace: namespace}, values)
		},
		Git: func(url, ref string) (fs.FS, string, error) {
			return t.fetchGit(ctx, lockfile.GitRef{Repository: url, Ref: ref})
		},
		Download: func(url string) ([]byte, error) { return fetch.Resolving(r.Remote, lockfile.Lock{}).File(ctx, url) },
		Check:    func(files fs.FS) importer.Outcome { return t.check(ctx, files) },
		IsSecret: isSecretToImport,
		IsSecretEnv: func(name, value string) bool {
			isPassword := shortPassword.MatchString(name) && isSecretToImport(name, value)
			return isPassword || (isSecretEnv(name, value) && value != "" && !notSecret.MatchString(value) && !secretReference.MatchString(value))
		},
		Tokens: func(text []byte) (found [][]int) {
			for _, p := range patterns {
				found = append(found, slices.DeleteFunc(p.find(text), func(at []int) bool { return bytes.HasSuffix(text[:at[1]], []byte("EXAMPLE")) })...)
			}
			return found
		},
	})
}

var (
	shortPassword = regexp.MustCompile(`(?i)[._-]pwd$`)
	// secretReference is a variable of a shell or a template, a Secret's name and key, or the address of a file or a vault.
	secretReference = regexp.MustCompile(`^(\$[A-Z_][A-Z0-9_]*|\$[a-z][a-zA-Z0-9-]*[.:][a-zA-Z_.:-]+|\$\{[^}]+\}|\$__(env|file)\{[^}]+\}|<path:[^>]+>|%\{[^}]+\}%|` +
		`[a-z][a-z-]*/[A-Z]+(_[A-Z0-9]+)+|(file|op|ref\+[a-z0-9]+)://\S+|(vault|env|file):[\w/#.-]+)$`)
	chartCRD = regexp.MustCompile(`(^|/)crds/`)
	// base64Key is a random key that begins with a slash, and so looks like a path.
	base64Key = regexp.MustCompile(`^/[A-Za-z0-9+/]*[A-Z][A-Za-z0-9+/]*[A-Z][A-Za-z0-9+/]{16,}=*$`)
)

// isSecretToImport suspects more than a push does, because a false alarm costs only a task.
func isSecretToImport(key, value string) bool {
	key = shortPassword.ReplaceAllString(key, "_password")
	return !secretReference.MatchString(value) && (isClearSecret(key, value) || (namesSecret(key) && base64Key.MatchString(value)))
}

// importTools gives package migrate the renderer's engines.
type importTools struct {
	renderer Renderer
	sources  *fetch.Session
	git      map[lockfile.GitRef]fetchedGit
	// failed has the findings of the apps whose sources could not be pinned, by app.yaml, so that each is tried once.
	failed map[string]repo.Findings
}

type fetchedGit struct {
	files  fs.FS
	commit string
	err    error
}

func (t *importTools) fetchGit(ctx context.Context, ref lockfile.GitRef) (fs.FS, string, error) {
	got, known := t.git[ref]
	if !known {
		got.files, got.commit, got.err = t.sources.Git(ctx, ref)
		t.git[ref] = got
	}
	return got.files, got.commit, got.err
}

func (t *importTools) kustomize(ctx context.Context, files fs.FS, dir string) ([]importer.Object, error) {
	r := t.renderer
	r.restrictions = types.LoadRestrictionsNone
	v := &variant{app: &repo.App{Path: dir, Engine: repo.Kustomize}, files: files, path: dir}
	return importedObjects(v, r.buildKustomize(ctx, &repo.Fleet{Files: files}, v, t.sources))
}

func (t *importTools) helm(ctx context.Context, files fs.FS, app *repo.App, values []importer.Tree) ([]importer.Object, error) {
	app.Engine = repo.Helm
	for _, layer := range values {
		if len(layer) > 0 {
			app.Values = append(app.Values, repo.Values{Inline: layer})
		}
	}
	fleet, v := &repo.Fleet{Files: files, Apps: []*repo.App{app}}, &variant{app: app, files: files, path: app.Path}
	var err error
	if v.helm.apis, err = builtinAPIs(fleet); err != nil {
		return nil, err
	}
	findings := assembleChart(ctx, v, t.sources)
	if len(findings) == 0 {
		findings = t.renderer.buildHelm(ctx, fleet, v)
	}
	return importedObjects(v, findings)
}

func importedObjects(v *variant, findings repo.Findings) (objects []importer.Object, err error) {
	if len(findings) > 0 {
		first := findings[0]
		first.Try = "" // that is for a fleet repository
		return nil, errors.New(strings.TrimPrefix(first.String(), ": "))
	}
	for _, o := range v.all() {
		objects = append(objects, importer.Object{Data: o.data, File: o.file})
	}
	return objects, nil
}

// check is Lock and Check, except that it goes on past the apps that fail.
func (t *importTools) check(ctx context.Context, files fs.FS) (out importer.Outcome) {
	locked := layerfs.New(files)
	fleet, findings := repo.Load(locked)
	if fleet == nil {
		return importer.Outcome{Findings: findings}
	}
	pins := fetch.Resolving(t.renderer.Remote, t.sources.Used())
	unpinned := t.pin(ctx, fleet, pins)
	if used := pins.Used(); len(used.Charts)+len(used.Git)+len(used.Files) > 0 {
		out.Lock, _ = used.Encode() // without a lock, the plan names each reference
		locked.Add(LockFile, out.Lock)
		t.sources = pins
	}
	w := newWork(&t.renderer, fleet)
	_, more := w.render(ctx, nil, Index{unplanned: true})
	more = slices.DeleteFunc(more, func(f repo.Finding) bool { // the lock's finding has the cause
		return slices.ContainsFunc(unpinned, func(cause repo.Finding) bool { return cause.File == f.File && cause.Key == f.Key })
	})
	out.Findings, out.Apps = slices.Concat(findings, unpinned, more).Sorted(), map[string]importer.Rendered{}
	for _, app := range fleet.Apps {
		if rendered, built := w.renderedForImport(app); built {
			out.Apps[app.Name] = rendered
		}
	}
	return out
}

func (t *importTools) pin(ctx context.Context, fleet *repo.Fleet, pins *fetch.Session) (findings repo.Findings) {
	if t.failed == nil {
		t.failed = map[string]repo.Findings{}
	}
	for _, app := range fleet.Apps {
		key := app.File + " " + app.Path + " " + string(app.Engine)
		if len(t.failed[key]) == 0 {
			t.failed[key] = t.renderer.resolveApp(ctx, fleet, app, pins)
			for i, f := range t.failed[key] {
				if f.Key == "chart" && f.Try == "" {
					t.failed[key][i].Try = "run `atoll fleet lock` where the chart can be downloaded"
				}
			}
		}
		findings = append(findings, t.failed[key]...)
	}
	return findings
}

func (w *work) renderedForImport(app *repo.App) (out importer.Rendered, built bool) {
	unknown := map[string]bool{}
	for _, v := range w.variants {
		if v.app != app {
			continue
		}
		if len(v.findings) > 0 {
			return out, false
		}
		for _, o := range v.all() {
			out.Objects = append(out.Objects, o.data)
			if all := exposures(o); len(all) > 0 && !slices.Contains(out.References, o.allowKey()) &&
				!slices.ContainsFunc(all, func(e exposure) bool { return !e.env || !secretReference.MatchString(e.value) }) {
				out.References = append(out.References, o.allowKey())
			}
			if name := o.id().Name; app.Engine == repo.Helm && chartCRD.MatchString(o.file) && !strings.Contains(o.file, "templates/") && !slices.Contains(out.ChartCRDs, name) {
				out.ChartCRDs = append(out.ChartCRDs, name)
			}
			if apiVersion := textAt(o.data, "apiVersion"); w.kinds.Lookup(apiVersion, o.kind()) == nil && w.isForeignGroup(o.id().Group) {
				if o.kind() != strings.ToLower(o.kind()) { // apiVersions takes no kind in lower case
					apiVersion += "/" + o.kind()
				}
				unknown[apiVersion] = true
			}
		}
		for _, f := range orderFindings(v) {
			out.Notes = append(out.Notes, f.Text+"; "+f.Try)
		}
		for _, name := range v.repeatedEnv {
			out.Notes = append(out.Notes, "a container sets "+name+" more than once, and sites get only the entry that has effect")
		}
	}
	out.Unknown = slices.Sorted(maps.Keys(unknown))
	out.At = func(site string) (objects []importer.Tree) {
		i, _ := slices.BinarySearchFunc(w.sites, site, func(s *place, name string) int { return strings.Compare(s.name, name) })
		for _, a := range w.sites[i].apps {
			if a.v.app == app {
				for _, o := range a.v.all() {
					objects = append(objects, manifest.Fill(o.data, w.valuesAt(a)))
				}
			}
		}
		return objects
	}
	return out, true
}

// isForeignGroup is false for the groups of Kubernetes, in which an unknown kind is a mistake or a removed version.
func (w *work) isForeignGroup(group string) bool {
	for kind := range w.oldest.Kinds {
		if strings.HasPrefix(kind, group+"/") {
			return false
		}
	}
	return strings.Contains(group, ".")
}
