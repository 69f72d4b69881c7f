package sites

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Assignment is what one site is to run.
type Assignment struct {
	Site    string
	Release string
	Commit  string
	Apps    []wire.App
	// Apart are the apps that are at another release, with that.
	Apart map[string]string
	// Given is when rollouts have brought the site something new, by name, with those that do so now. It is noted if the apps change; nil leaves it as it is.
	Given Times
	// Terms that differ from the stored ones make a new generation, as changed apps do. nil leaves them as they are.
	Terms *Terms
	// Changes are the only apps that may differ from the stored ones; nil if any may.
	Changes []string
}

// Times are moments, in seconds, by what happened then.
type Times map[string]int64

// Told is a site whose desired state changed, with its new generation.
type Told struct {
	Site       string
	Generation int64
}

// vectorApp is an app of a vector: what is the same for many sites.
type vectorApp struct {
	Name   string      `json:"n"`
	Bundle wire.Digest `json:"b"`
	Size   int64       `json:"s"`
}

// desiredRow is a site's row in site_desired; zero when there is none.
type desiredRow struct {
	generation, issued int64
	release, commit    string
	vector             string // its SHA-256, not in hexadecimal
	// JSON:
	own, apart, given, terms string
}

func (r *desiredRow) exists() bool { return r.vector != "" }

func (r *desiredRow) assigned() bool { return r.release != "" || r.apart != "" }

const desiredColumns = `generation, issued, release, source_commit, vector, variables, apart, given, terms`

func scanDesired(row scanner) (r desiredRow, err error) {
	err = row.Scan(&r.generation, &r.issued, &r.release, &r.commit, &r.vector, &r.own, &r.apart, &r.given, &r.terms)
	return r, err
}

func (t *tx) saveDesired(site int64, r desiredRow) {
	t.queue(upsertDesired,
		site, r.generation, r.issued, r.release, r.commit, []byte(r.vector), r.own, r.apart, r.given, r.terms)
}

// encodedVector is what sites share of an assignment.
type encodedVector struct {
	apps         []vectorApp
	text, digest string
}

// newDesiredRow encodes an assignment, all but its terms, apps of other releases, generation and time. The vector of the site before, which may be nil,
// is returned again if it fits, as it mostly does.
func newDesiredRow(a Assignment, before *encodedVector) (row desiredRow, vector *encodedVector, err error) {
	byName := func(a, b wire.App) int { return strings.Compare(a.Name, b.Name) }
	apps := a.Apps
	if !slices.IsSortedFunc(apps, byName) {
		apps = slices.SortedFunc(slices.Values(apps), byName)
	}
	same := func(v vectorApp, a wire.App) bool { return v == vectorApp{a.Name, a.Bundle, a.Size} }
	if vector = before; vector == nil || !slices.EqualFunc(vector.apps, apps, same) {
		shared := make([]vectorApp, 0, len(apps))
		for _, app := range apps {
			shared = append(shared, vectorApp{app.Name, app.Bundle, app.Size})
		}
		text, err := json.Marshal(shared)
		if err != nil {
			return row, nil, err
		}
		digest := sha256.Sum256(text)
		vector = &encodedVector{shared, string(text), string(digest[:])}
	}
	own, err := encodeVariables(apps)
	if err != nil {
		return row, nil, err
	}
	row = desiredRow{release: a.Release, commit: a.Commit, vector: vector.digest, own: own}
	if a.Given != nil {
		given, err := json.Marshal(a.Given)
		if err != nil {
			return row, nil, err
		}
		row.given = string(given)
	}
	return row, vector, nil
}

// assignAtOnce is how many sites one change of the database gives their assignments.
const assignAtOnce = 250

// Assign tells sites what to run and returns those for which that is something new. A site whose apps stay the same keeps its generation:
// it is at the new release without having to do anything. Sites that do not exist any more are passed over.
func (s *Store) Assign(ctx context.Context, assignments []Assignment) ([]Told, error) {
	var told []Told
	var vector *encodedVector
	for part := range slices.Chunk(assignments, assignAtOnce) {
		names, rows, vectors := make([]string, len(part)), make([]desiredRow, len(part)), make([]*encodedVector, len(part))
		for i, a := range part { // outside the transaction, for which reports wait
			var err error
			rows[i], vector, err = newDesiredRow(a, vector)
			if i > 0 && maps.Equal(a.Apart, part[i-1].Apart) { // one entry for each unfinished rollout, alike at most sites
				rows[i].apart = rows[i-1].apart
			} else if err == nil {
				rows[i].apart, err = apartText(a.Apart)
			}
			if err != nil {
				return told, fmt.Errorf("tell sites what to run: site %s: %w", a.Site, err)
			}
			names[i], vectors[i] = a.Site, vector
		}
		var now []Told
		err := s.edit(ctx, edit{names, true, func(ctx context.Context, t *tx, i int, d *draft) error {
			changed, err := t.assign(ctx, d, rows[i], vectors[i], &part[i], s.now())
			if changed {
				now = append(now, Told{names[i], d.desired.generation})
			}
			return err
		}})
		if err != nil {
			return told, fmt.Errorf("tell sites what to run: %w", err)
		}
		told = append(told, now...)
	}
	return told, nil
}

// assign gives a site one assignment.
func (t *tx) assign(ctx context.Context, d *draft, row desiredRow, vector *encodedVector, a *Assignment, now time.Time) (changed bool, err error) {
	old, next := d.desired, a.Terms
	terms, err := old.storedTerms()
	if err != nil {
		return false, err
	}
	newApps, newTerms := row.vector != old.vector || row.own != old.own, next != nil && !next.Equal(terms.Terms)
	if !newApps && !newTerms { // the same apps, perhaps under another name: the site may be there already
		if row.release == old.release && row.apart == old.apart {
			return false, nil
		}
		d.desired.release, d.desired.commit, d.desired.apart = row.release, row.commit, row.apart
		d.desired.issued = max(old.issued, now.Unix())
		return false, t.summarize(ctx, d, t.statusesOf(d), 0)
	}
	if row.own == old.own {
		row.own = old.own // drops the copy: kilobytes that outlive the garbage around them fragment the heap
	}
	if newTerms {
		terms.Terms = *next
	}
	if newApps {
		terms.noteChanges(a.Changes, d.site.Status.Generation >= cmp.Or(terms.AppsGeneration, old.generation))
		terms.AppsGeneration, terms.Edited = 0, row.given == ""
	} else {
		terms.AppsGeneration = cmp.Or(terms.AppsGeneration, old.generation)
	}
	if _, queued := t.vectors[row.vector]; !queued {
		t.queue(`INSERT INTO vectors (digest, apps) VALUES (?, ?) ON CONFLICT (digest) DO NOTHING`, []byte(row.vector), vector.text)
		t.vectors[row.vector] = vector.apps
	}
	row.generation, row.issued, row.given = old.generation, old.issued, cmp.Or(row.given, old.given)
	d.desired = row
	d.nextGeneration(now)
	return true, d.desired.setTerms(terms)
}

// unassign takes back what a site was told, as if it had never been told anything. Its generation goes on counting.
func (d *draft) unassign() error {
	terms, err := d.desired.storedTerms()
	if err != nil || !d.desired.exists() {
		return err
	}
	d.desired.release, d.desired.apart, d.desired.commit = "", "", ""
	d.site.Status.Desired, d.site.Status.DesiredGeneration = "", 0
	terms.Gates = nil
	return d.desired.setTerms(terms)
}

// Desired returns what a site is to run. Errors: ErrNotFound, also for a site that has never been told anything.
func (s *Store) Desired(ctx context.Context, site string) (*wire.Desired, error) {
	st, err := s.State(ctx, site)
	if err != nil {
		return nil, err
	}
	return st.Desired(ctx)
}

// Generation returns which generation a site should have; 0 when it has never been told anything. Errors: ErrNotFound.
func (s *Store) Generation(ctx context.Context, site string) (generation int64, err error) {
	err = s.db.row(ctx, `SELECT coalesce((SELECT generation FROM site_desired WHERE site = sites.id), 0) FROM sites WHERE name = ?`, site).Scan(&generation)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, ErrNotFound
	}
	return generation, err
}

// Vectors returns the digests of all bundles that some site is to run, with the number of those sites.
func (s *Store) Vectors(ctx context.Context) (map[wire.Digest]int, error) {
	rows, err := s.db.query(ctx, `SELECT v.apps, count(*) FROM site_desired d JOIN vectors v ON v.digest = d.vector GROUP BY v.digest, v.apps`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	used := map[wire.Digest]int{}
	for rows.Next() {
		var apps string
		var sites int
		if err := rows.Scan(&apps, &sites); err != nil {
			return nil, err
		}
		var shared []vectorApp
		if err := json.Unmarshal([]byte(apps), &shared); err != nil {
			return nil, fmt.Errorf("a vector is damaged: %w", err)
		}
		for _, a := range shared {
			used[a.Bundle] += sites
		}
	}
	return used, rows.Err()
}

// ForgetVectors removes vectors that no site is to run any more.
func (s *Store) ForgetVectors(ctx context.Context) error {
	return s.change(ctx, func(ctx context.Context, t *tx) error {
		_, err := t.exec(ctx, `DELETE FROM vectors WHERE digest NOT IN (SELECT vector FROM site_desired)`)
		return err
	})
}

// LastRelease returns the highest number that SkipReleases was given.
func (s *Store) LastRelease(ctx context.Context) (n int64, err error) {
	err = s.db.row(ctx, `SELECT value FROM counters WHERE name = 'release'`).Scan(&n)
	return n, err
}

// Count is how many sites have an app in a state.
type Count struct {
	App   string
	State wire.State
	Sites int
}

// CountApps counts all apps of all sites by state, except for removed ones. An app that was healthy at a site which is
// now offline counts as pending.
func (s *Store) CountApps(ctx context.Context) ([]Count, error) {
	counts, _, err := s.CountAppsAndKept(ctx)
	return counts, err
}

// CountAppsAndKept is CountApps, and also counts by app the sites that have kept objects of a removed app.
func (s *Store) CountAppsAndKept(ctx context.Context) (counts []Count, kept map[string]int, err error) {
	// Sites share equal reports, so counting by handle first saves hashing a name for every site and app.
	equal := map[unique.Handle[wire.AppStatus]]int{}
	err = s.eachRecord(ctx, nil, true, func(r *record) error {
		if r.site.Status.Phase == api.PhaseRevoked { // no report will ever replace its last one
			return nil
		}
		for _, a := range r.details.apps {
			shared := a.shared
			if last := shared.Value(); r.site.Status.Phase == api.PhaseAway && !last.Kept() && (last.State == wire.StateHealthy || last.State == wire.StateHeld) {
				shared = unique.Make(wire.AppStatus{Name: last.Name, State: wire.StatePending})
			}
			equal[shared]++
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	sums, kept := map[Count]int{}, map[string]int{}
	for a, n := range equal {
		if a.Value().Kept() {
			kept[a.Value().Name] += n
			continue
		}
		sums[Count{App: a.Value().Name, State: a.Value().State}] += n
	}
	for c, n := range sums {
		counts = append(counts, Count{c.App, c.State, n})
	}
	slices.SortFunc(counts, func(a, b Count) int {
		return cmp.Or(strings.Compare(a.App, b.App), slices.Index(stateNumbers, a.State)-slices.Index(stateNumbers, b.State))
	})
	return counts, kept, nil
}

// Progress counts sites by the release that they are to run.
type Progress struct {
	Sites, Active, Failed, Away int
}

// CountReleases counts sites by the release that they are to run.
func (s *Store) CountReleases(ctx context.Context) (map[string]Progress, error) {
	if err := s.feed.catchUp(ctx); err != nil {
		return nil, err
	}
	all, _ := s.AllRemembered()
	return ProgressOf(all), nil
}

// ProgressOf is CountReleases for some sites.
func ProgressOf(sites []*api.Site) map[string]Progress {
	all := map[string]Progress{}
	for _, site := range sites {
		st := &site.Status
		if st.Desired == "" || st.Phase == api.PhaseRevoked {
			continue
		}
		p := all[st.Desired]
		p.Sites++
		if st.Current == st.Desired {
			p.Active++
		}
		if st.Apps.Failed > 0 {
			p.Failed++
		}
		if st.Phase != api.PhaseConnected {
			p.Away++
		}
		all[st.Desired] = p
	}
	return all
}

// CountPhases counts sites by phase.
func (s *Store) CountPhases(ctx context.Context) (map[api.Phase]int, error) {
	if err := s.feed.catchUp(ctx); err != nil {
		return nil, err
	}
	sites, _ := s.AllRemembered()
	all := map[api.Phase]int{}
	for _, site := range sites {
		all[site.Status.Phase]++
	}
	return all, nil
}
