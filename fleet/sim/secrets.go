package sim

import (
	"context"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Secrets fetches one site's desired state, and decrypts its secrets, which simulated sites otherwise skip.
func (s *Sim) Secrets(ctx context.Context, name string) (all []secrets.Value, err error) {
	sites := s.allSites()
	i := slices.IndexFunc(sites, func(t *site) bool { return t.name == name })
	if i < 0 {
		return nil, fmt.Errorf("there is no simulated site %s", name)
	}
	want, _, err := sites[i].desired(ctx, wire.Welcome{})
	if err != nil {
		return nil, err
	}
	key := sites[i].id.Seal
	if len(want.JoinedSecrets) > 0 {
		if err := secrets.Split(nil, want, key); err != nil {
			return nil, err
		}
	}
	for _, a := range want.Apps {
		if len(a.Secrets) == 0 {
			continue
		}
		values, err := secrets.Unseal(a.Secrets, key, name, a.Bundle)
		if err != nil {
			return nil, fmt.Errorf("app %s: %w", a.Name, err)
		}
		all = append(all, values...)
	}
	return all, nil
}
