package imagestore

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/internal/objects"
)

// Tag describes a tag of one of the hub's own repositories.
type Tag struct {
	Repository, Name string
	Digest           digest.Digest
	Pushed           time.Time
	Released         bool // a release names the digest
}

// ListTags returns the tags of one repository or, for an empty name, of all, sorted by repository and tag.
func (s *Store) ListTags(ctx context.Context, name string) (tags []Tag, err error) {
	dir := repositoriesDir
	if name != "" {
		repo, err := s.Repository(name)
		if err = cmp.Or(err, repo.CheckWritable()); err != nil {
			return nil, err
		}
		dir = repo.tagKey("")
	}
	if err := s.Check(ctx); err != nil {
		return nil, err
	}
	released := newMarks(s)
	if _, err := released.addRoots(ctx); err != nil {
		return nil, err
	}
	err = s.backend.Walk(ctx, dir, func(o objects.Info) error {
		elements := strings.Split(o.Key, "/")
		if len(elements) != 4 || elements[2] != "tags" {
			return nil
		}
		d, err := s.readTag(ctx, o.Key)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		tags = append(tags, Tag{strings.ReplaceAll(elements[1], "+", "/"), elements[3], d, o.Modified, released.used[d]})
		return err
	})
	slices.SortFunc(tags, func(a, b Tag) int {
		return cmp.Or(cmp.Compare(a.Repository, b.Repository), cmp.Compare(a.Name, b.Name))
	})
	return tags, err
}
