package sites

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Connected notes that a site has a session with this hub, and what its hello said. A revoked site stays revoked: its session is about to end.
// What a shop was told before it was rebuilt is taken back: that may have been halted since.
func (s *Store) Connected(ctx context.Context, site, hub string, hello wire.Hello) error {
	return s.change(ctx, func(ctx context.Context, t *tx) error {
		id, err := t.id(ctx, site)
		if err != nil {
			return err
		}
		rebuilt, news, accepted := false, false, hello.Generation
		err = t.modify(ctx, site, func(o *api.Site) (bool, error) {
			st := &o.Status
			if st.Phase == api.PhaseRevoked {
				return false, nil
			}
			before := *st
			// It has enrolled again and comes for the first time since. Boxes that have nothing are new, others go on as they are.
			if rebuilt = st.Phase == api.PhaseAway && st.Since.Equal(st.EnrolledAt) && st.Generation != 0 && hello.Generation == 0; rebuilt {
				st.Generation, st.Current = 0, ""
			}
			news = accepted > st.Generation && accepted == st.DesiredGeneration // not after a restore: it has nothing newer then, whatever its apps say
			s.setPhase(st, api.PhaseConnected)
			st.Hub, st.Node = hub, hello.Node
			st.Kubernetes, st.Agent, st.Capability = hello.Versions.Kubernetes, hello.Versions.Atoll, hello.Versions.Capability
			st.Uplink = uplink(st)
			return !reflect.DeepEqual(*st, before), nil
		})
		if err == nil && rebuilt {
			return t.unassign(ctx, id)
		}
		if err != nil || accepted == 0 {
			return err
		}
		if news { // what is known of its apps may be of before; then both come with its report
			apps, err := t.apps(ctx, id)
			if err != nil {
				return err
			}
			if wire.StatesHash(apps) != hello.States {
				accepted = 0
			}
		}
		_, err = t.summarize(ctx, id, site, accepted, false)
		return err
	})
}

// Restored notes in the rows of a restored backup (SQLite), before a hub opens them, that sites may have something newer than the rows say: those that had what
// they were told then, until they say what they have. What is released next goes to them in waves, also to those that come back only later. Of the others it
// has to be known that they have not heard yet of what they were told: that may be halted.
func Restored(ctx context.Context, path string) error {
	db, err := sql.Open("sqlite", "file:"+path+"?_pragma=temp_store(MEMORY)")
	if err != nil {
		return err
	}
	defer db.Close()
	if _, err := db.ExecContext(ctx, `UPDATE sites SET status = json_set(status, '$.generation', json_extract(status, '$.desiredGeneration') + 1)
		WHERE json_extract(status, '$.generation') = json_extract(status, '$.desiredGeneration')`); err != nil {
		return fmt.Errorf("note that sites may have something newer: %w", err)
	}
	return nil
}

// Disconnected notes that a site's session with this hub has ended.
func (s *Store) Disconnected(ctx context.Context, site, hub string) error {
	err := s.Modify(ctx, site, s.leave(hub))
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

// DisconnectAll notes that no site has a session with a hub that is gone. It returns how many were noted as connected.
func (s *Store) DisconnectAll(ctx context.Context, gone func(hub string) bool) (int, error) {
	type session struct{ site, hub string }
	var left []session
	rows, err := s.db.query(ctx, `SELECT name, status FROM sites`)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	for rows.Next() {
		var name, text string
		if err := rows.Scan(&name, &text); err != nil {
			return 0, err
		}
		var st struct{ Hub string }
		if err := json.Unmarshal([]byte(text), &st); err != nil {
			return 0, fmt.Errorf("site %s: its row is damaged: %w", name, err)
		}
		if st.Hub != "" && gone(st.Hub) {
			left = append(left, session{name, st.Hub})
		}
	}
	if err := rows.Err(); err != nil {
		return 0, err
	}
	for some := range slices.Chunk(left, mostPerTransaction) {
		err := s.change(ctx, func(ctx context.Context, t *tx) error {
			for _, one := range some {
				if err := t.modify(ctx, one.site, s.leave(one.hub)); err != nil && !errors.Is(err, ErrNotFound) {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return 0, err
		}
	}
	return len(left), nil
}

// leave notes the end of a site's session with a hub. A site that is with another hub by now is left alone.
func (s *Store) leave(hub string) func(o *api.Site) (bool, error) {
	return func(o *api.Site) (bool, error) {
		if o.Status.Hub != hub {
			return false, nil
		}
		o.Status.Hub = ""
		if o.Status.Phase == api.PhaseConnected {
			s.setPhase(&o.Status, api.PhaseAway)
		}
		o.Status.Uplink = uplink(&o.Status)
		return true, nil
	}
}

// SeenAt writes when sites were last heard of, for many at once.
func (s *Store) SeenAt(ctx context.Context, seen map[string]time.Time) error {
	for names := range slices.Chunk(slices.Sorted(maps.Keys(seen)), mostPerTransaction) {
		err := s.change(ctx, func(ctx context.Context, t *tx) error {
			for _, name := range names {
				err := t.modify(ctx, name, func(o *api.Site) (bool, error) {
					o.Status.LastSeen = &metav1.Time{Time: seen[name].UTC().Truncate(time.Second)}
					return true, nil
				})
				if err != nil && !errors.Is(err, ErrNotFound) {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) setPhase(st *api.SiteStatus, phase api.Phase) {
	if st.Phase == phase {
		return
	}
	now := metav1.Time{Time: s.now()}
	st.Phase, st.Since, st.LastSeen = phase, &now, &now
}
