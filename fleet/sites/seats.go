package sites

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Seat is a site as rollouts see it: what it was told, and what it said of that.
type Seat struct {
	Site    string
	Labels  map[string]string
	Phase   api.Phase
	Since   time.Time // of the phase
	Pin     string
	Suspend bool

	Release    string            // that it was told; empty when nothing
	Apart      map[string]string // apps that are at another release
	Given      Times             // when rollouts have brought it something new
	ToldAt     time.Time
	Generation int64 // of what it was told
	Accepted   int64 // that it says it has
	Apps       []ToldApp
	Own        string            // values of its variables, as text that is equal for equal values
	Unfit      map[string]string // apps that it was told it cannot run, with the reason
	States     []AppState
}

// ToldApp is an app that a site was told to run. Seats share the list.
type ToldApp struct {
	App    string
	Bundle wire.Digest
}

// AppState is what a site said of an app.
type AppState struct {
	App            string
	Bundle, Wanted wire.Digest
	State          wire.State
}

// ReleaseOf is the release that an app of the site was told to be at.
func (s *Seat) ReleaseOf(app string) string {
	if r, ok := s.Apart[app]; ok {
		return r
	}
	return s.Release
}

// apartText writes what is apart; the empty text is nothing.
func apartText(apart map[string]string) (string, error) {
	if len(apart) == 0 {
		return "", nil
	}
	data, err := json.Marshal(apart)
	return string(data), err
}

// seatsAtOnce is how many sites one query reads.
const seatsAtOnce = 500

// EachSeat calls do with the sites that only names, or all (nil), in the order of their names. One that is not there is passed over.
func (s *Store) EachSeat(ctx context.Context, only map[string]bool, do func(*Seat)) error {
	r := &seatReader{s: s, vectors: map[string][]ToldApp{}, digests: map[string]wire.Digest{}}
	if only != nil {
		for names := range slices.Chunk(slices.Sorted(maps.Keys(only)), seatsAtOnce) {
			marks := strings.TrimSuffix(strings.Repeat("?,", len(names)), ",")
			args := make([]any, len(names))
			for i, n := range names {
				args[i] = n
			}
			if _, err := r.read(ctx, `name IN (`+marks+`)`, args, do); err != nil {
				return err
			}
		}
		return nil
	}
	for after := ""; ; {
		last, err := r.read(ctx, fmt.Sprintf(`name > ? ORDER BY name LIMIT %d`, seatsAtOnce), []any{after}, do)
		if err != nil || last == "" {
			return err
		}
		after = last
	}
}

type seatReader struct {
	s       *Store
	vectors map[string][]ToldApp
	digests map[string]wire.Digest
}

// read reads the sites of one query and returns the name of the last.
func (r *seatReader) read(ctx context.Context, where string, args []any, do func(*Seat)) (last string, err error) {
	rows, err := r.s.db.query(ctx, `SELECT id, name, meta, spec, status FROM sites WHERE `+where, args...)
	if err != nil {
		return "", err
	}
	defer rows.Close()
	byID := map[int64]*Seat{}
	var ids []int64
	for rows.Next() {
		var id int64
		var meta, spec, status string
		seat := &Seat{}
		if err := rows.Scan(&id, &seat.Site, &meta, &spec, &status); err != nil {
			return "", err
		}
		if err := seat.decode(meta, spec, status); err != nil {
			return "", fmt.Errorf("site %s: its row is damaged: %w", seat.Site, err)
		}
		byID[id] = seat
		ids = append(ids, id)
	}
	if err := rows.Err(); err != nil || len(ids) == 0 {
		return "", err
	}
	if err := rows.Close(); err != nil {
		return "", err
	}
	if err := r.told(ctx, ids, byID); err != nil {
		return "", err
	}
	if err := r.states(ctx, ids, byID); err != nil {
		return "", err
	}
	for _, id := range ids {
		do(byID[id])
		last = byID[id].Site
	}
	return last, nil
}

func (s *Seat) decode(meta, spec, status string) error {
	var m struct {
		Labels map[string]string `json:"labels"`
	}
	var sp struct {
		Pin     string `json:"pin"`
		Suspend bool   `json:"suspend"`
	}
	var st struct {
		Phase      api.Phase `json:"phase"`
		Since      time.Time `json:"since"`
		Generation int64     `json:"generation"`
	}
	for text, into := range map[string]any{meta: &m, spec: &sp, status: &st} {
		if err := json.Unmarshal([]byte(text), into); err != nil {
			return err
		}
	}
	s.Labels, s.Pin, s.Suspend, s.Phase, s.Since, s.Accepted = m.Labels, sp.Pin, sp.Suspend, st.Phase, st.Since, st.Generation
	return nil
}

func (r *seatReader) told(ctx context.Context, ids []int64, byID map[int64]*Seat) error {
	rows, err := r.s.db.query(ctx, `SELECT site, generation, release, vector, variables, issued, apart, given FROM site_desired WHERE site IN (`+list(ids)+`)`)
	if err != nil {
		return err
	}
	defer rows.Close()
	of := map[int64]string{}
	missing := map[string]bool{}
	for rows.Next() {
		var id, generation, issued int64
		var release, own, apart, given string
		var vector []byte
		if err := rows.Scan(&id, &generation, &release, &vector, &own, &issued, &apart, &given); err != nil {
			return err
		}
		seat := byID[id]
		seat.Release, seat.Generation, seat.ToldAt, seat.Own = release, generation, time.Unix(issued, 0).UTC(), own
		if strings.HasPrefix(own, `{"":`) { // few have any
			var all map[string]map[string]any
			if err := json.Unmarshal([]byte(own), &all); err != nil {
				return fmt.Errorf("what site %s is to run: its row is damaged: %w", seat.Site, err)
			}
			seat.Unfit = map[string]string{}
			for app, why := range all[unfit] {
				seat.Unfit[app] = fmt.Sprint(why)
			}
		}
		for _, f := range [...]struct {
			text string
			into any
		}{{apart, &seat.Apart}, {given, &seat.Given}} {
			if f.text == "" {
				continue
			}
			if err := json.Unmarshal([]byte(f.text), f.into); err != nil {
				return fmt.Errorf("what site %s is to run: its row is damaged: %w", seat.Site, err)
			}
		}
		of[id] = string(vector)
		if _, known := r.vectors[string(vector)]; !known {
			missing[string(vector)] = true
		}
	}
	if err := rows.Err(); err != nil {
		return err
	}
	if err := rows.Close(); err != nil {
		return err
	}
	for digest := range missing {
		var text string
		if err := r.s.db.row(ctx, `SELECT apps FROM vectors WHERE digest = ?`, []byte(digest)).Scan(&text); err != nil {
			return fmt.Errorf("read a vector: %w", err)
		}
		var shared []vectorApp
		if err := json.Unmarshal([]byte(text), &shared); err != nil {
			return fmt.Errorf("a vector is damaged: %w", err)
		}
		apps := make([]ToldApp, 0, len(shared))
		for _, a := range shared {
			apps = append(apps, ToldApp{a.Name, a.Bundle})
		}
		r.vectors[digest] = apps
	}
	for id, vector := range of {
		byID[id].Apps = r.vectors[vector]
	}
	return nil
}

func (r *seatReader) states(ctx context.Context, ids []int64, byID map[int64]*Seat) error {
	rows, err := r.s.db.query(ctx, `SELECT site, app, bundle, wanted, state FROM site_apps WHERE site IN (`+list(ids)+`)`)
	if err != nil {
		return err
	}
	defer rows.Close()
	var id, state int64 // once, for there is a row for each site and app
	var app string
	var bundle, wanted sql.RawBytes
	for rows.Next() {
		if err := rows.Scan(&id, &app, &bundle, &wanted, &state); err != nil {
			return err
		}
		seat := byID[id]
		if seat.States == nil {
			seat.States = make([]AppState, 0, len(seat.Apps))
		}
		seat.States = append(seat.States, AppState{app, r.digest(bundle), r.digest(wanted), stateOf(int(state))})
	}
	return rows.Err()
}

// digest makes one text for equal digests: there are far fewer than rows.
func (r *seatReader) digest(data []byte) wire.Digest {
	if d, ok := r.digests[string(data)]; ok {
		return d
	}
	d := digestOf(data)
	r.digests[string(data)] = d
	return d
}

// list writes numbers of rows, which are ours, for a query.
func list(ids []int64) string {
	var b strings.Builder
	for i, id := range ids {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprint(&b, id)
	}
	return b.String()
}
