package importer

import (
	"cmp"
	"crypto/md5"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// defaultWorkspace is the namespace of the Clusters and GitRepos that name none.
const defaultWorkspace = "fleet-default"

// listedBundle is a bundle as one GitRepo deploys it.
type listedBundle struct {
	advice
	dir, file string // file has the options, and need not exist
	name      string // that Rancher Fleet gives the bundle, or ""
	gitRepo   string // "" if no GitRepo is known
	workspace string
	targets   []any // of the GitRepo
	options   Tree  // nil if they cannot be read
}

func (b *listedBundle) key() string { return "bundle " + b.file }

// listBundles returns the bundles of the GitRepos. If none is for this repository, it returns all that the repository has.
func (w *walk) listBundles() (all []*listedBundle) {
	own := false
	for _, o := range w.gitRepos {
		listed := w.bundlesOf(o)
		own = own || slices.ContainsFunc(listed, func(b *listedBundle) bool { return !isWithin(b.dir, otherSources) })
		all = append(all, listed...)
	}
	if len(w.Paths) > 0 {
		all = slices.DeleteFunc(all, func(b *listedBundle) bool { return !w.isInPaths(b.dir) })
		own = len(all) > 0
	}
	for _, file := range w.found.bundles {
		if !own && (len(w.Paths) == 0 || w.isInPaths(file)) {
			all = append(all, w.readBundle(&listedBundle{dir: path.Dir(file), file: file}, nil))
			w.importer.todo(GiveGitRepos, "no GitRepo says which clusters get the bundles, so all sites do")
		}
	}
	return all
}

func (w *walk) isInPaths(name string) bool {
	return slices.ContainsFunc(w.Paths, func(p Path) bool { return isWithin(name, path.Clean(p.Dir)) })
}

var wildcardPart = regexp.MustCompile(`[^/]*[*?\[{].*`)

func (w *walk) bundlesOf(o Object) (all []*listedBundle) {
	u := w.newUnit(nil, o, rancherGitRepo, nameOf(o.Data))
	u.app, u.site = nil, ""
	spec := u.review(fields.RancherGitRepo, get[Tree](o.Data, "spec"))
	url, revision := take[string](spec, "repo"), cmp.Or(textOf(take[any](spec, "revision")), textOf(take[any](spec, "branch")))
	patterns, driven, targets := takeTexts(spec, "paths"), take[[]any](spec, "bundles"), take[[]any](spec, "targets")
	forced := Tree{"namespace": take[string](spec, "targetNamespace"), "keepResources": take[bool](spec, "keepResources")}
	u.leftOver(spec)
	if len(targets) == 0 {
		targets = []any{Tree{"clusterGroup": "default"}}
	}
	add := func(root, dir, options string) {
		b := &listedBundle{
			dir: dir, file: cmp.Or(w.optionsIn(dir), path.Join(dir, "fleet.yaml")), gitRepo: u.name, targets: targets,
			workspace: cmp.Or(get[string](o.Data, "metadata.namespace"), defaultWorkspace), advice: advice{notes: slices.Clone(u.notes)},
		}
		b.name = bundleName(path.Join(u.name, strings.TrimPrefix(dir+"/", root+"/"), strings.TrimSuffix(options, path.Ext(options))))
		if options != "" {
			b.file = w.within(u, dir, options)
		}
		all = append(all, w.readBundle(b, forced))
	}
	for _, entry := range driven {
		root := w.locate(u, url, revision, get[string](entry, "base"))
		if dir := w.within(u, root, get[string](entry, "base")); dir != "" {
			add(root, dir, get[string](entry, "options"))
		}
	}
	if len(driven) > 0 {
		return all
	}
	if len(patterns) == 0 {
		patterns = []string{"."}
	}
	for _, pattern := range patterns {
		sample := path.Join(".", wildcardPart.ReplaceAllString(pattern, ""))
		if sample == "." && len(w.found.bundles) > 0 {
			sample = w.found.bundles[0]
		}
		if root := w.locate(u, url, revision, sample); root != "" {
			for _, dir := range w.bundleDirectories(u, path.Join(root, path.Clean("/"+pattern))) {
				if !slices.ContainsFunc(all, func(b *listedBundle) bool { return b.dir == dir }) {
					add(root, dir, "")
				}
			}
		}
	}
	return all
}

// bundleDirectories returns the directories of a pattern, which are bundles even without a fleet.yaml, and the bundles below them.
func (w *walk) bundleDirectories(u *unit, pattern string) (dirs []string) {
	starts, _ := fs.Glob(w.input, pattern) // an invalid pattern matches nothing
	if len(starts) == 0 {
		u.note("the path %s of GitRepo %s is left out, because it matches nothing", pattern, u.name)
	}
	for _, start := range starts {
		_ = fs.WalkDir(w.input, start, func(name string, e fs.DirEntry, err error) error { // Glob has found the start
			switch {
			case err != nil || !e.IsDir():
			case e.Name() == ".git" || name == otherSources:
				return fs.SkipDir
			case name == start || w.optionsIn(name) != "":
				dirs = append(dirs, name)
			}
			return err
		})
	}
	return dirs
}

// optionsIn returns the fleet.yaml of a directory, or "".
func (im *importer) optionsIn(dir string) string {
	for _, name := range []string{"fleet.yaml", "fleet.yml"} {
		if im.old.exists(dir, name) {
			return path.Join(dir, name)
		}
	}
	return ""
}

// readBundle adds the options. forced are those of the GitRepo, which win over all others.
func (w *walk) readBundle(b *listedBundle, forced Tree) *listedBundle {
	b.at, w.bundleFiles[b.file] = b.file, true
	if data, err := repo.ReadFile(w.input, b.file); err != nil {
		b.at = b.dir
	} else if _, bad := repo.ParseYAML(b.file, data); len(bad) > 0 {
		b.todo(Correct, "line %d: %s", bad[0].Line, bad[0].Text)
		return b
	}
	b.options = merge(b.reviewOptions(merge(w.read(b.file)...)), withoutEmpty(forced))
	for _, entry := range mappings(get[[]any](b.options, "targetCustomizations")) {
		if !isEmpty(forced["namespace"]) {
			delete(entry, "namespace")
		}
	}
	b.name = cmp.Or(take[string](b.options, "name"), b.name)
	return b
}

var notInRelease = regexp.MustCompile(`[^a-z0-9-]`)

// bundleName is Rancher Fleet's name for a path: one with other characters, or a long one, gets part of a checksum.
func bundleName(name string) string {
	const longest = 53
	if name = strings.ReplaceAll(name, "/", "-"); notInRelease.MatchString(name) {
		name = fmt.Sprintf("%s-%.4x", name, md5.Sum([]byte(name)))
	}
	if name = strings.Trim(notInName.ReplaceAllString(strings.ToLower(name), "-"), "-"); len(name) <= longest {
		return name
	}
	return strings.TrimSuffix(name[:longest-6], "-") + fmt.Sprintf("-%x", md5.Sum([]byte(name)))[:6]
}
