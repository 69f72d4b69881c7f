package agent

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/activation"
	"github.com/atollhq/atoll/fleet/internal/window"
)

const (
	keyActivation  = "activation"
	maxListedWaits = 20
)

// activationRecord is what the next leader needs to go on deciding without the hub.
type activationRecord struct {
	// Generation is the one that the hub announced last, at ConfirmedAt by the hub's clock.
	Generation  int64         `json:"generation,omitempty"`
	ConfirmedAt time.Time     `json:"confirmedAt,omitzero"`
	Skew        time.Duration `json:"skew,omitempty"` // see activation.Site
	// First holds the wantKey of each app that was assigned while the site ran nothing.
	First map[string]string `json:"first,omitempty"`
	// Waiting is for `atoll status` on the other servers.
	Waiting []wire.AppStatus `json:"waiting,omitempty"`
}

// readActivation returns the record and its bytes. A damaged record is an empty one: nothing is approved until the hub
// answers.
func readActivation(ctx context.Context, kv KV) (*activationRecord, []byte, error) {
	data, _, err := kv.Get(ctx, keyActivation)
	if err == nil {
		err = activationFormat.Check("the record of waiting releases", data)
	}
	if err != nil {
		return nil, nil, err
	}
	record := &activationRecord{}
	if wire.Unmarshal(data, record) != nil {
		record = &activationRecord{}
	}
	return record, data, nil
}

// site returns all that package activation needs but the Contact. assigned and hold may be nil.
func (r *activationRecord) site(now time.Time, assigned *wire.Desired, calendars *calendarCache, hold *wire.Hold) activation.Site {
	s := activation.Site{Hold: hold, Now: now.Round(0), Skew: r.Skew, ConfirmedAt: r.ConfirmedAt, Approval: wire.DefaultApproval}
	if assigned != nil {
		s.Calendar, s.ScheduleError = calendars.of(assigned.Schedule)
		s.Approval, s.Superseded = assigned.Schedule.Approval(), r.Generation != 0 && r.Generation != assigned.Generation
	}
	return s
}

// firstApps updates activationRecord.First for a new assignment. An app stays in it while its first release is active,
// because the upgrade which that release asks for goes on after the activation.
func firstApps(first map[string]string, active, assigned *wire.Desired) map[string]string {
	running := byName(active)
	out := map[string]string{}
	for _, app := range assigned.Apps {
		switch now, runs := running[app.Name]; {
		case len(running) == 0, !runs && first[app.Name] != "":
			out[app.Name] = wantKey(app)
		case runs && first[app.Name] == wantKey(now):
			out[app.Name] = first[app.Name]
		}
	}
	return out
}

// calendarCache keeps the parsed schedule of one document.
type calendarCache struct {
	schedule *wire.Schedule
	calendar *window.Calendar
	err      error
}

func (c *calendarCache) of(s *wire.Schedule) (*window.Calendar, error) {
	if s != c.schedule {
		c.schedule = s
		c.calendar, c.err = window.New(s)
	}
	return c.calendar, c.err
}
