package git

import (
	"io"

	"github.com/go-git/go-git/v5/plumbing"
	"k8s.io/utils/lru"
)

const (
	smallBlobBytes = 1 << 10
	smallBlobCount = 1 << 14
)

// smallBlobs keeps a repository's small files between requests. Every push reads all site files, and opening a pack and
// resolving deltas for each one costs far more than copying its bytes.
type smallBlobs struct{ byHash *lru.Cache }

func newSmallBlobs() smallBlobs { return smallBlobs{lru.New(smallBlobCount)} }

func (s smallBlobs) get(hash plumbing.Hash) (plumbing.EncodedObject, bool) {
	value, _ := s.byHash.Get(hash)
	blob, found := value.(plumbing.EncodedObject)
	return blob, found
}

// keep returns a cached copy of a small blob, and any other object as it is.
func (s smallBlobs) keep(object plumbing.EncodedObject) (plumbing.EncodedObject, error) {
	if object.Type() != plumbing.BlobObject || object.Size() > smallBlobBytes {
		return object, nil
	}
	content, err := object.Reader()
	if err != nil {
		return nil, err
	}
	defer func() { _ = content.Close() }()
	data, err := io.ReadAll(content)
	if err != nil {
		return nil, err
	}
	blob := &plumbing.MemoryObject{}
	blob.SetType(plumbing.BlobObject)
	_, err = blob.Write(data)
	if err != nil {
		return nil, err
	}
	s.byHash.Add(blob.Hash(), blob) // Hash stores its result, so concurrent readers write nothing
	return blob, nil
}
