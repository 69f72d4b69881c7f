package repo

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// maxHops is how many symbolic links one path may lead through, as on Linux.
const maxHops = 40

// linkedFS shows symbolic links as copies of their targets. It resolves them itself, so that the hub's Git tree and a
// checkout on disk give the same files, and no path leaves the repository.
type linkedFS struct {
	files   fs.FS
	targets map[string]string // by link, from the root; empty for a link that is left out
}

// followLinks makes the links that the walk has found part of l.files, and refuses those that cannot be followed.
func (l *loader) followLinks(links []string) {
	view := &linkedFS{files: l.files, targets: map[string]string{}}
	for _, name := range links {
		view.targets[name] = ""
		text, err := fs.ReadLink(l.files, name)
		target := path.Join(path.Dir(name), text)
		if err == nil && !path.IsAbs(text) && fs.ValidPath(target) && !slices.ContainsFunc(strings.Split(target, "/"), hidden) {
			view.targets[name] = target
		}
	}
	for _, name := range links {
		actual, err := view.resolve("stat", name)
		if err == nil {
			_, err = fs.Stat(l.files, actual)
		}
		switch {
		case err == nil && !under(name, actual):
			continue
		case isProse(name): // vendored directories often link to their project's README or LICENSE
			l.layout.warn(name, "is a symbolic link to no file of the repository, and is left out", "delete it")
		default:
			l.add(name, 0, "", "is a symbolic link: only plain files are allowed, and links to files or other directories of the repository",
				"replace it by a copy of what it stands for")
		}
		view.targets[name] = ""
	}
	l.files = view
}

// resolve returns the path without links.
func (v *linkedFS) resolve(op, name string) (string, error) {
	actual := name
	for hops, end := 0, 0; end < len(actual); {
		if i := strings.IndexByte(actual[end+1:], '/'); i >= 0 {
			end += i + 1
		} else {
			end = len(actual)
		}
		target, isLink := v.targets[actual[:end]]
		switch {
		case !isLink:
		case target == "":
			return "", &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
		case hops == maxHops:
			return "", &fs.PathError{Op: op, Path: name, Err: errors.New("symbolic links go in a circle")}
		default:
			actual, end, hops = target+actual[end:], 0, hops+1
		}
	}
	return actual, nil
}

// Open implements fs.FS.
func (v *linkedFS) Open(name string) (fs.File, error) {
	actual, err := v.resolve("open", name)
	if err != nil {
		return nil, err
	}
	return v.files.Open(actual)
}

// Stat implements fs.StatFS.
func (v *linkedFS) Stat(name string) (fs.FileInfo, error) {
	actual, err := v.resolve("stat", name)
	if err != nil {
		return nil, err
	}
	info, err := fs.Stat(v.files, actual)
	if err != nil {
		return nil, err
	}
	return renamed{info, path.Base(name)}, nil
}

// ReadDir implements fs.ReadDirFS.
func (v *linkedFS) ReadDir(name string) ([]fs.DirEntry, error) {
	actual, err := v.resolve("readdir", name)
	if err != nil {
		return nil, err
	}
	entries, err := fs.ReadDir(v.files, actual)
	if err != nil {
		return nil, err
	}
	var shown []fs.DirEntry
	for _, e := range entries {
		file := path.Join(actual, e.Name())
		switch target, isLink := v.targets[file]; {
		case !isLink:
			shown = append(shown, e)
		case target != "":
			info, err := v.Stat(file)
			if err != nil {
				return nil, err
			}
			shown = append(shown, fs.FileInfoToDirEntry(info))
		}
	}
	return shown, nil
}

type renamed struct {
	fs.FileInfo
	name string
}

func (r renamed) Name() string { return r.name }
