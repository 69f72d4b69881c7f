package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/cohort"
)

// A release keeps the cohorts that it was made with. One edit of a cohort can add an app to thousands of sites or
// remove it from them, so the edit waits for the next release, whose plan shows it and whose waves apply it.

// kindCohorts has one row per release: a map from name to api.CohortSpec.
const kindCohorts sites.Kind = "cohorts"

// Cohorts returns the cohorts of a release.
func (c *Catalog) Cohorts(ctx context.Context, release string) (cohort.Set, error) {
	body, err := c.cfg.Sites.Object(ctx, kindCohorts, release)
	if errors.Is(err, sites.ErrNotFound) {
		return cohort.Read(ctx, c.cfg.Objects) // there is no release yet, or an older hub made it
	}
	var specs map[string]api.CohortSpec
	if err == nil {
		err = json.Unmarshal(body, &specs)
	}
	if err != nil {
		return nil, fmt.Errorf("look up the cohorts of %s: %w", release, err)
	}
	var all cohort.Set
	for name, spec := range specs {
		all = append(all, cohort.New(name, spec))
	}
	return all, nil
}

// RecordCohorts stores the cohorts of a release before its object is created. An existing row is from an attempt that
// failed.
func (c *Catalog) RecordCohorts(ctx context.Context, release string, all cohort.Set) error {
	specs := map[string]api.CohortSpec{}
	for _, c := range all {
		specs[c.Name] = c.Spec
	}
	err := c.cfg.Sites.ChangeObject(ctx, kindCohorts, release, func([]byte) ([]byte, error) { return json.Marshal(specs) })
	if err != nil {
		return fmt.Errorf("note the cohorts of %s: %w", release, err)
	}
	return nil
}
