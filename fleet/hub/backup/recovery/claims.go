package recovery

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/guest"
	"github.com/atollhq/atoll/internal/prose"
)

// A recovery leaves a claim without its data only if the request names the claim. The hub checks that by the source's
// last report, before anything is stopped or installed. The target checks it again by the backup that it has opened.

// checkClaims follows checkStored, which may take the ticket from a new recovery. A repeated request need not accept
// again that there is no backup.
func (r *record) checkClaims(q hubapi.NewRecovery, source site, repeated bool) error {
	if repeated && len(r.Ticket) > 0 { // the report may be that of the blank nodes by now
		return nil
	}
	unnamed := slices.DeleteFunc(r.unsaved(source.storage), func(claim string) bool { return slices.Contains(r.EmptyClaims, claim) })
	noBackup := len(r.Ticket) == 0 && !q.Empty && !repeated
	if len(unnamed) == 0 && !noBackup {
		return nil
	}
	q.Empty, q.EmptyClaims = len(r.Ticket) == 0 || q.Empty, slices.Concat(r.EmptyClaims, unnamed)
	if noBackup {
		return refuse(fmt.Errorf("the hub knows no backup of %s", r.From),
			"turn on spec.backups in the SiteSettings of %s and wait for a backup; or start the apps without their data: %s", r.From, q.Command(r.Site))
	}
	advice := "to go ahead without that data"
	if source.connected && len(r.Ticket) > 0 {
		advice = "move local claims with `atoll volume migrate` at the site, and make a backup; or, " + advice
	}
	return refuse(fmt.Errorf("%s has no backup of %s %s", r.From, prose.Pick(len(unnamed), "claim", "claims"), prose.Some(unnamed, 5)),
		"%s: %s", advice, q.Command(r.Site))
}

// unsaved lists the claims that would come back without their data, under their names at home.
func (r *record) unsaved(storage *api.SiteStorage) []string {
	switch {
	case storage == nil:
		return nil
	case len(r.Ticket) == 0:
		return r.ownClaims(storage.Lacks(func(api.SiteVolume) bool { return true }))
	case r.Handover || r.Complete: // the last backup has every replicated volume
		return r.ownClaims(storage.LocalClaims)
	}
	return r.ownClaims(storage.Lacks(neverBackedUp))
}

func neverBackedUp(v api.SiteVolume) bool { return v.LastBackup == nil }

// ownClaims picks, among the source's claims, those of the record's site.
func (r *record) ownClaims(claims []string) (own []string) {
	for _, claim := range claims {
		namespace, name, _ := strings.Cut(claim, "/")
		if r.From == r.Site {
			own = append(own, claim)
		} else if home, ok := strings.CutSuffix(namespace, guest.Suffix(r.Site)); ok {
			own = append(own, home+"/"+name)
		}
	}
	return own
}

// lacksReported reports whether the hub lacks a backup that the source has made, and that the recovery needs.
func (r *record) lacksReported(storage *api.SiteStorage) bool {
	return !r.Handover && !r.Complete && !storage.MissingBackup().IsZero() &&
		len(r.ownClaims(storage.Lacks(neverBackedUp))) > len(r.ownClaims(storage.LocalClaims))
}
