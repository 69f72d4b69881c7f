package git

import (
	"errors"
	"fmt"
	"io"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/storer"
)

// Signature returns a commit's armored signature, which is empty if there is none, and the bytes that it covers.
func (s *Server) Signature(name, hash string) (signature, signed []byte, err error) {
	r, err := s.open(name)
	if err != nil {
		return nil, nil, err
	}
	return readSignature(r.objects, hash)
}

// Signature is Server.Signature for the commits of a push. Only PreReceive may call it.
func (p Push) Signature(hash string) (signature, signed []byte, err error) {
	return readSignature(p.objects, hash)
}

func readSignature(objects storer.EncodedObjectStorer, hash string) (signature, signed []byte, err error) {
	commit, err := object.GetCommit(objects, plumbing.NewHash(hash))
	if err != nil {
		return nil, nil, fmt.Errorf("read commit %s: %w", hash, err)
	}
	var unsigned plumbing.MemoryObject
	if err := commit.EncodeWithoutSignature(&unsigned); err != nil {
		return nil, nil, fmt.Errorf("read commit %s: %w", hash, err)
	}
	r, err := unsigned.Reader()
	if err != nil {
		return nil, nil, err
	}
	signed, err = io.ReadAll(r)
	return []byte(commit.PGPSignature), signed, err
}

// FastForwards reports whether the old commit of an update is an ancestor of the new one. History that was not pulled
// proves nothing, so a gap in it gives false. Only PreReceive may call it.
func (p Push) FastForwards(u Update) (bool, error) {
	if p.follows {
		return true, nil
	}
	old := plumbing.NewHash(u.Old)
	queue, seen := []plumbing.Hash{plumbing.NewHash(u.New)}, map[plumbing.Hash]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		hash := queue[0]
		if hash == old {
			return true, nil
		}
		if seen[hash] {
			continue
		}
		seen[hash] = true
		switch commit, err := object.GetCommit(p.objects, hash); {
		case err == nil:
			queue = append(queue, commit.ParentHashes...)
		case !errors.Is(err, plumbing.ErrObjectNotFound):
			return false, fmt.Errorf("read commit %s: %w", hash, err)
		}
	}
	return false, nil
}
