package sites

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

// reportedApp is a wire.AppStatus in 16 bytes. Apart from the time, most sites report the same of an app.
type reportedApp struct {
	shared unique.Handle[wire.AppStatus] // without Since
	since  int64
}

// compact is the way of every status into the hub: from a report, from a row, or from another replica.
func compact(a wire.AppStatus) reportedApp {
	a = statustext.WithFacts(a)
	since := a.Since.Unix()
	a.Since, a.Wait.Until = time.Time{}, a.Wait.Until.UTC()
	return reportedApp{unique.Make(a), since}
}

func (r reportedApp) status() wire.AppStatus {
	a := r.shared.Value()
	a.Since = time.Unix(r.since, 0).UTC()
	return a
}

// reportedApps are a site's apps, by name.
type reportedApps []reportedApp

func (all reportedApps) find(name string) (int, bool) {
	return slices.BinarySearchFunc(all, name, func(r reportedApp, name string) int {
		return strings.Compare(r.shared.Value().Name, name)
	})
}

func (all reportedApps) appendTo(out []wire.AppStatus) []wire.AppStatus {
	out = slices.Grow(out, len(all))
	for _, r := range all {
		out = append(out, r.status())
	}
	return out
}

// statusesOf expands a draft's apps. The result is valid until the next call.
func (t *tx) statusesOf(d *draft) []wire.AppStatus {
	t.statuses = d.apps.appendTo(t.statuses[:0])
	return t.statuses
}

// after returns the apps with a report applied.
func (all reportedApps) after(r *wire.Report, now time.Time) reportedApps {
	var out reportedApps
	if !r.All {
		out = slices.Clone(all)
	}
	if len(out) == 0 {
		out = slices.Grow(out, len(r.Apps))
	}
	for _, a := range r.Apps {
		if a.Since.IsZero() || a.Since.After(now) { // a site's clock may be wrong by years
			a.Since = now
		}
		if y := a.Wait.Until.UTC().Year(); y < 1 || y > 9999 { // JSON cannot hold it
			a.Wait.Until = time.Time{}
		}
		out = out.set(a)
	}
	for _, name := range r.Gone {
		out = out.remove(name)
	}
	return out
}

// set and remove write into the slice.
func (all reportedApps) set(a wire.AppStatus) reportedApps {
	i, found := all.find(a.Name)
	if !found {
		return slices.Insert(all, i, compact(a))
	}
	all[i] = compact(a)
	return all
}

func (all reportedApps) remove(name string) reportedApps {
	if i, found := all.find(name); found {
		return slices.Delete(all, i, i+1)
	}
	return all
}

const appColumns = `app, bundle, wanted, state, objects, since, note, wait`

// waitColumn is the JSON of the column wait. The facts are in it, because a new column would keep 0.6 from opening the
// database.
type waitColumn struct {
	wire.Wait
	Facts wire.AppFacts `json:"facts,omitzero"`
}

func scanApp(row scanner) (a wire.AppStatus, err error) {
	var bundle, wanted []byte
	var state, since int64
	var wait string
	if err := row.Scan(&a.Name, &bundle, &wanted, &state, &a.Objects, &since, &a.Text, &wait); err != nil {
		return a, err
	}
	a.Bundle, a.Wanted, a.State, a.Since = digestOf(bundle), digestOf(wanted), stateOf(int(state)), time.Unix(since, 0).UTC()
	if wait == "" {
		return a, nil
	}
	var column waitColumn
	if err := json.Unmarshal([]byte(wait), &column); err != nil {
		return a, fmt.Errorf("app %s: its row is damaged: %w", a.Name, err)
	}
	if a.Facts = column.Facts; a.State != wire.StateHealthy { // a replica of 0.1 has left this column as it was
		a.Wait = column.Wait
	}
	return a, nil
}

// since returns the apps that differ from those before, and the names of the ones that are gone.
func (all reportedApps) since(before reportedApps) (changed []wire.AppStatus, gone []string) {
	for _, r := range before {
		if slices.Contains(all, r) {
			continue
		}
		name := r.shared.Value().Name
		if _, stays := all.find(name); !stays {
			gone = append(gone, name)
		}
	}
	changed = make([]wire.AppStatus, 0, max(0, len(all)-len(before)))
	for _, r := range all {
		if !slices.Contains(before, r) {
			changed = append(changed, r.status())
		}
	}
	return changed, gone
}

// saveApps queues the writes for the apps that differ.
func (t *tx) saveApps(site int64, before, after reportedApps) {
	changed, gone := after.since(before)
	for _, name := range gone {
		t.queue(`DELETE FROM site_apps WHERE site = ? AND app = ?`, site, name)
	}
	for _, a := range changed {
		var wait []byte
		column := waitColumn{Wait: a.Wait}
		if a.Facts.Stated { // others are read from the text again
			column.Facts = a.Facts
		}
		if column != (waitColumn{}) {
			wait, _ = json.Marshal(column) // after has bounded the time, and nothing else can fail
		}
		t.queue(upsertApp, site, a.Name, digestBytes(a.Bundle), digestBytes(a.Wanted),
			int64(slices.Index(stateNumbers, a.State)), int64(a.Objects), a.Since.Unix(), a.Text, string(wait))
	}
}
