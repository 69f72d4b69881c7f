// Package alert decides which alerts fire and which messages a receiver gets. It does no I/O and reads no clock.
//
// There are three steps. The functions of finding.go, site.go and hub.go list what is wrong now. State.Step waits out
// short problems, groups the others by cause, and holds back the resolution of those that flap. Outbox.Plan compares
// the alerts with what one receiver was sent, and queues the difference. Because each step compares states and reacts
// to no event, a crash at any point loses nothing: the next pass reaches the same result.
package alert

import (
	"cmp"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
)

// Key identifies a problem over time.
type Key struct {
	Type    string `json:"type"`
	Site    string `json:"site,omitempty"` // empty for rollouts and the hub
	Subject string `json:"subject,omitempty"`
	// Episode tells apart problems of one subject that are no flapping, such as the approvals of two waves.
	Episode int64 `json:"episode,omitempty"`
}

func (k Key) compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Site, other.Site), cmp.Compare(k.Subject, other.Subject), cmp.Compare(k.Type, other.Type),
		cmp.Compare(k.Episode, other.Episode))
}

// Finding is a problem that is present now.
type Finding struct {
	Key
	Text     string
	Critical bool
	// Remedy replaces that of the type while the problem is alone in its alert.
	Remedy string
	// Cause is the same for findings of a type that belong in one alert.
	Cause  string
	Labels map[string]string // of the site; shared
	// Since is when the problem began; zero if only the passes can tell.
	Since time.Time
	// Stopped is when the outage of a CannotTrade began, which may have had another cause then.
	Stopped time.Time
	// Delay is how long the problem must last before it fires. It never fires before NotBefore.
	Delay     time.Duration
	NotBefore time.Time
	// Release is what the site was assigned, for an outage. One that returns after another release is news.
	Release string
	// Stale marks the last report of a site that is away. It starts no alert, but keeps one from being called resolved.
	Stale bool
}

// joinWindow is how long after an alert last grew a problem with the same cause still joins it. The hub notices silent
// connections up to nine minutes apart, and the waves of a rollout take minutes too. A node that dies later than a
// minute after others deserves its own alert, and so does a shop that stops trading or whose fridge gets warm.
func joinWindow(alertType string) time.Duration {
	if alertType == alertapi.NodeDown || alertType == alertapi.DeviceAlarm || isVerdict(alertType) {
		return time.Minute
	}
	return 10 * time.Minute
}
