package recovery

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// A damaged backup counts as a missing one, so that it is not shown as fresh and the site is asked for another. Only
// the text of the problem differs.

func saysDamaged(text string) bool { return strings.HasPrefix(text, hubapi.DamagedBackupProblem) }

// applyCheck corrects a site's status by a check of its newest backup.
func applyCheck(st *api.SiteStatus, check hubapi.BackupCheck) {
	storage := st.Storage
	if storage == nil || !storage.BackupsAtHub {
		return
	}
	// Back to the site's own word, to see whether it has a problem that must not be overwritten.
	if saysDamaged(storage.Problem) {
		storage.Problem = ""
	}
	if saysDamaged(st.Message) {
		st.Message = ""
	}
	st.ConfirmBackups(time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC))
	own := storage.Problem

	st.ConfirmBackups(check.Usable)
	if check.State != hubapi.BackupDamaged {
		return
	}
	for i := range storage.Volumes {
		// Reports lag by minutes, so the site may not have reported the damaged backup yet.
		if v := &storage.Volumes[i]; v.MissingBackup == nil {
			v.MissingBackup = v.LastBackup.DeepCopy()
		}
	}
	if own == "" {
		text := fmt.Sprintf("%s: %s; the site makes a new one when it is connected", hubapi.DamagedBackupProblem, check.Detail)
		if st.Message == storage.Problem {
			st.Message = text
		}
		storage.Problem = text
	}
}

// ServeCheck checks the newest backup of the request's site now. The caller has authorized the user for that site.
func (s *Service) ServeCheck(r *http.Request, _ user.Info) (*hubapi.BackupCheck, error) {
	name := r.PathValue("site")
	check, confirmed, err := s.confirmBackups(r.Context(), name)
	switch {
	case errors.Is(err, sites.ErrNotFound):
		return nil, unknownSite(name)
	case err != nil:
		s.cfg.Log.Warn("a site's backup is not checked", "site", name, "err", err)
		return nil, remedy.Wrap(errors.New("the hub cannot read its storage for backups"), "read the hub's log")
	default:
		return new(withReport(check, confirmed)), nil
	}
}

// withReport adds to a check what only the site's status can tell. st may be nil.
func withReport(check hubapi.BackupCheck, st *api.SiteStatus) hubapi.BackupCheck {
	if st == nil || st.Storage == nil || check.State == hubapi.BackupDamaged {
		return check
	}
	if missing := st.Storage.MissingBackup(); !missing.IsZero() {
		check.State, check.Detail = hubapi.BackupMissing, "the hub lacks the site's backup of "+missing.UTC().Format(time.RFC3339)
	} else if st.Storage.BackupSeconds > 0 && !st.Storage.BackupsAtHub && check.State != hubapi.BackupUnchecked {
		check.State, check.Detail = hubapi.BackupUnchecked, "the site does not report that its backups go to the hub"
	} else if claims := st.Storage.Lacks(neverBackedUp); len(claims) > 0 && check.State == hubapi.BackupComplete {
		check.State, check.Detail = hubapi.BackupIncomplete, "the backup lacks "+prose.Some(claims, 3)+"; the next one includes new volumes"
		if len(st.Storage.LocalClaims) > 0 {
			check.Detail = "the backup lacks " + prose.Some(claims, 3) + "; move local claims with `atoll volume migrate` at the site"
		}
	}
	return check
}

// checkComplete refuses a restore that would fail halfway, when blank nodes are installed and the shop is waiting.
func (s *Service) checkComplete(ctx context.Context, r *record, repository string) error {
	check, err := s.cfg.Check(ctx, r.From, repository, r.Before)
	if err != nil {
		return fmt.Errorf("check the backups of %s: %w", r.From, err)
	}
	if check.State != hubapi.BackupDamaged {
		return nil
	}
	damaged := fmt.Errorf("the backup of %s from %s is damaged: %s", r.From, check.Taken.Format(time.RFC3339), check.Detail)
	if check.Usable.IsZero() {
		return refuse(damaged, repairOrTry)
	}
	return refuse(damaged, "add --before %s for the newest complete backup; or "+repairOrTry, check.Usable.Format(time.RFC3339))
}

const repairOrTry = "copy the object back from the hub's own backup; or add --empty to restore what can be read"
