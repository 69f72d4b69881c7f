package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/loop"
)

// The times of backups in a site's status are the site's word. The hub may have lost those backups: it was restored
// without them, a disk was replaced, or somebody deleted a repository. Or it has lost some of their objects. The audit
// compares the two.

const (
	auditEvery = 10 * time.Second // reads only memory, unless a site is due
	// A site is audited again after these times, and when it has reconnected or reports a backup that was missing.
	reauditMissing  = time.Minute
	reauditComplete = time.Hour
)

// audit is what the last comparison of one site saw.
type audit struct {
	at, phaseSince, missing time.Time
	problem                 string // while a backup is missing; a report replaces the text that names the damage
}

func auditOf(st *api.SiteStatus, now time.Time) audit {
	a := audit{at: now, missing: st.Storage.MissingBackup()}
	if !a.missing.IsZero() || saysDamaged(st.StorageProblem()) {
		a.problem = st.StorageProblem()
	}
	if st.Since != nil {
		a.phaseSince = st.Since.Time
	}
	return a
}

func (last audit) due(now audit) bool {
	age := now.at.Sub(last.at)
	return !now.phaseSince.Equal(last.phaseSince) || !now.missing.Equal(last.missing) || now.problem != last.problem ||
		age >= reauditComplete || (!now.missing.IsZero() && age >= reauditMissing)
}

func (s *Service) runAudits(ctx context.Context) {
	if s.cfg.Check == nil {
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
		if st.Storage == nil || !st.Storage.BackupsAtHub || (st.Hub != s.cfg.HubID && (st.Hub != "" || !leads)) {
			continue
		}
		if last := s.audits[row.Name]; !last.due(auditOf(st, s.cfg.Now())) {
			audits[row.Name] = last
			continue
		}
		_, confirmed, err := s.confirmBackups(ctx, row.Name)
		if err != nil && !errors.Is(err, sites.ErrNotFound) {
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

// confirmBackups corrects a site's status by what the hub stores. confirmed is nil if the site has changed meanwhile.
// Errors: sites.ErrNotFound.
func (s *Service) confirmBackups(ctx context.Context, name string) (check hubapi.BackupCheck, confirmed *api.SiteStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	before, err := s.cfg.Sites.Get(ctx, name)
	if err != nil {
		return check, nil, err
	}
	if check, err = s.cfg.Check(ctx, name, "", time.Time{}); err != nil {
		return check, nil, fmt.Errorf("check the backups of %s: %w", name, err)
	}
	confirmed = before.Status.DeepCopy()
	if applyCheck(confirmed, check); equality.Semantic.DeepEqual(confirmed.Storage, before.Status.Storage) {
		return check, confirmed, nil
	}
	if check.State == hubapi.BackupDamaged {
		s.cfg.Log.Warn("a site's newest backup is damaged", "site", name, "backup", check.Backup, "cause", check.Detail)
	}
	err = s.cfg.Sites.Modify(ctx, name, func(row *api.Site) (bool, error) {
		if !equality.Semantic.DeepEqual(row.Status.Storage, before.Status.Storage) { // a backup may be newer than the listing
			confirmed = nil
			return false, nil
		}
		applyCheck(&row.Status, check)
		return true, nil
	})
	if err != nil {
		return check, nil, err
	}
	return check, confirmed, nil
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
	case i >= 0 && isNew && !q.Empty:
		return s.checkComplete(ctx, r, q.Repository)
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
