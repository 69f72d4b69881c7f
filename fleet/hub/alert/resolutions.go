package alert

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
)

// repeatResolutionsFor is as long as Prometheus repeats its own.
const repeatResolutionsFor = 15 * time.Minute

// Resolutions are the delivered resolutions that an Alertmanager gets again, oldest first. Alertmanager accepts and
// ignores an end time that its own clock has not reached, so one delivery may leave the alert firing.
type Resolutions []Message

// After returns what is left to repeat once r and the given messages have been delivered.
func (r Resolutions) After(delivered []Message, now time.Time) Resolutions {
	for _, m := range delivered {
		if m.Escalated { // the warning is an alert of its own in Alertmanager, and has ended
			m.Event, m.View.Severity, m.Escalated = Resolved, alertapi.Warning, false
		}
		if m.Event == Resolved {
			r = append(r, m)
		}
	}
	r = slices.DeleteFunc(r, func(m Message) bool { return now.Sub(m.At) >= repeatResolutionsFor })
	return r[max(0, len(r)-MaxQueued):]
}
