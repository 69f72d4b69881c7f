package alert

import (
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// MessageProblems is how many problems a message lists.
	MessageProblems = 20
	// MaxQueued bounds an outbox.
	MaxQueued = 256
	// maxRejections is how often a receiver may reject a message before the messages behind it get their turn.
	maxRejections = 5

	firstRetry, lastRetry = 2 * time.Second, 30 * time.Second
)

// The events of a Message.
const (
	Firing   = "firing"
	Updated  = "updated" // problems have joined or left, or the alert has become critical
	Resolved = "resolved"
)

// Message is one event for one receiver.
type Message struct {
	ID    string    `json:"id"` // the same in every attempt
	Event string    `json:"event"`
	At    time.Time `json:"at"`
	View  View      `json:"alert"`
	// FirstLabels are the alert's SiteLabels when it fired. Alertmanager identifies an alert by labels, which therefore
	// must not change.
	FirstLabels map[string]string `json:"firstLabels,omitempty"`
	// Escalated is set if the previous message about the alert was a warning, and this one is critical.
	Escalated  bool `json:"escalated,omitempty"`
	Rejections int  `json:"rejections,omitempty"`
}

// Outbox is what one receiver was sent, and is still to be sent. The zero value is that of a new receiver.
type Outbox struct {
	// Announced is the newest message about each unresolved alert, delivered or queued, by the alert's ID.
	Announced map[string]Message `json:"announced,omitempty"`
	Queue     []Message          `json:"queue,omitempty"`
	Dropped   int                `json:"dropped,omitempty"`

	DeliveredAt  time.Time `json:"deliveredAt,omitzero"`
	Failures     int       `json:"failures,omitempty"`
	FailingSince time.Time `json:"failingSince,omitzero"`
	RetryAt      time.Time `json:"-"`
}

// Plan queues the messages that bring the receiver to the given alerts, and reports whether it queued any. What finds
// no room is queued by a later call, so a full queue never loses an alert that still fires.
func (o *Outbox) Plan(receiver string, views []View, now time.Time) (changed bool) {
	if o.Announced == nil {
		o.Announced = map[string]Message{}
	}
	firing, waiting := make(map[string]bool, len(views)), make(map[string]bool, len(o.Queue))
	for i := range views {
		firing[views[i].ID] = true
	}
	for i := range o.Queue {
		waiting[o.Queue[i].View.ID] = true
	}
	enqueue := func(m Message) bool {
		if !o.makeRoom() {
			return false
		}
		m.ID, m.At = "msg_"+idOf(receiver, m.View.ID, m.Event, now.UnixNano()), now.UTC()
		o.Queue, o.Announced[m.View.ID], changed = append(o.Queue, m), m, true
		return true
	}
	for _, id := range slices.Sorted(maps.Keys(o.Announced)) {
		if last := o.Announced[id]; !firing[id] && enqueue(Message{Event: Resolved, View: last.View, FirstLabels: last.FirstLabels}) {
			delete(o.Announced, id)
		}
	}
	for _, v := range views {
		last, known := o.Announced[v.ID]
		if !known {
			enqueue(Message{Event: Firing, View: v, FirstLabels: v.SiteLabels})
			continue
		}
		if last.View.Severity == alertapi.Critical {
			v.Severity = alertapi.Critical
		}
		escalated := v.Severity != last.View.Severity
		if !waiting[v.ID] && (escalated || (v.Digest != last.View.Digest && now.Sub(last.At) >= joinWindow(v.Type)/2)) {
			enqueue(Message{Event: Updated, View: v, FirstLabels: last.FirstLabels, Escalated: escalated})
		}
	}
	return changed
}

// makeRoom drops the oldest alert that fired and was resolved without the receiver hearing of it, if the queue is full.
func (o *Outbox) makeRoom() bool {
	if len(o.Queue) < MaxQueued {
		return true
	}
	fired := map[string]int{}
	for i := range o.Queue {
		m := &o.Queue[i]
		if j, queued := fired[m.View.ID]; queued && m.Event == Resolved {
			o.Queue = slices.Delete(slices.Delete(o.Queue, i, i+1), j, j+1)
			o.Dropped += 2
			return true
		}
		if m.Event == Firing {
			fired[m.View.ID] = i
		}
	}
	return false
}

// Delivered records that the receiver has accepted the first n messages. With 0, the receiver has merely answered.
func (o *Outbox) Delivered(n int, now time.Time) {
	o.Queue = slices.Delete(o.Queue, 0, n)
	o.Failures, o.FailingSince, o.RetryAt = 0, time.Time{}, time.Time{}
	if n > 0 || o.DeliveredAt.IsZero() {
		o.DeliveredAt = now
	}
}

// Failed records a failed attempt. rejected means that the receiver objects to the first message itself.
func (o *Outbox) Failed(rejected bool, now time.Time) {
	if o.Failures == 0 {
		o.FailingSince = now
	}
	o.RetryAt = now.Add(retry.Exact(firstRetry, lastRetry, o.Failures))
	o.Failures++
	if !rejected || len(o.Queue) == 0 {
		return
	}
	if o.Queue[0].Rejections++; o.Queue[0].Rejections < maxRejections {
		return
	}
	head := o.Queue[0]
	o.Queue = slices.Delete(o.Queue, 0, 1)
	if o.Announced[head.View.ID].ID != head.ID {
		o.Dropped++
		return
	}
	head.Rejections = 0 // the alert still fires, so its message goes to the back
	o.Queue = append(o.Queue, head)
}
