package git

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// shallowPrefix begins the hidden refs that mark commits which were pulled without their parents. As refs, the marks
// change atomically with the branch and reach replicas and backups with it. validRef keeps pushes away from them.
const shallowPrefix = "refs/shallow/"

func shallowRef(commit plumbing.Hash) string { return shallowPrefix + commit.String() }

// isShallow reports whether the repository's history ends at a commit.
func (r *repository) isShallow(commit plumbing.Hash) bool {
	_, ok := r.refs[shallowRef(commit)]
	return ok
}

// shallowCommits lists the commits at which history ends.
func shallowCommits(refs map[string]plumbing.Hash) []plumbing.Hash {
	var commits []plumbing.Hash
	for name, commit := range refs {
		if strings.HasPrefix(name, shallowPrefix) {
			commits = append(commits, commit)
		}
	}
	plumbing.HashesSort(commits)
	return commits
}

// publicRefs lists the names of the refs that clients see, sorted.
func (r *repository) publicRefs() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.refs)), func(name string) bool { return strings.HasPrefix(name, shallowPrefix) })
}

// tips lists the objects that the public refs name.
func (r *repository) tips() []plumbing.Hash {
	var objects []plumbing.Hash
	for _, name := range r.publicRefs() {
		objects = append(objects, r.refs[name])
	}
	return objects
}

// writeShallowFile keeps the repository readable for git itself. This package never reads the file.
func writeShallowFile(dir string, refs map[string]plumbing.Hash) error {
	var text []byte
	for _, commit := range shallowCommits(refs) {
		text = append(text, commit.String()+"\n"...)
	}
	if text == nil {
		return nil
	}
	return atomicfile.Write(filepath.Join(dir, "shallow"), text, 0o600)
}
