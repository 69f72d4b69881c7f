package git

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/filemode"
	"github.com/go-git/go-git/v5/plumbing/format/packfile"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
	"github.com/go-git/go-git/v5/storage/memory"
)

// GraftFolder is the directory into which Compose puts the trees of other repositories.
const GraftFolder = ".teams"

// maxGraftEntries bounds GraftFolder apart from the other files, so that neither can crowd out the other.
const maxGraftEntries = 3 * maxTreeEntries

// Subtree names a directory of a commit; the root if Dir is empty.
type Subtree struct{ Repo, Commit, Dir string }

// Composition is a tree that is made of several. GraftFolder replaces the directory of that name in Root.
type Composition struct {
	Root   Subtree
	Grafts map[string]Subtree // by name in GraftFolder
	Files  map[string][]byte  // by name in GraftFolder
}

// Compose stores a composition as a commit in a repository that nobody pushes to, and returns the commit. The commit has
// no parent, author or time of its own, so equal compositions give the same hash on every server.
func (s *Server) Compose(ctx context.Context, name string, c Composition) (string, error) {
	if err := s.Create(name); err != nil {
		return "", err
	}
	lock := s.lock(name)
	lock.Lock()
	defer lock.Unlock()
	repo, err := s.open(name)
	if err != nil {
		return "", err
	}
	w := &composer{server: s, has: repo.objects, added: memory.NewStorage()}
	tree, err := w.tree(c)
	if err != nil {
		return "", fmt.Errorf("compose a commit: %w", err)
	}
	commit, err := w.commit(tree, "Composed release\n")
	if err != nil {
		return "", err
	}
	// A second commit chains all composed ones to the branch, because only what a ref leads to can be fetched.
	head := repo.refs[DefaultBranch]
	next, err := w.commit(tree, "Index\n", slices.DeleteFunc([]plumbing.Hash{head, commit}, plumbing.Hash.IsZero)...)
	if err != nil {
		return "", err
	}
	q, err := newQuarantine(filepath.Join(repo.dir, quarantineFolder))
	if err != nil {
		return "", err
	}
	defer q.remove()
	if _, err := q.pack(w.added, slices.Collect(maps.Keys(w.added.Objects))); err != nil {
		return "", fmt.Errorf("store a composed commit: %w", err)
	}
	update := Update{Ref: DefaultBranch, Old: noZero(head.String()), New: next.String()}
	if err := s.commit(ctx, repo, Push{Repo: name, Updates: []Update{update}}, q); err != nil {
		return "", err
	}
	if err := s.tidy(repo, time.Now()); err != nil {
		s.cfg.Log.Warn("packs were not joined", "repo", name, "err", err)
	}
	return commit.String(), nil
}

// composer collects the objects that a repository lacks for a composition.
type composer struct {
	server *Server
	has    storer.EncodedObjectStorer
	added  *memory.Storage
}

func (w *composer) tree(c Composition) (plumbing.Hash, error) {
	var grafts []object.TreeEntry
	for name, from := range c.Grafts {
		objects, tree, err := w.find(from)
		if err == nil {
			err = w.copy(objects, tree.Hash, filemode.Dir)
		}
		if err != nil {
			return plumbing.ZeroHash, fmt.Errorf("%s: %w", name, err)
		}
		grafts = append(grafts, object.TreeEntry{Name: name, Mode: filemode.Dir, Hash: tree.Hash})
	}
	for name, data := range c.Files {
		blob := &plumbing.MemoryObject{}
		blob.SetType(plumbing.BlobObject)
		_, _ = blob.Write(data) // into memory
		hash, err := w.added.SetEncodedObject(blob)
		if err != nil {
			return hash, err
		}
		grafts = append(grafts, object.TreeEntry{Name: name, Mode: filemode.Regular, Hash: hash})
	}
	grafted, err := w.directory(grafts)
	if err != nil {
		return grafted, err
	}
	objects, root, err := w.find(c.Root)
	if err != nil {
		return plumbing.ZeroHash, err
	}
	entries := slices.DeleteFunc(slices.Clone(root.Entries), func(e object.TreeEntry) bool { return e.Name == GraftFolder })
	for _, e := range entries {
		if err := w.copy(objects, e.Hash, e.Mode); err != nil {
			return plumbing.ZeroHash, err
		}
	}
	return w.directory(append(entries, object.TreeEntry{Name: GraftFolder, Mode: filemode.Dir, Hash: grafted}))
}

func (w *composer) find(at Subtree) (storer.EncodedObjectStorer, *object.Tree, error) {
	repo, err := w.server.open(at.Repo)
	if err != nil {
		return nil, nil, err
	}
	commit, err := object.GetCommit(repo.objects, plumbing.NewHash(at.Commit))
	if err != nil {
		return nil, nil, fmt.Errorf("read commit %s of %s: %w", at.Commit, at.Repo, err)
	}
	tree, err := commit.Tree()
	if err == nil && at.Dir != "" {
		tree, err = tree.Tree(at.Dir)
	}
	return repo.objects, tree, err
}

// copy adds an object and all below it. A repository that has a directory has its files, since packs arrive whole.
func (w *composer) copy(from storer.EncodedObjectStorer, hash plumbing.Hash, mode filemode.FileMode) error {
	if mode == filemode.Submodule || w.added.HasEncodedObject(hash) == nil || w.has.HasEncodedObject(hash) == nil {
		return nil
	}
	o, err := from.EncodedObject(plumbing.AnyObject, hash)
	if err == nil {
		_, err = w.added.SetEncodedObject(o)
	}
	if err != nil || mode != filemode.Dir {
		return err
	}
	tree, err := object.DecodeTree(from, o)
	if err != nil {
		return err
	}
	for _, e := range tree.Entries {
		if err := w.copy(from, e.Hash, e.Mode); err != nil {
			return err
		}
	}
	return nil
}

func (w *composer) directory(entries []object.TreeEntry) (plumbing.Hash, error) {
	key := func(e object.TreeEntry) string { // Git sorts a directory as if its name ended in a slash
		if e.Mode == filemode.Dir {
			return e.Name + "/"
		}
		return e.Name
	}
	slices.SortFunc(entries, func(a, b object.TreeEntry) int { return cmp.Compare(key(a), key(b)) })
	return w.add(&object.Tree{Entries: entries})
}

func (w *composer) commit(tree plumbing.Hash, message string, parents ...plumbing.Hash) (plumbing.Hash, error) {
	hub := object.Signature{Name: "atoll", Email: "hub@atoll.invalid", When: time.Unix(0, 0).UTC()}
	return w.add(&object.Commit{Author: hub, Committer: hub, Message: message, TreeHash: tree, ParentHashes: parents})
}

func (w *composer) add(o object.Object) (plumbing.Hash, error) {
	encoded := &plumbing.MemoryObject{}
	if err := o.Encode(encoded); err != nil {
		return plumbing.ZeroHash, err
	}
	return w.added.SetEncodedObject(encoded)
}

// pack writes objects into the quarantine as one pack, and returns its checksum.
func (q *quarantine) pack(objects storer.EncodedObjectStorer, hashes []plumbing.Hash) (plumbing.Hash, error) {
	path := filepath.Join(q.dir, "incoming")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_EXCL, 0o600)
	if err != nil {
		return plumbing.ZeroHash, err
	}
	defer func() { _ = f.Close() }() // synced below
	sum, err := packfile.NewEncoder(f, withoutDeltaCycles(objects), false).Encode(hashes, window(objects, hashes))
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		return sum, err
	}
	return sum, q.index(f, path)
}
