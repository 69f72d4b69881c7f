package sites

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Connected notes that a site has a session with this hub, and what its hello said. A revoked site stays revoked: its session is about to end.
// What a shop was told before it was rebuilt is taken back: that may have been halted since.
func (s *Store) Connected(ctx context.Context, site, hub string, hello wire.Hello) error {
	return s.editOne(ctx, site, true, func(ctx context.Context, t *tx, d *draft) error {
		st, accepted := &d.site.Status, hello.Generation
		rebuilt, news := false, false
		if st.Phase != api.PhaseRevoked {
			// It has enrolled again and comes for the first time since. Boxes that have nothing are new, others go on as they are.
			if rebuilt = st.Phase == api.PhaseAway && st.Since.Equal(st.EnrolledAt) && st.Generation != 0 && hello.Generation == 0; rebuilt {
				st.Generation, st.Current = 0, ""
			}
			news = accepted > st.Generation && accepted == st.DesiredGeneration // not after a restore: it has nothing newer then, whatever its apps say
			s.setPhase(st, api.PhaseConnected)
			wasOutdated := st.Outdated()
			st.Hub, st.Node = hub, hello.Node
			st.Kubernetes, st.Agent, st.Capability = hello.Versions.Kubernetes, hello.Versions.Atoll, hello.Versions.Capability
			fellBehind := st.Outdated() && !wasOutdated
			// Until this hello the site was assigned apps as if a current atoll ran it, and the agent must not fetch those.
			// A site that went back a version keeps its apps, even if its new leader does not know its generation yet.
			fromOldMedia := fellBehind && st.Generation == 0
			rebuilt = rebuilt || (fromOldMedia || hello.Versions.Adopted && !st.Adopted) && hello.Generation == 0
			st.Adopted = hello.Versions.Adopted
			if fellBehind || st.Adopted { // no report may ever replace these
				st.Trade, st.Certificates, st.Devices = nil, nil, nil
			}
			st.Uplink = uplink(st)
		}
		if rebuilt {
			return d.unassign()
		}
		if accepted == 0 {
			return nil
		}
		apps := t.statusesOf(d)
		if news && wire.StatesHash(apps) != hello.States { // what is known of its apps may be of before; then both come with its report
			accepted = 0
		}
		return t.summarize(ctx, d, apps, accepted)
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
	return s.editStatus(ctx, []string{site}, func(_ string, st *api.SiteStatus) {
		if st.Hub == hub { // a site that is with another hub by now is left alone
			s.leave(st)
			st.HubDisconnected = st.Phase == api.PhaseAway && s.stopping.Load()
		}
	})
}

// NoteStopping makes Disconnected record from now on that the hub has ended the session, so that no alert takes the
// site for lost.
func (s *Store) NoteStopping() { s.stopping.Store(true) }

// DisconnectAll notes that no site has a session with a hub that is gone. It returns how many were noted as connected.
func (s *Store) DisconnectAll(ctx context.Context, gone func(hub string) bool) (int, error) {
	all, err := s.Current(ctx, nil)
	if err != nil {
		return 0, err
	}
	left := map[string]string{} // hub by site
	for _, site := range all {
		if hub := site.Status.Hub; hub != "" && gone(hub) {
			left[site.Name] = hub
		}
	}
	err = s.editStatus(ctx, slices.Sorted(maps.Keys(left)), func(name string, st *api.SiteStatus) {
		if st.Hub == left[name] {
			s.leave(st)
			st.HubDisconnected = st.Phase == api.PhaseAway
		}
	})
	if err != nil {
		return 0, err
	}
	return len(left), nil
}

// leave notes the end of a site's session with a hub.
func (s *Store) leave(st *api.SiteStatus) {
	st.Hub = ""
	st.OutdateTrade(s.now())
	if st.Phase == api.PhaseConnected {
		s.setPhase(st, api.PhaseAway)
	}
	st.Uplink = uplink(st)
}

// SeenAt writes when sites were last heard of, for many at once.
func (s *Store) SeenAt(ctx context.Context, seen map[string]time.Time) error {
	return s.editStatus(ctx, slices.Sorted(maps.Keys(seen)), func(name string, st *api.SiteStatus) {
		st.LastSeen = &metav1.Time{Time: seen[name].UTC().Truncate(time.Second)}
	})
}

// editStatus changes the status of those of the named sites that exist.
func (s *Store) editStatus(ctx context.Context, names []string, change func(name string, st *api.SiteStatus)) error {
	for some := range slices.Chunk(names, mostPerTransaction) {
		err := s.edit(ctx, edit{names: some, apply: func(_ context.Context, _ *tx, i int, d *draft) error {
			change(some[i], &d.site.Status)
			return nil
		}})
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
	st.Phase, st.Since, st.LastSeen, st.HubDisconnected = phase, &now, &now, false
}
