package sites

import (
	"context"
	"fmt"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// AssignedApps returns which bundle each app of each site is to run. valuesAt holds only one site's values
// in decoded form, and must not be called concurrently.
func (s *Store) AssignedApps(ctx context.Context) (
	digests map[string]map[string]wire.Digest, valuesAt func(site, app string) map[string]any, err error,
) {
	encoded := map[string]string{} // by site; the texts are those of the cached records
	digests, err = s.eachAssigned(ctx, func(site, own string) error {
		encoded[site] = own
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	var current string
	var reader valuesReader
	return digests, func(site, app string) map[string]any {
		if site != current {
			current, reader = site, valuesReader{text: encoded[site], decoded: reader.decoded[:0]}
		}
		return reader.values(app) // damaged values count as changed, and the release replaces them
	}, nil
}

// eachAssigned calls decode with the encoded variables of every site that has an assignment. It returns
// the sites' bundles by app, in maps that sites share.
func (s *Store) eachAssigned(ctx context.Context, decode func(site, own string) error) (
	map[string]map[string]wire.Digest, error,
) {
	digests, byVector := map[string]map[string]wire.Digest{}, map[string]map[string]wire.Digest{}
	err := s.eachRecord(ctx, nil, true, func(r *record) error {
		name, row := r.site.Name, &r.details.desired
		if !row.exists() {
			return nil
		}
		apps, err := s.db.vector(ctx, s.db, row.vector)
		if err != nil {
			return err
		}
		if byVector[row.vector] == nil {
			byVector[row.vector] = make(map[string]wire.Digest, len(apps))
			for _, a := range apps {
				byVector[row.vector][a.Name] = a.Bundle
			}
		}
		digests[name] = byVector[row.vector]
		if err := decode(name, row.own); err != nil {
			return fmt.Errorf("what site %s is to run: its row is damaged: %w", name, err)
		}
		return nil
	})
	return digests, err
}
