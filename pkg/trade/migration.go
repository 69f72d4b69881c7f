package trade

import (
	"slices"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/pkg/status"
)

// withMigration names a migration before the outage that it causes, so that no release is blamed.
func (f Facts) withMigration(reasons []reason) []reason {
	i := slices.IndexFunc(reasons, func(r reason) bool { return r.stops })
	if f.MigratingOn == "" || i < 0 || (reasons[i].Cause != status.AppStopped && reasons[i].Cause != status.CheckFailed) {
		return reasons
	}
	r := status.TradeReason{
		Cause: status.VolumeMigrating, Text: "an app is stopped while " + f.MigratingOn + " moves its claim to a replicated volume",
		Remedy: "wait: the app starts by itself; the claim's events show the progress",
	}
	if f.Restoring {
		r.Text, r.Remedy = "an app is stopped while "+f.MigratingOn+" restores its claim", "wait: the app starts by itself"
	}
	return slices.Insert(reasons, i, reason{stops: true, TradeReason: r})
}

// localReasons come last, as unsavedReasons do.
func (f Facts) localReasons() []reason {
	if _, doubtful := f.doubt(); doubtful || len(f.Local) == 0 {
		return nil
	}
	r := status.TradeReason{
		Cause: status.LocalData, Text: "the data of " + prose.Some(f.Local, 3) + " is on one server's disk, and in no backup",
		Remedy: "move it to a replicated volume with `sudo atoll volume migrate " + f.Local[0] + "`",
	}
	if f.Enrolled {
		r.Remedy = "move it to replicated volumes, at all sites, with `atoll fleet volume migrate`"
	}
	return []reason{{TradeReason: r}}
}
