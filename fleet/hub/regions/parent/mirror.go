package parent

import (
	"context"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// maxSites limits the rows that one region can make the parent hold.
const maxSites = 200_000

// mirror keeps the parent's copies of one region's sites. The maps describe the current session.
type mirror struct {
	store  *sites.Store
	region string

	stored   map[string]bool
	waiting  map[string]regionapi.Row // whose name another site has, as during a move
	refused  map[string]string        // why, by name
	complete bool                     // the region has sent all its rows, and the others are deleted
}

func (m *mirror) apply(ctx context.Context, report *regionapi.Report) error {
	if report.First || m.stored == nil {
		m.stored, m.waiting, m.refused, m.complete = map[string]bool{}, map[string]regionapi.Row{}, map[string]string{}, false
	}
	rows, gone := map[string]regionapi.Row{}, slices.Clone(report.Gone)
	for name, row := range m.waiting {
		if holder, taken := m.store.Remembered(name); (!taken || (!sites.Enrolled(holder) && live(row))) && len(rows) < regionapi.MaxRows {
			rows[name] = row
		}
	}
	for _, data := range report.Rows {
		row, err := regionapi.ParseRow(data)
		switch delete(m.refused, row.Name); {
		case err != nil:
			m.refused[row.Name] = wire.OneLine(err.Error())
			gone = append(gone, row.Name) // an earlier copy would stay as it was for ever
		case !m.stored[row.Name] && len(m.stored)+len(m.waiting) >= maxSites:
			m.refused[""] = "the region has more sites than a parent takes"
		default:
			rows[row.Name] = row
		}
	}
	for _, name := range report.Gone {
		delete(m.refused, name)
	}
	for _, name := range gone {
		delete(m.stored, name)
		delete(m.waiting, name)
		delete(rows, name)
	}
	if err := m.write(ctx, rows, gone); err != nil || m.complete || report.More {
		return err
	}
	m.complete = true
	return m.deleteAllBut(ctx, m.stored)
}

func live(row regionapi.Row) bool { return sites.Enrolled(&api.Site{Status: row.Status}) }

func (m *mirror) write(ctx context.Context, rows map[string]regionapi.Row, gone []string) error {
	if len(rows)+len(gone) == 0 {
		return nil
	}
	put := make([]*api.Site, 0, len(rows))
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		row, site := rows[name], objects.NewSite(name)
		site.Spec, site.Status, site.Labels = row.Spec, row.Status, map[string]string{}
		maps.Copy(site.Labels, row.Labels)
		if site.Labels[regionapi.Label] = m.region; !row.Created.IsZero() {
			site.CreationTimestamp = row.Created
		}
		put = append(put, site)
		m.stored[name] = true
		delete(m.waiting, name)
	}
	taken, err := m.store.Mirror(ctx, m.region, put, gone)
	for _, name := range taken {
		m.waiting[name] = rows[name]
		delete(m.stored, name)
	}
	return err
}

// conflicts says which enrolled sites the parent does not show, and why.
func (m *mirror) conflicts() []string {
	all := slices.Collect(maps.Values(m.refused))
	for name, row := range m.waiting {
		holder, taken := m.store.Remembered(name)
		if !taken || !live(row) {
			continue
		}
		if other := sites.RegionOf(holder); other != "" {
			all = append(all, "region "+other+" also has a site "+name)
		} else {
			all = append(all, "this hub also has a site "+name)
		}
	}
	slices.Sort(all)
	return all
}

func (m *mirror) deleteAllBut(ctx context.Context, keep map[string]bool) error {
	all, err := m.store.Mirrors(ctx, m.region)
	if err != nil {
		return err
	}
	var gone []string
	for _, site := range all {
		if !keep[site.Name] {
			gone = append(gone, site.Name)
		}
	}
	for some := range slices.Chunk(gone, regionapi.MaxRows) {
		if _, err := m.store.Mirror(ctx, m.region, nil, some); err != nil {
			return err
		}
	}
	return nil
}

// markUnknown takes from the region's enrolled sites all that could be read as healthy. heard is the last report's time.
func (m *mirror) markUnknown(ctx context.Context, heard time.Time) error {
	all, err := m.store.Mirrors(ctx, m.region)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(s *api.Site) bool { return !sites.Enrolled(s) || s.Status.Phase == sites.PhaseUnknown })
	since := &metav1.Time{Time: heard.UTC().Truncate(time.Second)}
	for some := range slices.Chunk(all, regionapi.MaxRows) {
		put := make([]*api.Site, len(some))
		for i, site := range some {
			put[i] = new(*site)
			st := &put[i].Status
			if st.Phase == api.PhaseConnected {
				st.LastSeen = since
			}
			st.Phase, st.Since, st.Apps = sites.PhaseUnknown, since, api.AppCounts{Total: st.Apps.Total, Pending: st.Apps.Total}
			st.Message, st.Uplink = "unknown: "+cutOff(m.region), cutOff(m.region)
			st.OutdateTrade(heard)
		}
		if _, err := m.store.Mirror(ctx, m.region, put, nil); err != nil {
			return err
		}
	}
	return nil
}
