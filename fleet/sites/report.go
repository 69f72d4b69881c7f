package sites

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// stateNumbers are how states are stored. Their order is not that of wire.States: numbers stay.
var stateNumbers = []wire.State{wire.StateHealthy, wire.StateProgressing, wire.StateWaiting, wire.StatePending, wire.StateHeld, wire.StateDegraded, wire.StateFailed, wire.StateRolledBack}

func stateOf(n int) wire.State {
	if n < 0 || n >= len(stateNumbers) {
		return wire.StateFailed
	}
	return stateNumbers[n]
}

// Report stores what a site said of its apps and returns the hash of all that is known of them now.
// The report has passed its Check. Errors: ErrNotFound.
func (s *Store) Report(ctx context.Context, site string, r *wire.Report) (hash wire.Digest, err error) {
	err = s.change(ctx, func(ctx context.Context, t *tx) error {
		id, err := t.id(ctx, site)
		if err != nil {
			return err
		}
		if r.All {
			if _, err := t.exec(ctx, `DELETE FROM site_apps WHERE site = ?`, id); err != nil {
				return err
			}
		}
		for _, a := range r.Apps {
			if err := t.setApp(ctx, id, a, s.now()); err != nil {
				return err
			}
		}
		for _, app := range r.Gone {
			if _, err := t.exec(ctx, `DELETE FROM site_apps WHERE site = ? AND app = ?`, id, app); err != nil {
				return err
			}
		}
		if err := t.setNodes(ctx, site, r.Nodes); err != nil {
			return err
		}
		apps, err := t.summarize(ctx, id, site, r.Generation, r.All || len(r.Apps)+len(r.Gone) > 0)
		hash = wire.StatesHash(apps)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("report of site %s: %w", site, err)
	}
	return hash, nil
}

func (t *tx) setApp(ctx context.Context, id int64, a wire.AppStatus, now time.Time) error {
	state := slices.Index(stateNumbers, a.State)
	since := a.Since
	if since.IsZero() || since.After(now) { // a clock of a site may be wrong by years
		since = now
	}
	_, err := t.exec(ctx, `INSERT INTO site_apps (site, app, bundle, wanted, state, objects, since, note) VALUES (?, ?, ?, ?, ?, ?, ?, ?)
		ON CONFLICT (site, app) DO UPDATE SET bundle = excluded.bundle, wanted = excluded.wanted, state = excluded.state, objects = excluded.objects,
		since = excluded.since, note = excluded.note`,
		id, a.Name, digestBytes(a.Bundle), digestBytes(a.Wanted), state, a.Objects, since.Unix(), a.Text)
	return err
}

func digestBytes(d wire.Digest) []byte {
	data, err := hex.DecodeString(d.Hex())
	if err != nil {
		return nil
	}
	return data
}

func digestOf(data []byte) wire.Digest {
	if len(data) == 0 {
		return ""
	}
	return wire.Digest("sha256:" + hex.EncodeToString(data))
}

const appColumns = `app, bundle, wanted, state, objects, since, note`

func scanApp(row scanner) (a wire.AppStatus, err error) {
	var bundle, wanted []byte
	var state int
	var since int64
	err = row.Scan(&a.Name, &bundle, &wanted, &state, &a.Objects, &since, &a.Text)
	a.Bundle, a.Wanted, a.State, a.Since = digestOf(bundle), digestOf(wanted), stateOf(state), time.Unix(since, 0).UTC()
	return a, err
}

func (t *tx) apps(ctx context.Context, id int64) ([]wire.AppStatus, error) {
	rows, err := t.rows(ctx, `SELECT `+appColumns+` FROM site_apps WHERE site = ? ORDER BY app`, id)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var apps []wire.AppStatus
	for rows.Next() {
		a, err := scanApp(rows)
		if err != nil {
			return nil, err
		}
		apps = append(apps, a)
	}
	return apps, rows.Err()
}

// Apps returns what a site said last of its apps, by name.
func (s *Store) Apps(ctx context.Context, site string) ([]wire.AppStatus, error) {
	rows, err := s.db.query(ctx, `SELECT `+appColumns+` FROM site_apps WHERE site = (SELECT id FROM sites WHERE name = ?) ORDER BY app`, site)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var apps []wire.AppStatus
	for rows.Next() {
		a, err := scanApp(rows)
		if err != nil {
			return nil, err
		}
		apps = append(apps, a)
	}
	return apps, rows.Err()
}

// AppOnSite is an app's state on one site.
type AppOnSite struct {
	Site string `json:"site"`
	wire.AppStatus
}

// AppEverywhere returns an app's state on all sites that have it, by site. states chooses; none is all.
func (s *Store) AppEverywhere(ctx context.Context, app string, states ...wire.State) ([]AppOnSite, error) {
	rows, err := s.db.query(ctx, `SELECT s.name, `+appColumns+` FROM site_apps a JOIN sites s ON s.id = a.site WHERE app = ? ORDER BY s.name`, app)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var all []AppOnSite
	for rows.Next() {
		var one AppOnSite
		one.AppStatus, err = scanApp(prefixed{rows, &one.Site})
		if err != nil {
			return nil, err
		}
		if len(states) == 0 || slices.Contains(states, one.State) {
			all = append(all, one)
		}
	}
	return all, rows.Err()
}

// prefixed scans a column before the others.
type prefixed struct {
	row   scanner
	first any
}

func (p prefixed) Scan(into ...any) error { return p.row.Scan(append([]any{p.first}, into...)...) }

// summarize brings a site's own row to what its apps and its desired state say. accepted, when not 0, is the generation that the site
// says it has. When apps were written, the site gets a new version whatever its row says: that is how watchers of apps learn of it.
func (t *tx) summarize(ctx context.Context, id int64, site string, accepted int64, written bool) ([]wire.AppStatus, error) {
	apps, err := t.apps(ctx, id)
	if err != nil {
		return nil, err
	}
	var release string
	var generation, issued int64
	var vector []byte
	rows, err := t.rows(ctx, `SELECT release, generation, vector, issued FROM site_desired WHERE site = ?`, id)
	if err != nil {
		return nil, err
	}
	for rows.Next() {
		if err := rows.Scan(&release, &generation, &vector, &issued); err != nil {
			return nil, errors.Join(err, rows.Close())
		}
	}
	if err := errors.Join(rows.Err(), rows.Close()); err != nil {
		return nil, err
	}
	want, err := t.db.vector(ctx, t, vector)
	if err != nil {
		return nil, err
	}
	return apps, t.modify(ctx, site, func(s *api.Site) (bool, error) {
		before := s.Status
		st := &s.Status
		if accepted != 0 {
			st.Generation = accepted
		}
		// It has something newer from before this hub was restored from a backup. What was released since is for it all the same, even if the apps are
		// those that the backup knows: it needs a number that the site does not have. Numbers follow the time.
		if st.Generation > generation && issued > st.Generation {
			generation = issued
			if _, err := t.exec(ctx, `UPDATE site_desired SET generation = ? WHERE site = ?`, generation, id); err != nil {
				return false, err
			}
		}
		st.Desired, st.DesiredGeneration = release, generation
		st.Apps = api.AppCounts{Total: len(apps)}
		st.Message = ""
		settled := has(apps, want) // a first report may be of some of them alone
		worst := -1
		for _, a := range apps {
			// A guard keeps objects that the app no longer has: it works, and stays so until somebody changes the guard.
			works := a.State == wire.StateHealthy || a.State == wire.StateHeld && a.Bundle == a.Wanted
			switch {
			case works:
				st.Apps.Ready++
			case a.State == wire.StateRolledBack:
				st.Apps.Failed++
				st.Apps.RolledBack++
			case a.State == wire.StateDegraded || a.State == wire.StateFailed:
				st.Apps.Failed++
			default:
				st.Apps.Pending++
			}
			settled = settled && a.Bundle == a.Wanted && (works || a.State == wire.StateDegraded)
			if n := slices.Index(wire.States(), a.State); a.Text != "" && n > worst && a.State != wire.StateHealthy {
				worst = n
				st.Message = a.Name + ": " + a.Text
			}
		}
		if release != "" && st.Generation == generation && settled {
			st.Current = release
		}
		return written || !reflect.DeepEqual(*st, before), nil
	})
}

// has tells whether a site has all the bundles of a vector.
func has(apps []wire.AppStatus, want []vectorApp) bool {
	there := make(map[string]wire.Digest, len(apps))
	for _, a := range apps {
		there[a.Name] = a.Bundle
	}
	for _, v := range want {
		if there[v.Name] != v.Bundle {
			return false
		}
	}
	return true
}

// mostVectors bounds how many vectors are remembered: there are as many as there are sets of variants in use.
const mostVectors = 1000

// rowReader is the database, or a transaction.
type rowReader interface {
	row(ctx context.Context, query string, args ...any) scanner
}

// vector returns the apps of a vector, which nobody changes.
func (d *database) vector(ctx context.Context, from rowReader, digest []byte) ([]vectorApp, error) {
	if len(digest) == 0 {
		return nil, nil
	}
	if known, ok := d.vectors.Get(string(digest)); ok {
		return known.([]vectorApp), nil
	}
	var text string
	if err := from.row(ctx, `SELECT apps FROM vectors WHERE digest = ?`, digest).Scan(&text); err != nil {
		return nil, fmt.Errorf("look up a vector: %w", err)
	}
	var apps []vectorApp
	if err := json.Unmarshal([]byte(text), &apps); err != nil {
		return nil, fmt.Errorf("a vector is damaged: %w", err)
	}
	d.vectors.Add(string(digest), apps)
	return apps, nil
}
