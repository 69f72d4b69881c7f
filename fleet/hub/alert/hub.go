package alert

import (
	"fmt"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	certexpiry "github.com/atollhq/atoll/internal/contract/expiry"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	// hubReserveBytes is the free space above which the hub's disk is not filling, however large the disk is.
	hubReserveBytes = 2 << 30
	receiverDelay   = 5 * time.Minute
)

// Hub is what the leader knows of itself and of the fleet as a whole. Zero values are unknown.
type Hub struct {
	DiskBytes, FreeBytes int64 // of the data directory
	CertificateExpires   time.Time
	Expiring             []certexpiry.Certificate // the owner's
	Rollouts             []*api.Rollout
	Receivers            []*api.Receiver
	Sources              []*api.Source
	Backup               hubapi.HubBackup
}

// AppendHub appends what is wrong besides sites.
func AppendHub(found []Finding, hub Hub, now time.Time) []Finding {
	for _, r := range hub.Rollouts {
		f := Finding{Key: Key{Subject: r.Name, Episode: timeOf(r.Status.Since).Unix() + int64(r.Status.Wave)}, Cause: r.Spec.Release, Since: timeOf(r.Status.Since)}
		switch r.Status.State {
		case api.RolloutHalted:
			f.Type, f.Critical, f.Text = alertapi.RolloutHalted, true, "rollout "+r.Name+" has halted"
		case api.RolloutAwaitingApproval:
			f.Type, f.Text = alertapi.RolloutAwaitingApproval, "rollout "+r.Name+" awaits approval"
		case api.RolloutUndone:
			if r.Status.Totals.RolledBack == 0 || len(r.OwnApps()) == 0 {
				continue
			}
			f.Type, f.Critical, f.Text = alertapi.RolloutHalted, true, "the undo of rollout "+r.Name+" is incomplete"
		default:
			continue
		}
		message := wire.OneLine(r.Status.Message)
		if halt, ok := statustext.ParseHalt(message); ok && f.Type == alertapi.RolloutHalted {
			f.Text += " " + halt.Account()
		} else {
			f.Text = withCause(f.Text, message)
		}
		found = append(found, f)
	}
	for _, r := range hub.Receivers {
		if r.Status.State == api.ReceiverFailing { // its message is for administrators only
			found = append(found, Finding{
				Key: Key{Type: alertapi.ReceiverFailing, Subject: r.Name}, Since: timeOf(r.Status.FailingSince), Delay: receiverDelay,
				Text: "alerts do not reach receiver " + r.Name,
			})
		}
	}
	if hub.FreeBytes < min(hub.DiskBytes/100*(100-diskWarningPercent), hubReserveBytes) {
		found = append(found, Finding{
			Key: Key{Type: alertapi.DiskFilling}, Cause: "hub", Delay: time.Minute, Critical: hub.FreeBytes < hubReserveBytes/8,
			Text: fmt.Sprintf("the hub's disk has only %s of %s free", prose.Bytes(hub.FreeBytes), prose.Bytes(hub.DiskBytes)),
		})
	}
	if expires := hub.CertificateExpires; !expires.IsZero() && expires.Sub(now) < certexpiry.Margin {
		found = append(found, Finding{
			Key: Key{Type: alertapi.CertificateOverdue}, Cause: "hub", Critical: true, Since: expires.Add(-certexpiry.Margin),
			Text: "the hub's certificate " + expiry(expires, now),
		})
	}
	for _, c := range hub.Expiring {
		found = append(found, expiring(c, now))
	}
	return appendHubBackup(appendSources(found, hub.Sources), hub.Backup)
}
