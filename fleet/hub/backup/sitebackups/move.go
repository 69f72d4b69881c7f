package sitebackups

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/backup"
)

// Fingerprint is Repositories with a digest of the names and sizes of all objects, by which a move compares two hubs.
func (s *Store) Fingerprint(ctx context.Context, site string) (wire.Digest, []backup.Summary, error) {
	objects, err := s.list(ctx, site, "")
	slices.SortFunc(objects, func(a, b backup.Object) int { return strings.Compare(a.Name, b.Name) })
	var text []byte
	for _, o := range objects {
		text = fmt.Appendf(text, "%s %d\n", o.Name, o.SizeBytes)
	}
	return wire.DigestOf(text), backup.Summarize(objects), err
}
