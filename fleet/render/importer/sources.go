package importer

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/helm/chartpackage"
	"github.com/atollhq/atoll/fleet/render/layerfs"
	"github.com/atollhq/atoll/internal/prose"
)

// otherSources is the directory of the input in which other repositories appear.
const otherSources = "_sources"

var (
	beforeHost = regexp.MustCompile(`^([a-z+]+://)?([^@/]+@)?`)
	// sshHost has a port of its own, and at GitHub, GitLab and Bitbucket a second name for port 443.
	sshHost = regexp.MustCompile(`^ssh://(?:[^@/]+@)?(?:ssh\.|altssh\.)?([^:/]+):\d+/`)
)

// sameURL holds for the HTTPS and the SSH address of one repository.
func sameURL(a, b string) bool {
	plain := func(url string) string {
		url = strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(url), "/"), ".git")
		return strings.ReplaceAll(beforeHost.ReplaceAllString(sshHost.ReplaceAllString(url, "$1/"), ""), ":", "/")
	}
	return plain(a) == plain(b)
}

// locate returns the directory of the input that has a revision of a repository, or "" after a task. inside is a path
// that the caller will read there.
func (w *walk) locate(u *unit, url, revision, inside string) string {
	if w.isOwn(url, revision, inside) {
		return "."
	}
	shown := withoutLogin(url)
	for _, given := range slices.Backward(slices.Sorted(maps.Keys(w.Sources))) { // those with a revision first
		address, of, _ := strings.Cut(given, "#")
		if sameURL(address, url) && cmp.Or(of, w.revisions[given], cmp.Or(revision, "HEAD")) == cmp.Or(revision, "HEAD") {
			w.revisions[given] = cmp.Or(revision, "HEAD")
			return w.mount(given, shown, w.Sources[given])
		}
	}
	if strings.HasPrefix(url, "oci://") || !strings.Contains(url, ":") {
		u.todo(GiveSource, "%s is not a Git repository", shown)
		return ""
	}
	files, commit, err := w.Git(url, cmp.Or(revision, "HEAD"))
	if err != nil {
		u.todo(GiveSource, "the files of %s#%s are missing: %s", shown, cmp.Or(revision, "HEAD"), withoutLogin(err.Error()))
		return ""
	}
	u.note("the files of %s are copied as of commit %s, and later commits there do not arrive", shown, prose.ShortCommit(commit))
	return w.mount(url+"@"+commit, shown, files)
}

// isOwn reports whether the input is that revision of a repository. Without Git's own record of that, the input is taken
// for the first repository of which it has a directory, and for the default branch unless no object follows that.
func (w *walk) isOwn(url, revision, inside string) bool {
	if len(w.ownURLs) == 0 && path.Join(".", inside) != "." && w.exists(path.Join(".", inside)) {
		w.ownURLs = []string{url}
	}
	if !slices.ContainsFunc(w.ownURLs, func(own string) bool { return sameURL(own, url) }) {
		return false
	}
	revision = strings.TrimPrefix(revision, "refs/heads/")
	isMain := func(branch string) bool { return branch == "main" || branch == "master" }
	if revision == "" || revision == "HEAD" {
		if !isMain(cmp.Or(w.ownRevision, "main")) {
			w.importer.todo(Compare, "the files of %s stand for the default branch too", w.ownRevision)
		}
		return true
	}
	if w.ownRevision == "" && (isMain(revision) || !w.found.namesMain) {
		w.ownRevision = revision
	}
	return revision == w.ownRevision
}

func (w *walk) mount(key, url string, files fs.FS) string {
	if w.mounted[key] == "" {
		name := validName(strings.TrimSuffix(path.Base(strings.TrimSuffix(url, "/")), ".git"))
		dir := path.Join(otherSources, name)
		for n := 2; w.exists(dir); n++ {
			dir = path.Join(otherSources, fmt.Sprint(name, "-", n))
		}
		w.mounted[key] = dir
		w.input.mount(dir, files)
	}
	return w.mounted[key]
}

// within returns a path of the source at root, or "" after a task. No path leads out of its source.
func (w *walk) within(u *unit, root, inside string) string {
	if root == "" {
		return ""
	}
	dir := path.Join(root, path.Clean("/"+inside))
	if !w.exists(dir) {
		u.todo(Correct, "there is no %s", dir)
		return ""
	}
	return dir
}

// unpack adds a packaged chart to the input, and returns its directory, or "" after a task.
func (w *walk) unpack(u *unit, packed []byte) string {
	files, err := chartpackage.Open(packed)
	if err != nil {
		u.todo(Correct, "the packaged chart cannot be read: %v", err)
		return ""
	}
	unpacked := layerfs.New(nil)
	for _, f := range files {
		unpacked.Add(f.Name, f.Data)
	}
	return w.mount(string(packed), u.name, unpacked)
}

// pinArchive does the task of a chart that is a file, if that file can be downloaded.
func (w *walk) pinArchive(u *unit) {
	if u.app == nil || u.app.Archive.URL == "" {
		return
	}
	if data, err := w.Download(u.app.Archive.URL); err == nil {
		u.app.Archive.Checksum = fmt.Sprintf("sha256:%x", sha256.Sum256(data))
		u.tasks = slices.DeleteFunc(u.tasks, func(t task) bool { return t.Try == string(Checksum) })
	}
}
