package render

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"sigs.k8s.io/kustomize/kyaml/filesys"
	kyaml "sigs.k8s.io/kustomize/kyaml/yaml"

	"github.com/atollhq/atoll/fleet/render/apart"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/kustomization"
	"github.com/atollhq/atoll/fleet/render/layerfs"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const originAnnotation = "config.kubernetes.io/origin"

// rootAlias is where kustomize sees a file system whose root is the kustomization. kustomize refuses a base that
// contains the directory which names it, and runKustomize names the base from a directory at the root.
const rootAlias = "@root"

// prepareKustomize checks the kustomization of the app's folder, or that of the last overlay that applies, and adds
// what it names by URL. Nothing in the result makes kustomize reach the network.
func (r *Renderer) prepareKustomize(ctx context.Context, fleet *repo.Fleet, v *variant, sources *fetch.Session) (*kustomization.Prepared, repo.Findings) {
	files, target := v.files, v.path
	for _, o := range v.applied() {
		if o.Path != "" { // an overlay may have only patches
			files, target = filesOf(fleet, v.app), o.Path
		}
	}
	if target == "." {
		aliased := layerfs.New(nil)
		aliased.Mount(rootAlias, files)
		files, target = aliased, rootAlias
	}
	build := func(files fs.FS, dir string) ([]map[string]any, error) {
		built, err := r.kustomize(ctx, files, dir)
		v.greedy = errors.Is(err, apart.ErrTooMuch)
		var objects []map[string]any
		for _, one := range built {
			if object, ok := one.Value.(map[string]any); ok {
				objects = append(objects, object)
			}
		}
		return objects, err
	}
	prepared, findings := kustomization.Prepare(ctx, kustomization.Input{
		Files: files, Dir: target, NamedAt: repo.Finding{File: v.app.File, Key: "path"}, Sources: sources, Build: build,
	})
	for i := range findings {
		findings[i] = withoutRootAlias(findings[i])
	}
	return prepared, findings
}

func withoutRootAlias(f repo.Finding) repo.Finding {
	plain := strings.NewReplacer(rootAlias+"/", "", rootAlias, ".")
	f.File, f.Text, f.Try = plain.Replace(f.File), plain.Replace(f.Text), plain.Replace(f.Try)
	return f
}

// buildKustomize builds what prepareKustomize has prepared.
func (r *Renderer) buildKustomize(ctx context.Context, fleet *repo.Fleet, v *variant, sources *fetch.Session) repo.Findings {
	scan, findings := r.prepareKustomize(ctx, fleet, v, sources)
	if len(findings) > 0 {
		return findings
	}
	for _, f := range scan.Objections {
		v.objections = append(v.objections, withoutRootAlias(f))
	}
	for _, f := range scan.Warnings {
		v.warnings = append(v.warnings, withoutRootAlias(f))
	}
	for _, f := range scan.Ignored {
		v.hazards = append(v.hazards, withoutRootAlias(f))
	}
	files, target := scan.Files, scan.Dir
	built, err := r.kustomize(ctx, files, target)
	if err != nil {
		v.greedy = errors.Is(err, apart.ErrTooMuch)
		return repo.Findings{withoutRootAlias(kustomizeFinding(v.app, target, scan, err))}
	}
	origins := originCache{files: scan.Written, docs: map[string][]*object{}}
	var patches []source
	for _, p := range scan.Patches {
		if data, err := repo.ReadFile(scan.Written, p); err == nil {
			patches = append(patches, source{strings.TrimPrefix(p, rootAlias+"/"), strings.Split(string(data), "\n")})
		}
	}
	for _, one := range built {
		o := &object{data: one.Value.(map[string]any), more: patches}
		origins.place(o, target)
		o.file = strings.TrimPrefix(o.file, rootAlias+"/")
		if err := scan.Encrypted.Attach(o.data, v.allowsClearText(o)); err != nil {
			findings = append(findings, o.encryptionFinding(err))
		}
		v.objects = append(v.objects, o)
	}
	return findings
}

var quotedPath = regexp.MustCompile(`'/([^']+)'|"/([^"]+)"`)

// kustomizeFinding finds the file that an error of kustomize is about.
func kustomizeFinding(app *repo.App, target string, scan *kustomization.Prepared, err error) repo.Finding {
	text := err.Error()
	if i := strings.LastIndex(text, "accumulating resources"); i >= 0 && len(text)-i < len(text) {
		text = strings.TrimPrefix(text[i:], "accumulating resources: ")
	}
	f := repo.Finding{File: path.Join(target, "kustomization.yaml"), Text: strings.ReplaceAll(strings.ReplaceAll(text, "'/.atoll-build/", "'"), "/.atoll-build", "the app"), Try: "run `kubectl kustomize " + target + "` to see it alone"}
	if errors.Is(err, apart.ErrTooMuch) {
		f.Try = "look for folders that include each other's many times, and for replacements that double a text"
	}
	for _, file := range scan.Named {
		if strings.Contains(err.Error(), path.Base(file)) {
			f.File = file
		}
	}
	if m := quotedPath.FindStringSubmatch(err.Error()); m != nil {
		if name := strings.TrimPrefix(m[1]+m[2], ".atoll-build/"); fileExists(scan.Files, name) {
			f.File = name
		}
	}
	return f
}

func fileExists(files fs.FS, name string) bool {
	info, err := fs.Stat(files, path.Clean(name))
	return err == nil && info.Mode().IsRegular()
}

// originCache finds the manifest that an object began as.
type originCache struct {
	files fs.FS
	docs  map[string][]*object
}

func (c *originCache) place(o *object, target string) {
	var origin struct {
		Path         string `yaml:"path"`
		ConfiguredIn string `yaml:"configuredIn"`
	}
	_ = kyaml.Unmarshal([]byte(o.annotation(originAnnotation)), &origin) // without one, the kustomization has to do
	if a, ok := o.metadata()["annotations"].(map[string]any); ok {
		if delete(a, originAnnotation); len(a) == 0 {
			delete(o.metadata(), "annotations")
		}
	}
	file := path.Join(".atoll-build", origin.Path)
	if origin.Path == "" {
		file = path.Join(".atoll-build", origin.ConfiguredIn)
	}
	o.file = path.Join(target, "kustomization.yaml")
	if (origin.Path != "" || origin.ConfiguredIn != "") && fileExists(c.files, file) {
		o.file = file
	}
	if _, known := c.docs[o.file]; !known {
		c.docs[o.file], _ = readObjects(c.files, o.file) // what is wrong with it kustomize has said already
	}
	want := o.id()
	for _, d := range c.docs[o.file] {
		if got := d.id(); got.Kind == want.Kind && strings.Contains(want.Name, got.Name) {
			o.node = d.node
		}
	}
}

// plainNumbers turns what kyaml decodes into the kinds of data that repo.Data gives.
func plainNumbers(v any) any {
	switch x := v.(type) {
	case map[string]any:
		for k := range x {
			x[k] = plainNumbers(x[k])
		}
	case []any:
		for i := range x {
			x[i] = plainNumbers(x[i])
		}
	case int:
		return int64(x)
	case float64:
		if x == float64(int64(x)) {
			return int64(x)
		}
	}
	return v
}

// kustomizeFS shows kustomize the repository as a file system of its own, at "/", that cannot be written.
type kustomizeFS struct {
	files fs.FS
	extra map[string][]byte // by absolute path
}

func clean(name string) string {
	p := strings.TrimPrefix(path.Clean("/"+filepath.ToSlash(name)), "/")
	if p == "" {
		return "."
	}
	return p
}

func (k *kustomizeFS) Create(string) (filesys.File, error) { return nil, fs.ErrPermission }
func (k *kustomizeFS) Mkdir(string) error                  { return fs.ErrPermission }
func (k *kustomizeFS) MkdirAll(string) error               { return fs.ErrPermission }
func (k *kustomizeFS) RemoveAll(string) error              { return fs.ErrPermission }
func (k *kustomizeFS) WriteFile(string, []byte) error      { return fs.ErrPermission }

func (k *kustomizeFS) Open(name string) (filesys.File, error) {
	data, err := k.ReadFile(name)
	if err != nil {
		return nil, err
	}
	return readOnly{bytes.NewReader(data), name, int64(len(data))}, nil
}

type readOnly struct {
	*bytes.Reader
	name string
	size int64
}

func (readOnly) Write([]byte) (int, error)    { return 0, fs.ErrPermission }
func (readOnly) Close() error                 { return nil }
func (f readOnly) Stat() (os.FileInfo, error) { return nil, fs.ErrInvalid }

func (k *kustomizeFS) IsDir(name string) bool {
	for extra := range k.extra {
		if strings.HasPrefix(extra, "/"+clean(name)+"/") {
			return true
		}
	}
	info, err := fs.Stat(k.files, clean(name))
	return err == nil && info.IsDir()
}

func (k *kustomizeFS) Exists(name string) bool {
	if _, ok := k.extra["/"+clean(name)]; ok {
		return true
	}
	_, err := fs.Stat(k.files, clean(name))
	return err == nil || k.IsDir(name)
}

func (k *kustomizeFS) ReadFile(name string) ([]byte, error) {
	if data, ok := k.extra["/"+clean(name)]; ok {
		return data, nil
	}
	return repo.ReadFile(k.files, clean(name))
}

func (k *kustomizeFS) ReadDir(name string) ([]string, error) {
	entries, err := fs.ReadDir(k.files, clean(name))
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, err
}

func (k *kustomizeFS) CleanedAbs(name string) (filesys.ConfirmedDir, string, error) {
	p := "/" + strings.TrimPrefix(clean(name), ".")
	if clean(name) != "." {
		p = "/" + clean(name)
	}
	switch {
	case k.IsDir(name):
		return filesys.ConfirmedDir(filepath.FromSlash(p)), "", nil
	case k.Exists(name):
		return filesys.ConfirmedDir(filepath.FromSlash(path.Dir(p))), path.Base(p), nil
	}
	return "", "", fmt.Errorf("'%s' doesn't exist", name)
}

func (k *kustomizeFS) Glob(pattern string) ([]string, error) {
	all, err := fs.Glob(k.files, clean(pattern))
	for i := range all {
		all[i] = "/" + all[i]
	}
	return all, err
}

func (k *kustomizeFS) Walk(name string, visit filepath.WalkFunc) error {
	return fs.WalkDir(k.files, clean(name), func(p string, e fs.DirEntry, err error) error {
		if err != nil {
			return visit("/"+p, nil, err)
		}
		info, err := e.Info()
		return visit("/"+p, info, err)
	})
}
