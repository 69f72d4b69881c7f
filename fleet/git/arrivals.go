package git

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/object"
)

// ErrHistory marks a hook's refusal of a commit other than the newest. Pull then takes the newest commit by itself.
var ErrHistory = errors.New("the history is refused")

// Pulled reports whether the commits come from a remote, where nobody can be asked to amend them.
func (p Push) Pulled() bool { return p.pulled }

// Arrival is a commit that the repository does not have yet, or a file or directory that a tag names.
type Arrival struct {
	Hash string
	// Changed has the paths of the files whose content is new to the repository.
	Changed []string
	// Replaced has the content of the files that the commit changes or deletes. It is read on demand.
	Replaced []File

	push *Push
	root *object.Tree // nil for a tag of a file
	file plumbing.Hash
}

// File is one version of a file.
type File struct {
	Path string
	Read func() ([]byte, error)
}

// ReadFile reads a file of the commit. Errors: fs.ErrNotExist.
func (a *Arrival) ReadFile(name string) ([]byte, error) {
	if a.root == nil {
		if name != a.Changed[0] {
			return nil, fs.ErrNotExist
		}
		return a.push.readBlob(a.file)
	}
	entry, err := a.root.FindEntry(name)
	if err != nil || !entry.Mode.IsFile() { // the checker has seen that all objects are there
		return nil, fs.ErrNotExist
	}
	return a.push.readBlob(entry.Hash)
}

func (p *Push) readBlob(hash plumbing.Hash) ([]byte, error) {
	blob, err := object.GetBlob(p.objects, hash)
	if err != nil {
		return nil, fmt.Errorf("read file %s: %w", hash, err)
	}
	r, err := blob.Reader()
	if err != nil {
		return nil, fmt.Errorf("read file %s: %w", hash, err)
	}
	defer func() { _ = r.Close() }() // only read
	return io.ReadAll(io.LimitReader(r, maxParsedBytes))
}

// Arrivals visits what an update brings, the newest commit first. Paths are relative to dir, and files outside it are left
// out. The cost follows the changes, not the size of the repository. Commits in seen are skipped, and the visited ones are
// added. Only PreReceive may call it.
func (p Push) Arrivals(ctx context.Context, u Update, dir string, seen map[string]bool, visit func(*Arrival) error) error {
	for queue := []plumbing.Hash{plumbing.NewHash(u.New)}; len(queue) > 0; queue = queue[1:] {
		hash := queue[0]
		if hash.IsZero() || seen[hash.String()] || p.stored.HasEncodedObject(hash) == nil {
			continue
		}
		seen[hash.String()] = true
		o, err := object.GetObject(p.objects, hash)
		if err != nil {
			return fmt.Errorf("read %s: %w", hash, err)
		}
		a := &Arrival{Hash: hash.String(), push: &p}
		var parents []plumbing.Hash
		switch o := o.(type) {
		case *object.Tag:
			queue = append(queue, o.Target)
			continue
		case *object.Blob:
			a.Changed, a.file = []string{path.Base(u.Ref)}, hash
		case *object.Tree:
			a.root = o
		case *object.Commit:
			if parents = []plumbing.Hash{plumbing.NewHash(u.Old)}; hash != p.shallow {
				parents, queue = o.ParentHashes, append(queue, o.ParentHashes...)
			}
			if a.root, err = p.directory(hash, dir); err != nil {
				return err
			}
		}
		if err := a.compare(ctx, parents, dir); err != nil {
			return err
		}
		if err := visit(a); err != nil {
			return err
		}
	}
	return nil
}

// directory returns a directory of a commit, which is empty if the commit lacks it.
func (p *Push) directory(commit plumbing.Hash, dir string) (*object.Tree, error) {
	if commit.IsZero() {
		return &object.Tree{}, nil
	}
	c, err := object.GetCommit(p.objects, commit)
	if err != nil {
		return nil, fmt.Errorf("read commit %s: %w", commit, err)
	}
	root, err := c.Tree()
	if err != nil || dir == "" {
		return root, err
	}
	if root, err = root.Tree(dir); err != nil { // missing, or a file
		return &object.Tree{}, nil //nolint:nilerr // the checker has seen that all objects are there
	}
	return root, nil
}

func (a *Arrival) compare(ctx context.Context, parents []plumbing.Hash, dir string) error {
	if a.root == nil {
		return nil
	}
	d := difference{Arrival: a, entriesLeft: 4 * maxTreeEntries}
	var before [][]object.TreeEntry
	for _, parent := range parents {
		tree, err := a.push.directory(parent, dir)
		if err != nil {
			return err
		}
		before = append(before, tree.Entries)
	}
	return d.walk(ctx, "", a.root.Entries, slices.Concat(before...))
}

// difference compares a commit with all its parents at once, so that a merge changes only what none of them has.
type difference struct {
	*Arrival
	entriesLeft int // a few objects can stand for very many files
}

func (d *difference) walk(ctx context.Context, dir string, after, before []object.TreeEntry) error {
	if d.entriesLeft -= len(after) + len(before); d.entriesLeft < 0 {
		return errTooManyEntries
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("the push took too long, or was given up: %w", err)
	}
	had, same := make(map[object.TreeEntry]bool, len(before)), make(map[string]bool, len(after))
	for _, e := range before {
		had[e] = true
	}
	type versions struct{ after, before []object.TreeEntry }
	var names []string
	below := map[string]*versions{}
	descend := func(e object.TreeEntry, isAfter bool) error {
		tree, err := object.GetTree(d.push.objects, e.Hash)
		if err != nil {
			return fmt.Errorf("read folder %s: %w", e.Name, err)
		}
		if below[e.Name] == nil {
			below[e.Name], names = &versions{}, append(names, e.Name)
		}
		if v := below[e.Name]; isAfter {
			v.after = tree.Entries
		} else {
			v.before = append(v.before, tree.Entries...)
		}
		return nil
	}
	for _, e := range after {
		switch same[e.Name] = had[e]; {
		case had[e]:
		case e.Mode == filemode.Dir:
			if err := descend(e, true); err != nil {
				return err
			}
		case e.Mode.IsFile() && d.push.stored.HasEncodedObject(e.Hash) != nil:
			d.Changed = append(d.Changed, path.Join(dir, e.Name))
		}
	}
	for _, e := range before {
		switch {
		case same[e.Name]:
		case e.Mode == filemode.Dir:
			if err := descend(e, false); err != nil {
				return err
			}
		case e.Mode.IsFile():
			d.Replaced = append(d.Replaced, File{path.Join(dir, e.Name), func() ([]byte, error) { return d.push.readBlob(e.Hash) }})
		}
	}
	for _, name := range names {
		if err := d.walk(ctx, path.Join(dir, name), below[name].after, below[name].before); err != nil {
			return err
		}
	}
	return nil
}
