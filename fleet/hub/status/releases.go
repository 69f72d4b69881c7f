package status

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	// kindCounted has one row, a countedReleases, which saves a new leader from reading every release.
	kindCounted   sites.Kind       = "counted-releases"
	countedRow                     = "all"
	countedFormat versioned.Format = 1
)

// countedReleases says which releases may have counts in their status: Names, and any after Through.
type countedReleases struct {
	Names   []string `json:"names"`
	Through string   `json:"through"`
}

// readReleases returns the counts that are not zero in the status of releases.
func (c *Counter) readReleases(ctx context.Context) (map[string]releaseCounts, error) {
	body, err := c.sites.Object(ctx, kindCounted, countedRow)
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return nil, err
	}
	var noted countedReleases
	if countedFormat.Check("the counted releases", body) != nil || json.Unmarshal(body, &noted) != nil {
		noted = countedReleases{} // the row only saves time
	}
	counts := map[string]releaseCounts{}
	add := func(rel *api.Release) {
		if rel.Status != (api.ReleaseStatus{}) {
			counts[rel.Name] = releaseCounts(rel.Status)
		}
	}
	for _, name := range noted.Names {
		switch rel, err := c.objects.Release(ctx, name); {
		case err == nil:
			add(rel)
		case !errors.Is(err, sites.ErrNotFound):
			return nil, err
		}
	}
	c.noted, c.through = noted, noted.Through
	return counts, catalog.EachPage(ctx, c.objects, noted.Through, func(page []api.Release) error {
		for i := range page {
			add(&page[i])
			c.through = page[i].Name
		}
		return nil
	})
}

// noteReleases stores which releases have counts or are about to get some. Call it before the counts are written.
func (c *Counter) noteReleases(ctx context.Context, counted map[string]releaseCounts) error {
	names := slices.AppendSeq(slices.Collect(maps.Keys(c.releases)), maps.Keys(counted))
	slices.Sort(names)
	next := countedReleases{Names: slices.Compact(names), Through: c.through}
	if n := len(next.Names); n > 0 {
		next.Through = max(next.Through, next.Names[n-1])
	}
	if next.Through == c.noted.Through && slices.Equal(next.Names, c.noted.Names) {
		return nil
	}
	err := c.sites.ChangeObject(ctx, kindCounted, countedRow, func([]byte) ([]byte, error) { return countedFormat.Marshal(next) })
	if err != nil {
		return fmt.Errorf("note the releases that have sites: %w", err)
	}
	c.noted, c.through = next, next.Through
	return nil
}

// serveReleasePage says where in the API's list the last releases before one begin. The API only pages forwards.
func (s *Server) serveReleasePage(r *http.Request, _ user.Info) (*hubapi.ReleasePage, error) {
	before := r.URL.Query().Get("before")
	limit, err := strconv.Atoi(r.URL.Query().Get("limit"))
	if _, named := assignment.ReleaseNumber(before); err != nil || limit < 1 || limit > hubapi.MaxReleasePage || (before != "" && !named) {
		return nil, route.Fail(http.StatusBadRequest, remedy.Wrap(errors.New("this is no page of releases"),
			"give a limit from 1 to %d, and before like r-000012", hubapi.MaxReleasePage))
	}
	var page hubapi.ReleasePage
	names, err := catalog.Index{Sites: s.Sites}.Before(r.Context(), before, limit+1)
	if len(names) > limit {
		page.Continue, err = catalog.ContinueAfter(names[limit])
	}
	if err != nil {
		return nil, err
	}
	return &page, nil
}
