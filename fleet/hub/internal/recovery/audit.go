package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/loop"
)

// The times of backups in a site's status are the site's word. The hub may have lost those backups: it was restored
// without them, a disk was replaced, or somebody deleted a repository. The audit compares the two.

const (
	auditEvery = 10 * time.Second // reads only memory, unless a site is due
	// A site is audited again after these times, and when it has reconnected or reports a backup that was missing.
	reauditMissing  = time.Minute
	reauditComplete = time.Hour
)

// audit is what the last comparison of one site saw.
type audit struct {
	at, phaseSince, missing time.Time
}

func auditOf(st *api.SiteStatus, now time.Time) audit {
	a := audit{at: now, missing: st.Storage.MissingBackup()}
	if st.Since != nil {
		a.phaseSince = st.Since.Time
	}
	return a
}

func (last audit) due(now audit) bool {
	age := now.at.Sub(last.at)
	return !now.phaseSince.Equal(last.phaseSince) || !now.missing.Equal(last.missing) ||
		age >= reauditComplete || !now.missing.IsZero() && age >= reauditMissing
}

func (s *Service) runAudits(ctx context.Context) {
	if s.cfg.Repositories == nil {
		return
	}
	for range loop.NowAndEvery(ctx, auditEvery) {
		if err := s.auditBackups(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("the sites' backups are not verified", "err", err)
		}
	}
}

// auditBackups covers the sites that are connected to this replica, which alone can notify them, and on the leader those
// that are away.
func (s *Service) auditBackups(ctx context.Context) (failure error) {
	rows, _ := s.cfg.Sites.AllRemembered()
	audits, leads := map[string]audit{}, s.cfg.Leads()
	for _, row := range rows {
		st := &row.Status
		if st.Storage == nil || !st.Storage.BackupsAtHub || st.Hub != s.cfg.HubID && (st.Hub != "" || !leads) {
			continue
		}
		if last := s.audits[row.Name]; !last.due(auditOf(st, s.cfg.Now())) {
			audits[row.Name] = last
			continue
		}
		confirmed, err := s.confirmBackups(ctx, row.Name)
		if err != nil {
			failure = err
		}
		if confirmed == nil {
			continue
		}
		if audits[row.Name] = auditOf(confirmed, s.cfg.Now()); !audits[row.Name].missing.IsZero() {
			s.cfg.Gateway.Poke(ctx, row.Name) // the orders ask for a backup
		}
	}
	s.audits = audits
	return failure
}

// confirmBackups corrects a site's status by what the hub stores. It returns nil if the site has changed meanwhile.
func (s *Service) confirmBackups(ctx context.Context, name string) (confirmed *api.SiteStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	before, err := s.cfg.Sites.Get(ctx, name)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	repositories, err := s.cfg.Repositories(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("list the backups of %s: %w", name, err)
	}
	var newest time.Time
	if len(repositories) > 0 {
		newest = repositories[len(repositories)-1].Newest
	}
	confirmed = before.Status.DeepCopy()
	if confirmed.ConfirmBackups(newest); equality.Semantic.DeepEqual(confirmed.Storage, before.Status.Storage) {
		return confirmed, nil
	}
	err = s.cfg.Sites.Modify(ctx, name, func(row *api.Site) (bool, error) {
		if !equality.Semantic.DeepEqual(row.Status.Storage, before.Status.Storage) { // a backup may be newer than the listing
			confirmed = nil
			return false, nil
		}
		row.Status.ConfirmBackups(newest)
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	return confirmed, nil
}

// checkStored refuses a recovery from a repository that the hub lacks. Only the owner can read which one a ticket opens.
// A new recovery that may start empty goes without its ticket instead.
func (s *Service) checkStored(ctx context.Context, r *record, q hubapi.NewRecovery, isNew bool) error {
	if q.Repository == "" || s.cfg.Repositories == nil || r.Handover || r.arrived() {
		return nil
	}
	repositories, err := s.cfg.Repositories(ctx, r.From)
	if err != nil {
		return fmt.Errorf("list the backups of %s: %w", r.From, err)
	}
	i := slices.IndexFunc(repositories, func(one backup.Summary) bool { return one.ID == q.Repository && one.Backups > 0 })
	switch {
	case i >= 0 && isNew && !q.Empty && !r.Before.IsZero() && r.Before.Before(repositories[i].Oldest):
		return refuse(fmt.Errorf("%s has no backup from before %s", r.From, r.Before.UTC().Format(time.RFC3339)),
			"give --before a time after %s, when its oldest backup was taken", repositories[i].Oldest.UTC().Format(time.RFC3339))
	case i >= 0:
		return nil
	case isNew && q.Empty:
		r.Ticket = nil
		return nil
	case isNew:
		return notStored(r.From, "add --empty")
	}
	return notStored(r.From, fmt.Sprintf("run `atoll fleet site %s %s --cancel`", r.Kind, r.Site))
}

func notStored(name, toStartEmpty string) error {
	return refuse(fmt.Errorf("%s has made backups, but the hub does not have them", name),
		"if the hub was restored, copy its directory backups back; if the site still runs, wait for its next backup; "+
			"%s to start the apps without their data", toStartEmpty)
}
