package git

import (
	"errors"
	"fmt"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
)

// mergeBaseDepth is how many commits back a merged branch is expected to have forked. Reading all history would make
// every merge slower than the one before.
const mergeBaseDepth = 2000

// Between lists up to limit ancestors of head that old, which may be empty, does not contain, nearest first. History
// that was not pulled is left out. A branch that forked thousands of commits ago may add commits that old contains.
func (s *Server) Between(name, old, head string, limit int) ([]string, error) {
	r, err := s.open(name)
	if err != nil {
		return nil, err
	}
	return between(r.objects, plumbing.NewHash(old), plumbing.NewHash(head), limit)
}

// Between is Server.Between for an update of a push. Only PreReceive may call it.
func (p Push) Between(u Update, limit int) ([]string, error) {
	return between(p.objects, plumbing.NewHash(u.Old), plumbing.NewHash(u.New), limit)
}

func between(objects storer.EncodedObjectStorer, old, head plumbing.Hash, limit int) ([]string, error) {
	found, err := walkCommits(objects, head, map[plumbing.Hash]bool{old: true}, limit+1)
	if err != nil || len(found) <= 1 { // a single commit on top of old needs no look at old's history
		return nil, err
	}
	known := map[plumbing.Hash]bool{}
	if _, err := walkCommits(objects, old, known, mergeBaseDepth); err != nil {
		return nil, err
	}
	found, err = walkCommits(objects, head, known, limit+1)
	return found[min(1, len(found)):], err
}

// walkCommits lists up to limit commits breadth first, stops at those in seen, and adds the listed ones to seen.
func walkCommits(objects storer.EncodedObjectStorer, from plumbing.Hash, seen map[plumbing.Hash]bool, limit int) ([]string, error) {
	var found []string
	for queue := []plumbing.Hash{from}; len(queue) > 0 && len(found) < limit; queue = queue[1:] {
		hash := queue[0]
		if seen[hash] {
			continue
		}
		seen[hash] = true
		switch commit, err := object.GetCommit(objects, hash); {
		case err == nil:
			found, queue = append(found, hash.String()), append(queue, commit.ParentHashes...)
		case !errors.Is(err, plumbing.ErrObjectNotFound):
			return nil, fmt.Errorf("read commit %s: %w", hash, err)
		}
	}
	return found, nil
}
