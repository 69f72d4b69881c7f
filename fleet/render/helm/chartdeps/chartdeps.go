// Package chartdeps does what `helm dependency build` does, in memory: it puts the dependencies of a chart into charts/.
//
// A dependency that is in charts/ already is used as it is, and so is a fetched package, which brings its own
// dependencies. A file:// dependency is completed in turn and then packaged. A chart that cannot be read is returned
// unchanged, for Helm's loader to report.
package chartdeps

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/Masterminds/semver/v3"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/ignore"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/helm/chartpackage"
	"github.com/atollhq/atoll/fleet/render/layerfs"
	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/yamlfile"
)

// maxDependencies bounds what is added to one chart, nested dependencies included.
const maxDependencies = 200

// Sources supplies packaged charts.
type Sources interface {
	Chart(ctx context.Context, ref lockfile.ChartRef) (fetch.Package, error)
}

// Unpack returns a package as a directory.
func Unpack(name string, p fetch.Package) (files fs.FS, dir string) {
	layer := layerfs.New(nil)
	dir = path.Join(fetch.MountDir, name)
	for _, f := range p.Files {
		// Helm applies .helmignore when it packages a chart, not when it loads the package. Applied again, the rules
		// would also reach into the dependencies, which packaging has unpacked.
		if f.Name != ignore.HelmIgnore {
			layer.Add(path.Join(dir, f.Name), f.Data)
		}
	}
	return layer, dir
}

// Complete returns files with the missing dependencies of the chart in dir added to its charts/.
func Complete(ctx context.Context, files fs.FS, dir string, sources Sources) (fs.FS, repo.Findings) {
	c := &completer{files: files, sources: sources}
	return c.complete(ctx, []string{dir}), c.findings
}

type completer struct {
	files    fs.FS
	sources  Sources
	added    int
	findings repo.Findings
}

// complete completes the last chart in trail. The others depend on it.
func (c *completer) complete(ctx context.Context, trail []string) fs.FS {
	dir := trail[len(trail)-1]
	m, ok := readManifest(c.files, dir)
	if !ok || len(m.Dependencies) == 0 {
		return c.files
	}
	present := vendored(c.files, dir)
	layer := layerfs.New(c.files)
	for i, d := range m.Dependencies {
		if d == nil || d.Repository == "" || present[d.Name] {
			continue
		}
		if c.added++; c.added > maxDependencies {
			c.findings = append(c.findings, repo.Finding{File: m.file, Key: "dependencies", Text: fmt.Sprintf("the chart has more than %d dependencies, nested ones included", maxDependencies)})
			break
		}
		version, data, err := c.dependency(ctx, trail, m, i)
		if err != nil {
			c.findings = append(c.findings, repo.Finding{File: m.file, Key: fmt.Sprintf("dependencies[%d]", i), Text: err.Error(), Try: remedy.Of(err)})
			continue
		}
		// Two aliases of one version share the file, as they do with Helm.
		layer.Add(path.Join(dir, "charts", strings.ReplaceAll(d.Name+"-"+version, "/", "_")+".tgz"), data)
	}
	return layer
}

func (c *completer) dependency(ctx context.Context, trail []string, m manifest, i int) (version string, data []byte, err error) {
	d := m.Dependencies[i]
	if local, ok := strings.CutPrefix(d.Repository, "file://"); ok {
		return c.local(ctx, trail, d, local)
	}
	ref, err := m.reference(i)
	if err != nil {
		return "", nil, err
	}
	p, err := c.sources.Chart(ctx, ref)
	return p.Version, p.Data, err
}

func (c *completer) local(ctx context.Context, trail []string, d *chart.Dependency, relative string) (version string, data []byte, err error) {
	dir := path.Join(trail[len(trail)-1], relative)
	if path.IsAbs(relative) || !fs.ValidPath(dir) {
		return "", nil, remedy.Wrap(fmt.Errorf("%s leads out of the repository", d.Repository), "name a directory of this repository by a relative path")
	}
	if slices.Contains(trail, dir) {
		return "", nil, remedy.Wrap(fmt.Errorf("the dependencies form a cycle: %s -> %s", strings.Join(trail, " -> "), dir), "remove one of them")
	}
	file := path.Join(dir, "Chart.yaml")
	text, _ := repo.ReadFile(c.files, file) // reported below
	if p := textfile.Check(textfile.Decode(text)); p != nil {
		return "", nil, p.Err(file)
	}
	m, ok := readManifest(c.files, dir)
	switch {
	case !ok:
		return "", nil, remedy.Wrap(fmt.Errorf("%s has no Chart.yaml that can be read", dir), "correct the path in %s", d.Repository)
	case m.Name != d.Name || !allows(d.Version, m.Version):
		return "", nil, remedy.Wrap(fmt.Errorf("%s holds chart %s %s, not %s %s", dir, m.Name, m.Version, d.Name, d.Version), "correct the dependency's name or version")
	}
	data, err = pack(c.complete(ctx, append(slices.Clip(trail), dir)), dir)
	return m.Version, data, err
}

// manifest is what a chart says about itself and its dependencies.
type manifest struct {
	chart.Metadata
	file     string // that lists the dependencies
	lockFile string // Chart.lock or requirements.lock; empty when there is none
	locked   []*chart.Dependency
}

func readManifest(files fs.FS, dir string) (m manifest, ok bool) {
	read := func(name string, into any) bool {
		data, err := repo.ReadFile(files, path.Join(dir, name))
		data = textfile.Decode(data)
		return err == nil && yamlfile.Guard(data, func() error { return yaml.Unmarshal(data, into) }) == nil
	}
	if !read("Chart.yaml", &m.Metadata) {
		return m, false
	}
	m.file = path.Join(dir, "Chart.yaml")
	if read("requirements.yaml", &m.Metadata) { // charts of apiVersion v1
		m.file = path.Join(dir, "requirements.yaml")
	}
	for _, name := range []string{"Chart.lock", "requirements.lock"} {
		var lock chart.Lock
		if read(name, &lock) {
			m.lockFile, m.locked = name, lock.Dependencies
		}
	}
	return m, true
}

// reference returns what to fetch for a dependency: the version in Chart.lock if the chart has that file.
func (m manifest) reference(i int) (lockfile.ChartRef, error) {
	d := m.Dependencies[i]
	ref := lockfile.ChartRef{Repository: d.Repository, Name: d.Name, Version: d.Version}
	if ref.Version == "" {
		ref.Version = "*"
	}
	// Chart.lock has the URL where Chart.yaml has a name from `helm repo add`.
	named := strings.HasPrefix(d.Repository, "@") || strings.HasPrefix(d.Repository, "alias:")
	if m.lockFile != "" {
		matches := func(l *chart.Dependency) bool {
			return l != nil && l.Name == d.Name && allows(d.Version, l.Version) &&
				(named || strings.TrimRight(l.Repository, "/") == strings.TrimRight(d.Repository, "/"))
		}
		at := i // Helm keeps the order, which tells two aliases of one chart apart
		if at >= len(m.locked) || !matches(m.locked[at]) {
			at = slices.IndexFunc(m.locked, matches)
		}
		if at < 0 {
			return ref, remedy.Wrap(fmt.Errorf("%s has no entry for %s %s from that repository", m.lockFile, d.Name, ref.Version),
				"run `helm dependency update` or delete %s, then run `atoll fleet lock`", m.lockFile)
		}
		ref.Repository, ref.Version = m.locked[at].Repository, m.locked[at].Version
	}
	if !strings.Contains(ref.Repository, "://") {
		return ref, remedy.Wrap(errors.New("the repository is not a URL; names from `helm repo add` are known on one computer only"),
			"write the repository's URL, or commit Chart.lock")
	}
	return ref, nil
}

func allows(constraint, version string) bool {
	if constraint == "" || constraint == version {
		return true
	}
	c, err := semver.NewConstraint(constraint)
	if err != nil {
		return false
	}
	v, err := semver.NewVersion(version)
	return err == nil && c.Check(v)
}

// vendored returns the names of the charts in charts/, which need not be the names of their files.
func vendored(files fs.FS, dir string) map[string]bool {
	names := map[string]bool{}
	entries, _ := fs.ReadDir(files, path.Join(dir, "charts")) // most charts have none
	for _, e := range entries {
		name := path.Join(dir, "charts", e.Name())
		var chartYAML []byte
		switch {
		case strings.IndexAny(e.Name(), "_.") == 0: // Helm skips these
		case e.IsDir():
			chartYAML, _ = repo.ReadFile(files, path.Join(name, "Chart.yaml"))
		case path.Ext(name) == ".tgz":
			chartYAML = packagedChartYAML(files, name)
		}
		var m chart.Metadata
		chartYAML = textfile.Decode(chartYAML)
		if yamlfile.Guard(chartYAML, func() error { return yaml.Unmarshal(chartYAML, &m) }) == nil && m.Name != "" {
			names[m.Name] = true
		}
	}
	return names
}

func packagedChartYAML(files fs.FS, name string) []byte {
	if info, err := fs.Stat(files, name); err != nil || info.Size() > chartpackage.MaxFileBytes {
		return nil
	}
	data, err := fs.ReadFile(files, name)
	if err != nil {
		return nil
	}
	content, _ := chartpackage.Open(data) // the rendering reports a package that is damaged or too large
	for _, f := range content {
		if f.Name == "Chart.yaml" {
			return f.Data
		}
	}
	return nil
}
