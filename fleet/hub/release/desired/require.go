package desired

import (
	"context"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/release/residency"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// withholdOutside takes from the rows the apps that an older release would bring to a site outside the newest require.
// An app that a site has already stays: its removal goes through a plan and waves, like any other.
func (tx *Tx) withholdOutside(ctx context.Context, rows []sites.Assignment) error {
	rules, err := residency.Read(ctx, tx.sites)
	if err != nil || len(rules) == 0 {
		return err
	}
	names, bySite := map[string]bool{}, map[string]*sites.Assignment{}
	for i, row := range rows {
		names[row.Site], bySite[row.Site] = true, &rows[i]
	}
	return tx.sites.VisitSeats(ctx, names, func(s *sites.Seat) {
		row := bySite[s.Site]
		row.Apps = slices.DeleteFunc(row.Apps, func(a wire.App) bool {
			withheld := !rules.Permits(a.Name, s.Labels) && !hasApp(s, a.Name)
			if withheld {
				tx.log.Warn("an app of an older release is withheld from a site outside its require", "app", a.Name, "site", s.Site)
			}
			return withheld
		})
	})
}

// hasApp also counts an app whose removal the site has not begun, so that a halt or an undo still prevents the removal.
func hasApp(s *sites.Seat, app string) bool {
	return slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool { return a.App == app }) ||
		slices.ContainsFunc(s.States, func(st sites.AppState) bool { return st.App == app && (st.Wanted != "" || st.Wait != "") })
}
