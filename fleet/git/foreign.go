package git

import (
	"context"
	"io"

	"github.com/go-git/go-git/v5/plumbing/storer"
)

// ReadPack stores a pack from another server below dir, within the same kinds of limits as a push, and returns its
// objects. They can be read until the caller removes dir.
func ReadPack(pack io.Reader, dir string, limits Limits) (storer.EncodedObjectStorer, error) {
	q, err := newQuarantine(dir)
	if err != nil {
		return nil, err
	}
	if err := new(Server).fill(context.Background(), q, pack, limits.withDefaults()); err != nil {
		return nil, err
	}
	return q.objects(), nil
}
