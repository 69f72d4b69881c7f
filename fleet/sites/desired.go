package sites

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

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

type variables map[string]map[string]any // app, name, value

// unfit stands among the variables where an app would, and holds what wire.App.Unfit says, by app. It is the first key, and no app is called so.
const unfit = ""

// split takes an assignment apart into what sites share and what is the site's own.
func split(apps []wire.App) (vector, own []byte, digest [sha256.Size]byte, err error) {
	sorted := slices.Clone(apps)
	slices.SortFunc(sorted, func(a, b wire.App) int {
		if a.Name < b.Name {
			return -1
		}
		return 1
	})
	shared, mine := make([]vectorApp, 0, len(sorted)), variables{}
	for _, a := range sorted {
		shared = append(shared, vectorApp{a.Name, a.Bundle, a.Size})
		if len(a.Variables) > 0 {
			mine[a.Name] = a.Variables
		}
		if a.Unfit != "" {
			if mine[unfit] == nil {
				mine[unfit] = map[string]any{}
			}
			mine[unfit][a.Name] = a.Unfit
		}
	}
	if vector, err = json.Marshal(shared); err != nil {
		return nil, nil, digest, err
	}
	if own, err = json.Marshal(mine); err != nil {
		return nil, nil, digest, err
	}
	return vector, own, sha256.Sum256(vector), nil
}

// assignAtOnce is how many sites one change of the database gives their assignments.
const assignAtOnce = 250

// Assign tells sites what to run and returns those for which that is something new. A site whose apps stay the same keeps its generation:
// it is at the new release without having to do anything. Sites that do not exist any more are passed over.
func (s *Store) Assign(ctx context.Context, assignments []Assignment) ([]Told, error) {
	var told []Told
	for part := range slices.Chunk(assignments, assignAtOnce) {
		var now []Told
		err := s.change(ctx, func(ctx context.Context, t *tx) error {
			now = now[:0]
			known := map[[sha256.Size]byte]bool{}
			for _, a := range part {
				generation, changed, err := t.assign(ctx, a, s.now(), known)
				if err != nil && !errors.Is(err, ErrNotFound) {
					return fmt.Errorf("site %s: %w", a.Site, err)
				}
				if changed {
					now = append(now, Told{a.Site, generation})
				}
			}
			return nil
		})
		if err != nil {
			return told, fmt.Errorf("tell sites what to run: %w", err)
		}
		told = append(told, now...)
	}
	return told, nil
}

// assign writes one assignment. known are vectors that this transaction has written already.
func (t *tx) assign(ctx context.Context, a Assignment, now time.Time, known map[[sha256.Size]byte]bool) (generation int64, changed bool, err error) {
	vector, own, digest, err := split(a.Apps)
	if err != nil {
		return 0, false, err
	}
	id, err := t.id(ctx, a.Site)
	if err != nil {
		return 0, false, err
	}
	apart, err := apartText(a.Apart)
	if err != nil {
		return 0, false, err
	}
	var release, oldOwn, oldApart, given string
	var oldVector []byte
	var issued int64
	err = t.row(ctx, `SELECT generation, release, vector, variables, apart, issued, given FROM site_desired WHERE site = ?`, id).Scan(&generation, &release, &oldVector, &oldOwn, &oldApart, &issued, &given)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, false, err
	}
	changed = errors.Is(err, sql.ErrNoRows) || !slices.Equal(oldVector, digest[:]) || oldOwn != string(own)
	if !changed && release == a.Release && apart == oldApart {
		return generation, false, nil
	}
	// Sites take nothing that was issued before what they have; of the same time, the higher generation counts. So a clock that was set back,
	// or that of another hub, must not show here.
	issued = max(issued, now.Unix())
	if changed {
		// No number comes twice, also not from a hub that was restored from a backup and has forgotten the last ones that it gave: a site that
		// holds one of those would take the next for what it has. So they follow the time.
		generation = max(generation+1, issued)
		if !known[digest] {
			if _, err := t.exec(ctx, `INSERT INTO vectors (digest, apps) VALUES (?, ?) ON CONFLICT (digest) DO NOTHING`, digest[:], string(vector)); err != nil {
				return 0, false, err
			}
			known[digest] = true
		}
		if a.Given != nil {
			text, err := json.Marshal(a.Given)
			if err != nil {
				return 0, false, err
			}
			given = string(text)
		}
	}
	if _, err := t.exec(ctx, `INSERT INTO site_desired (site, generation, release, source_commit, vector, variables, issued, apart, given) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)
		ON CONFLICT (site) DO UPDATE SET generation = excluded.generation, release = excluded.release, source_commit = excluded.source_commit,
		vector = excluded.vector, variables = excluded.variables, issued = excluded.issued, apart = excluded.apart, given = excluded.given`,
		id, generation, a.Release, a.Commit, digest[:], string(own), issued, apart, given); err != nil {
		return 0, false, err
	}
	if !changed { // the same apps under another name: the site may be there already
		_, err = t.summarize(ctx, id, a.Site, 0, false)
		return generation, false, err
	}
	return generation, true, t.noteDesired(ctx, id, a.Release, generation)
}

// unassign takes back what a site was told, as if it had never been told anything. Its generation goes on counting.
func (t *tx) unassign(ctx context.Context, id int64) error {
	n, err := t.exec(ctx, `UPDATE site_desired SET release = '', apart = '', source_commit = '' WHERE site = ?`, id)
	if err != nil || n == 0 {
		return err
	}
	return t.noteDesired(ctx, id, "", 0)
}

// noteDesired is the part of summarize that a new assignment changes.
func (t *tx) noteDesired(ctx context.Context, id int64, release string, generation int64) error {
	var text string
	if err := t.row(ctx, `SELECT status FROM sites WHERE id = ?`, id).Scan(&text); err != nil {
		return err
	}
	var st api.SiteStatus
	if err := json.Unmarshal([]byte(text), &st); err != nil {
		return fmt.Errorf("its row is damaged: %w", err)
	}
	st.Desired, st.DesiredGeneration = release, generation
	status, err := json.Marshal(st)
	if err != nil {
		return err
	}
	version, err := t.version(ctx)
	if err != nil {
		return err
	}
	_, err = t.exec(ctx, `UPDATE sites SET version = ?, status = ? WHERE id = ?`, version, string(status), id)
	return err
}

func (t *tx) id(ctx context.Context, site string) (id int64, err error) {
	err = t.row(ctx, `SELECT id FROM sites WHERE name = ?`, site).Scan(&id)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, ErrNotFound
	}
	return id, err
}

// Desired returns what a site is to run. Errors: ErrNotFound, also for a site that has never been told anything.
func (s *Store) Desired(ctx context.Context, site string) (*wire.Desired, error) {
	var issued int64
	var vector []byte
	var own string
	d := &wire.Desired{Site: site}
	err := s.db.row(ctx, `SELECT d.generation, d.release, d.source_commit, d.issued, d.vector, d.variables
		FROM site_desired d WHERE d.site = (SELECT id FROM sites WHERE name = ?) AND (d.release <> '' OR d.apart <> '')`, site).
		Scan(&d.Generation, &d.Release, &d.Commit, &issued, &vector, &own)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	d.IssuedAt = time.Unix(issued, 0).UTC()
	shared, err := s.db.vector(ctx, s.db, vector)
	if err != nil {
		return nil, fmt.Errorf("what site %s is to run: %w", site, err)
	}
	var mine variables
	if err := wire.Unmarshal([]byte(own), &mine); err != nil {
		return nil, fmt.Errorf("what site %s is to run: its row is damaged: %w", site, err)
	}
	d.Apps = make([]wire.App, 0, len(shared))
	for _, a := range shared {
		why, _ := mine[unfit][a.Name].(string)
		d.Apps = append(d.Apps, wire.App{Name: a.Name, Bundle: a.Bundle, Size: a.Size, Variables: mine[a.Name], Unfit: why})
	}
	return d, nil
}

// DesiredApps returns which bundle each app of each site is to run, and with which values of variables.
func (s *Store) DesiredApps(ctx context.Context) (digests map[string]map[string]wire.Digest, values map[string]map[string]map[string]any, err error) {
	vectors := map[string]map[string]wire.Digest{} // by digest; sites with the same one share the map
	rows, err := s.db.query(ctx, `SELECT digest, apps FROM vectors`)
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var digest []byte
		var text string
		if err := rows.Scan(&digest, &text); err != nil {
			return nil, nil, err
		}
		var shared []vectorApp
		if err := json.Unmarshal([]byte(text), &shared); err != nil {
			return nil, nil, fmt.Errorf("a vector is damaged: %w", err)
		}
		apps := make(map[string]wire.Digest, len(shared))
		for _, a := range shared {
			apps[a.Name] = a.Bundle
		}
		vectors[string(digest)] = apps
	}
	if err := rows.Err(); err != nil {
		return nil, nil, err
	}
	desired, err := s.db.query(ctx, `SELECT s.name, d.vector, d.variables FROM site_desired d JOIN sites s ON s.id = d.site`)
	if err != nil {
		return nil, nil, err
	}
	defer desired.Close()
	digests, values = map[string]map[string]wire.Digest{}, map[string]map[string]map[string]any{}
	for desired.Next() {
		var name, own string
		var vector []byte
		if err := desired.Scan(&name, &vector, &own); err != nil {
			return nil, nil, err
		}
		var mine variables
		if err := wire.Unmarshal([]byte(own), &mine); err != nil {
			return nil, nil, fmt.Errorf("what site %s is to run: its row is damaged: %w", name, err)
		}
		digests[name], values[name] = vectors[string(vector)], mine
	}
	return digests, values, desired.Err()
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

// NextRelease returns the number of the next release. A number that is not used is lost.
func (s *Store) NextRelease(ctx context.Context) (n int64, err error) {
	err = s.change(ctx, func(ctx context.Context, t *tx) error {
		n, err = t.next(ctx, "release")
		return err
	})
	return n, err
}

// Count is how many sites have an app in a state.
type Count struct {
	App   string
	State wire.State
	Sites int
}

// CountApps counts all apps of all sites by state.
func (s *Store) CountApps(ctx context.Context) ([]Count, error) {
	rows, err := s.db.query(ctx, `SELECT app, state, count(*) FROM site_apps GROUP BY app, state ORDER BY app, state`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var counts []Count
	for rows.Next() {
		var c Count
		var state int
		if err := rows.Scan(&c.App, &state, &c.Sites); err != nil {
			return nil, err
		}
		c.State = stateOf(state)
		counts = append(counts, c)
	}
	return counts, rows.Err()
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
		if st.Desired == "" {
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
