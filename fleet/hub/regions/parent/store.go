package parent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/versioned"
)

// Each kind has one row per region. They are separate because a report can be large, and every push reads the records.
const (
	kindRegion sites.Kind = "region"
	kindReport sites.Kind = "region-report"

	format versioned.Format = 1
)

// record is what users and the parent have decided about a region.
type record struct {
	Name  string `json:"name"`
	Order int    `json:"order"`
	Key   []byte `json:"key"` // public
	// HubKeys is Config.HubKeys when the token was made. The token holds the CAs of that time.
	HubKeys string `json:"hubKeys,omitempty"`
	// HubID is that of the first hub that connected with the key.
	HubID string `json:"hubID,omitempty"`
	// Hub is zero until the region has reported.
	Hub regionapi.Hub `json:"hub,omitzero"`
	// TeamRecipients is as in regionapi.State. It is stored, because every replica serves the keys.
	TeamRecipients map[string]string `json:"teamRecipients,omitempty"`
	// Turns are by the parent's rollout. A turn is stored before the region hears of it.
	Turns map[string]turn `json:"turns,omitempty"`
	// Removed is set until the region's mirrors have been deleted.
	Removed bool `json:"removed,omitempty"`
}

func (r record) compare(other record) int {
	return cmp.Or(cmp.Compare(r.Order, other.Order), cmp.Compare(r.Name, other.Name))
}

// joined reports whether the region has ever reported. Rollouts do not wait for one that has not.
func (r record) joined() bool { return r.Hub.URL != "" }

// lastReport outlives a restart of the parent, so that a cut-off region's alerts are not taken for resolved.
type lastReport struct {
	Heard    time.Time       `json:"heard,omitzero"`
	State    regionapi.State `json:"state"`
	Findings []alert.Finding `json:"findings,omitempty"`
}

func decode(body []byte, into any) error {
	if err := format.Check("the record of a region", body); err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

func (p *Parent) allRecords(ctx context.Context) ([]record, error) {
	bodies, err := p.cfg.Sites.Objects(ctx, kindRegion)
	all := make([]record, len(bodies))
	for i, body := range bodies {
		err = errors.Join(err, decode(body, &all[i]))
	}
	if err != nil {
		return nil, fmt.Errorf("read the regions: %w", err)
	}
	slices.SortFunc(all, record.compare)
	return all, nil
}

// records reads the regions from the database, in the order of rollouts. It works on every replica.
func (p *Parent) records(ctx context.Context) ([]record, error) {
	all, err := p.allRecords(ctx)
	return slices.DeleteFunc(all, func(r record) bool { return r.Removed }), err
}

func (p *Parent) load(ctx context.Context) (map[string]*region, error) {
	records, err := p.allRecords(ctx)
	if err != nil {
		return nil, err
	}
	regions := map[string]*region{}
	for _, rec := range records {
		r := newRegion(rec)
		r.lastReport, err = p.storedReport(ctx, rec.Name)
		if err != nil {
			return nil, err
		}
		regions[rec.Name] = r
	}
	if len(regions) > 0 {
		all, _ := p.cfg.Sites.AllRemembered()
		for _, site := range all {
			if r := regions[sites.RegionOf(site)]; r != nil {
				r.sites++
			}
		}
	}
	return regions, nil
}

func (p *Parent) put(ctx context.Context, kind sites.Kind, name string, v any) error {
	body, err := format.Marshal(v)
	if err == nil {
		err = p.cfg.Sites.ChangeObject(ctx, kind, name, func([]byte) ([]byte, error) { return body, nil })
	}
	if err != nil {
		return fmt.Errorf("store region %s: %w", name, err)
	}
	return nil
}

// edit stores a change of a region's record, and only then shows it. change must replace the record's maps.
func (p *Parent) edit(ctx context.Context, r *region, change func(*record) error) error {
	p.writing.Lock()
	defer p.writing.Unlock()
	var rec record
	p.update(func() { rec = r.record })
	if rec.Removed {
		return fmt.Errorf("region %s has been removed", r.name)
	}
	if err := change(&rec); err != nil {
		return err
	}
	if err := p.put(ctx, kindRegion, r.name, rec); err != nil {
		return err
	}
	p.update(func() { r.record = rec })
	return nil
}

// storedReport returns the zero report for a region that has sent none.
func (p *Parent) storedReport(ctx context.Context, name string) (last lastReport, err error) {
	body, err := p.cfg.Sites.Object(ctx, kindReport, name)
	if err == nil {
		err = decode(body, &last)
	}
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return last, fmt.Errorf("read the last report of region %s: %w", name, err)
	}
	return last, nil
}
