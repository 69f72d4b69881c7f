package hostupdate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/draft"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	kindMembers sites.Kind       = "host-update"
	format      versioned.Format = 1
)

func (c *Controller) load(ctx context.Context) error {
	if c.members != nil {
		return nil
	}
	bodies, err := c.Sites.Objects(ctx, kindMembers)
	c.members = map[string]*membership{}
	for _, body := range bodies {
		m := &membership{}
		err = errors.Join(err, format.Check("the sites of a host update", body), json.Unmarshal(body, m))
		c.members[m.ID] = m
	}
	return err
}

// choose reads the fleet's strategy and cohorts, and chooses the sites and waves of a new update.
func (c *Controller) choose(ctx context.Context, u *api.HostUpdate, all []*api.Site) (*membership, error) {
	cohorts, err := cohort.Read(ctx, c.Objects)
	if err != nil {
		return nil, err
	}
	if c.Catalog.Newest() == "" { // the fleet's waves must not be missed just after a start
		releases, err := c.Objects.Resource(objects.Releases).List(ctx, metav1.ListOptions{Limit: 1})
		if err != nil || len(releases.Items) > 0 {
			return nil, errors.Join(errors.New("the hub has not read its releases yet"), err)
		}
	}
	var strategy api.RolloutSpec
	if release := c.Catalog.Newest(); release != "" && u.Spec.Site == "" {
		fleet, err := c.Catalog.Fleet(ctx, release)
		if err != nil {
			return nil, fmt.Errorf("read the fleet's waves: %w", err)
		}
		strategy = draft.SpecOf(fleet.Strategy)
		strategy.Release = release
	}
	return newMembership(u, all, strategy, cohorts)
}

// add stores the new membership last, so that a crash leaves no site in two updates.
func (c *Controller) add(ctx context.Context, m *membership, name string, all map[string]*api.Site) error {
	for _, older := range c.members {
		if older.cede(m, name, all) {
			if err := c.save(ctx, older); err != nil {
				return err
			}
		}
	}
	c.members[m.ID] = m
	return c.save(ctx, m)
}

func (c *Controller) save(ctx context.Context, m *membership) error {
	return c.Sites.ChangeObject(ctx, kindMembers, m.ID, func([]byte) ([]byte, error) { return format.Marshal(m) })
}

// forget deletes the memberships of deleted updates.
func (c *Controller) forget(ctx context.Context, updates []api.HostUpdate) error {
	for id := range c.members {
		if !slices.ContainsFunc(updates, func(u api.HostUpdate) bool { return string(u.UID) == id }) {
			if err := c.Sites.DeleteObject(ctx, kindMembers, id); err != nil {
				return err
			}
			delete(c.members, id)
		}
	}
	return nil
}
