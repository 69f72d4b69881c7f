package sites

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// reportedApp is a wire.AppStatus in 16 bytes. Apart from the time, most sites report the same of an app.
type reportedApp struct {
	shared unique.Handle[wire.AppStatus] // without Since
	since  int64
}

func compact(a wire.AppStatus) reportedApp {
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
	for _, a := range r.Apps {
		if a.Since.IsZero() || a.Since.After(now) { // a site's clock may be wrong by years
			a.Since = now
		}
		if y := a.Wait.Until.UTC().Year(); y < 1 || y > 9999 { // JSON cannot hold it
			a.Wait.Until = time.Time{}
		}
		if i, found := out.find(a.Name); found {
			out[i] = compact(a)
		} else {
			out = slices.Insert(out, i, compact(a))
		}
	}
	for _, name := range r.Gone {
		if i, found := out.find(name); found {
			out = slices.Delete(out, i, i+1)
		}
	}
	return out
}

const appColumns = `app, bundle, wanted, state, objects, since, note, wait`

func scanApp(row scanner) (a wire.AppStatus, err error) {
	var bundle, wanted []byte
	var state, since int64
	var wait string
	if err := row.Scan(&a.Name, &bundle, &wanted, &state, &a.Objects, &since, &a.Text, &wait); err != nil {
		return a, err
	}
	a.Bundle, a.Wanted, a.State, a.Since = digestOf(bundle), digestOf(wanted), stateOf(int(state)), time.Unix(since, 0).UTC()
	if wait != "" && a.State != wire.StateHealthy { // an older replica updates the row and leaves this column as it is
		if err := json.Unmarshal([]byte(wait), &a.Wait); err != nil {
			return a, fmt.Errorf("app %s: its row is damaged: %w", a.Name, err)
		}
	}
	return a, nil
}

// saveApps queues the writes for the apps that differ.
func (t *tx) saveApps(site int64, before, after reportedApps) {
	for _, r := range before {
		if slices.Contains(after, r) {
			continue
		}
		name := r.shared.Value().Name
		if _, stays := after.find(name); !stays {
			t.queue(`DELETE FROM site_apps WHERE site = ? AND app = ?`, site, name)
		}
	}
	for _, r := range after {
		if slices.Contains(before, r) {
			continue
		}
		a := r.shared.Value()
		var wait []byte
		if a.Wait != (wire.Wait{}) {
			wait, _ = json.Marshal(a.Wait) // after has bounded the time, and nothing else can fail
		}
		t.queue(`INSERT INTO site_apps (site, `+appColumns+`) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)
			ON CONFLICT (site, app) DO UPDATE SET bundle = excluded.bundle, wanted = excluded.wanted, state = excluded.state,
			objects = excluded.objects, since = excluded.since, note = excluded.note, wait = excluded.wait`,
			site, a.Name, digestBytes(a.Bundle), digestBytes(a.Wanted), slices.Index(stateNumbers, a.State), a.Objects, r.since, a.Text, string(wait))
	}
}
