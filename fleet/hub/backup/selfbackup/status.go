package selfbackup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Status reads only memory, which is current on the leader. s may be nil.
func (s *Service) Status() hubapi.HubBackup {
	if s == nil {
		return hubapi.HubBackup{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.status
	complete := st.Last
	if s.copiesSites() {
		complete = st.SiteBackups
	}
	if complete.IsZero() {
		complete = s.since
	}
	// Decided here and not by the loop, which may hang on a share.
	st.Overdue = s.cfg.Now().Sub(complete) > 2*s.cfg.Interval
	return st
}

// reset forgets what this replica knew when it last led.
func (s *Service) reset() {
	st := hubapi.HubBackup{Scheduled: true, IntervalSeconds: int64(s.cfg.Interval / time.Second)}
	if s.cfg.Database {
		st.Omits = append(st.Omits, hubapi.OmitsDatabase)
	}
	if !s.copiesSites() {
		st.Omits = append(st.Omits, hubapi.OmitsSiteBackups)
	}
	if s.omitsImages() {
		st.Omits = append(st.Omits, hubapi.OmitsImages)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status, s.since = st, s.cfg.Now()
}

func (s *Service) update(change func(*hubapi.HubBackup)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.status)
}

// observe notes what the destination holds.
func (s *Service) observe(at state, kept []archive) {
	var newest archive
	if len(kept) > 0 {
		newest = kept[len(kept)-1]
	}
	s.update(func(st *hubapi.HubBackup) {
		st.Last, st.SizeBytes, st.Kept, s.since = newest.time, newest.sizeBytes, len(kept), at.Since
		if s.copiesSites() {
			st.SiteBackups = at.SiteBackups
		}
	})
}

const kindIdentity sites.Kind = "hub-backup"

// IdentityIn returns a Config.Identity that keeps the ID in the sites database, and so in every backup.
func IdentityIn(rows *sites.Store) func(context.Context) (string, error) {
	type identity struct {
		ID string `json:"id"`
	}
	return func(ctx context.Context) (string, error) {
		body, err := rows.Object(ctx, kindIdentity, "identity")
		if errors.Is(err, sites.ErrNotFound) {
			err = rows.ChangeObject(ctx, kindIdentity, "identity", func(old []byte) (_ []byte, err error) {
				if body = old; old == nil {
					body, err = format.Marshal(identity{rand.Text()})
				}
				return body, err
			})
		}
		if err != nil {
			return "", err
		}
		if err := format.Check("the hub's ID", body); err != nil {
			return "", err
		}
		var stored identity
		err = json.Unmarshal(body, &stored)
		return stored.ID, err
	}
}
