package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/link/content"
)

// UpgradeApps returns the apps of a release that have a ClusterVersion.
func (c *Catalog) UpgradeApps(ctx context.Context, release string) (map[string]bool, error) {
	bundles, err := c.BundlesReader(ctx)(release)
	if err != nil {
		return nil, err
	}
	c.upgradesMu.Lock()
	defer c.upgradesMu.Unlock()
	apps, read := map[string]bool{}, map[string]bool{}
	for app, digests := range bundles {
		for _, digest := range digests {
			upgrades, known := c.upgrades[digest]
			if !known {
				if upgrades, err = c.hasClusterVersion(wire.Digest(digest)); err != nil {
					return nil, fmt.Errorf("read app %s of %s: %w", app, release, err)
				}
			}
			if read[digest] = upgrades; upgrades {
				apps[app] = true
			}
		}
	}
	c.upgrades = read
	return apps, nil
}

func (c *Catalog) hasClusterVersion(digest wire.Digest) (bool, error) {
	data, err := c.cfg.Blobs.Read(digest)
	if errors.Is(err, content.ErrNotFound) || errors.Is(err, content.ErrDamaged) {
		return false, nil // no site can fetch this bundle either
	}
	if err != nil {
		return false, err
	}
	upgrade, err := skew.UpgradeIn(data)
	return upgrade.Exists(), err
}
