package alert

import (
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
)

const (
	// causeDamaged tells a damaged backup from a late one.
	causeDamaged = "damaged"
	// hubBackupDelay outlasts the first retry, and the first backup of a hub that was stopped for long.
	hubBackupDelay = time.Minute

	damagedBackupRemedy = "A connected site repairs its backup by itself. Find out why the hub's storage loses objects; " +
		"`atoll fleet site backups check` checks all sites."
	changedBackupRemedy = "The site repairs the damage in a new backup, which `sudo atoll backup verify` on a server checks. Do not restore " +
		"older backups. Find out why the destination's storage changes or loses data."
	hubBackupRemedy = "`atoll fleet status` gives the cause and the age of the last backup. Check that the destination of --hub-backup is " +
		"reachable and has room."
)

// appendHubBackup makes no finding for a hub without a schedule, which may be backed up by other means.
func appendHubBackup(found []Finding, b hubapi.HubBackup) []Finding {
	f := Finding{Key: Key{Type: alertapi.BackupOverdue}, Cause: "hub", Delay: hubBackupDelay}
	switch {
	case b.Overdue:
		f.Text, f.Critical = withCause("the hub's own backup is overdue", b.Problem), true
	case b.Problem != "":
		f.Text = withCause("the hub's own backup fails", b.Problem)
		if strings.Contains(b.Problem, " is damaged: ") { // room and reach do not help with that
			f.Remedy = b.Remedy
		}
	default:
		return found
	}
	return append(found, f)
}
