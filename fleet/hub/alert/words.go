package alert

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/prose"
)

// maxSummaryLabels is how many of the labels that the affected sites share a summary shows.
const maxSummaryLabels = 3

// summary says in one line what broke and where.
func summary(a *alertapi.Alert, scope Scope) string {
	first := a.Problems[0]
	if a.Count == 1 {
		return first.String()
	}
	where := ""
	switch {
	case a.Sites == 1:
		where = " at " + first.Site
	case a.Sites > 1:
		where = fmt.Sprintf(" at %d sites%s", a.Sites, commonLabels(a.SiteLabels))
	}
	switch a.Type {
	case alertapi.CannotTrade:
		return withCause("no trade"+where, scope.Cause)
	case alertapi.TradeAtRisk:
		return withCause("trade is at risk"+where, scope.Cause)
	case alertapi.SiteLost:
		return fmt.Sprintf("%d sites%s are offline", a.Sites, commonLabels(a.SiteLabels))
	case alertapi.NodeDown:
		return fmt.Sprintf("%d nodes are down%s", a.Count, where)
	case alertapi.AppFailing:
		if app, cause, _ := strings.Cut(scope.Cause, ": "); app != "" {
			return withCause("app "+app+" is failing"+where, cause)
		}
		return "apps are failing" + where
	case alertapi.AppWarning:
		if scope.Cause != "" {
			return "app " + scope.Cause + " has a warning" + where
		}
		return "apps have warnings" + where
	case alertapi.DiskFilling:
		if scope.Cause == causeVolume {
			return "volumes are full or nearly full" + where
		}
		return fmt.Sprintf("%d disks are nearly full%s", a.Count, where)
	case alertapi.DiskFailing:
		return fmt.Sprintf("%d nodes have failing disks%s", a.Count, where)
	case alertapi.DataUnencrypted:
		return "data of encrypted sites is on plain disks" + where
	case alertapi.VolumeDegraded:
		return "volumes are degraded" + where
	case alertapi.BackupOverdue:
		if scope.Cause == causeDamaged || strings.Contains(first.Text, backup.ReadBackDamage) {
			return "backups are damaged" + where
		}
		return "backups are overdue" + where
	case alertapi.UplinkMetered:
		return "the backup link is in use" + where
	case alertapi.DeviceAlarm:
		return "devices are beyond a limit" + where
	case alertapi.DeviceFailing:
		return "devices are silent or failing" + where
	case alertapi.CertificateOverdue:
		return "certificates were not renewed" + where
	case alertapi.CertificateExpiring:
		if scope.Cause != "" {
			return "the certificate of " + scope.Cause + " expires soon or has expired" + where
		}
		return "certificates expire soon or have expired" + where
	case alertapi.RolloutHalted:
		return fmt.Sprintf("%d rollouts have halted", a.Count)
	case alertapi.RolloutAwaitingApproval:
		return fmt.Sprintf("%d rollouts await approval", a.Count)
	case alertapi.ReceiverFailing:
		return fmt.Sprintf("alerts do not reach %d receivers", a.Count)
	case alertapi.SourceFailing:
		return fmt.Sprintf("%d sources are failing", a.Count)
	}
	return prose.Count(a.Count, "problem") + where
}

// commonLabels often names the cause of an outage: a region, or a carrier.
func commonLabels(labels map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(labels))[:min(len(labels), maxSummaryLabels)] {
		pairs = append(pairs, key+"="+labels[key])
	}
	if len(pairs) == 0 {
		return ""
	}
	return " (" + strings.Join(pairs, ", ") + ")"
}

// remedy says what to do first. Its commands name the first problem, so that they can be pasted.
func remedy(a *alertapi.Alert) string {
	site, subject := a.Problems[0].Site, a.Problems[0].Subject
	show := "`atoll fleet site show " + site + "`"
	switch a.Type {
	case alertapi.CannotTrade, alertapi.TradeAtRisk:
		return show + " gives the cause and the remedy, and `atoll fleet status` lists the other sites."
	case alertapi.NodeDown:
		return "Have the machine's power and network cable checked, and replace the machine if it does not start. " + show +
			" shows what still runs. A site of three servers stops if it loses a second one."
	case alertapi.SiteLost:
		if a.Sites > 1 {
			return "Look for a shared cause: a carrier, the power grid, or the way to the hub. Sites that only lost their uplink " +
				"keep running. `atoll fleet site list --phase Away` lists them."
		}
		return "Ask the site whether it has power and internet. If only the uplink is gone, its apps keep running. " + show + " shows the last known state."
	case alertapi.AppFailing:
		return "`atoll fleet why " + site + "` gives the cause, and says whether the site has rolled a release back. " +
			"If that release was not at fault, use `atoll fleet rollout retry`."
	case alertapi.AppWarning:
		return "A part of the app does not work, and the site does not roll it back. `atoll fleet why " + site + "` names the object " +
			"and the cause; `kubectl describe` of that object at the site has the details."
	case alertapi.RolloutHalted:
		return "`atoll fleet rollout show " + subject + "` lists the failures. Then push a fix, or undo, retry or resume the rollout."
	case alertapi.RolloutAwaitingApproval:
		return "Check `atoll fleet rollout show " + subject + "`, then run `atoll fleet rollout promote " + subject + " --reason TEXT`."
	case alertapi.DiskFilling:
		switch {
		case site == "":
			return "Enlarge the disk of the hub's data directory, or free space on it. A hub with a full disk refuses pushes."
		case subject == "", strings.Contains(subject, "/"): // a claim
			return "Raise the claim's storage request and push, or delete data. " + show + " lists the volumes."
		}
		return "Free space on the node: `sudo atoll status` there names the directory. Pods are evicted when less than 5% is free."
	case alertapi.DiskFailing:
		return "Replace the disk or the machine. For a temperature alone, have the fan checked; for a file system's errors alone, reboot the " +
			"node first. " + show + " shows whether the volumes have other copies and backups."
	case alertapi.DataUnencrypted:
		return "Replace each server that " + show + " lists as unencrypted with a blank one that has disk-encryption, or fail a guest back. " +
			"To accept plain disks, give the site the label plain-disks=accepted."
	case alertapi.VolumeDegraded:
		return show + " shows which copy is missing. Bring its node back or replace the node; the copy then catches up by itself."
	case alertapi.BackupOverdue:
		if site == "" {
			return hubBackupRemedy
		}
		if strings.Contains(a.Problems[0].Text, backup.ReadBackDamage) {
			return changedBackupRemedy
		}
		return show + " shows the last backups. Check that the site reaches the backup destination, and that the destination has room."
	case alertapi.UplinkMetered:
		return "Have the main link repaired; transfers then resume by themselves. " + show + " shows which releases wait, and the last backups."
	case alertapi.DeviceAlarm:
		return "Have the shop check the device, and the goods that depend on it. " + show + " shows the readings."
	case alertapi.DeviceFailing:
		return show + " gives the cause. If the device is silent, have its power and cable checked: a silent device raises no alarm."
	case alertapi.CertificateOverdue:
		if site == "" {
			return "The hub renews its certificate by itself. Look for the error in its log, and check its clock and that its data directory is writable."
		}
		return "Run `sudo atoll status` on a server of the site, and check its clock and that its proxy passes /v1/renew."
	case alertapi.CertificateExpiring:
		return "Replace each certificate before its date. For a site's certificate, `sudo atoll status` on a server says how."
	case alertapi.ReceiverFailing:
		return "`atoll fleet receiver test " + subject + "` gives the cause. Its messages are queued meanwhile."
	case alertapi.SourceFailing:
		return "`kubectl get source " + subject + "` gives the cause and the remedy. Sites keep the last release meanwhile."
	case alertapi.RegionLost:
		return "Check the region's hub, whose URL `atoll fleet hub list` shows. If only its link to this hub is down, it still serves its sites."
	case alertapi.RegionFailing:
		return "`atoll fleet hub list` gives the cause. Push a fix or repair the region, which tries a refused release again every minute."
	}
	return ""
}

func path(a *alertapi.Alert) string {
	first := a.Problems[0]
	switch {
	case a.Sites == 1:
		return "/ui/sites/" + url.PathEscape(first.Site)
	case a.Count == 1 && (a.Type == alertapi.RolloutHalted || a.Type == alertapi.RolloutAwaitingApproval):
		return "/ui/rollouts/" + url.PathEscape(first.Subject)
	}
	return "/ui/alerts"
}
