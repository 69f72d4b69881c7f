package activator

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/agent/activator/activation"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/window"
)

const (
	keyActivation  = "activation"
	maxListedWaits = 20
)

// Record is what the next leader needs to go on deciding without the hub.
type Record struct {
	// Generation is the one that the hub announced last, at ConfirmedAt by the hub's clock.
	Generation  int64         `json:"generation,omitempty"`
	ConfirmedAt time.Time     `json:"confirmedAt,omitzero"`
	Skew        time.Duration `json:"skew,omitempty"` // see activation.Site
	// First holds the App.Key of each app that was assigned while the site ran nothing.
	First map[string]string `json:"first,omitempty"`
	// Arrivals has, by app, how each change that is not active yet has reached the site.
	Arrivals map[string]Arrival `json:"arrivals,omitempty"`
	// Waiting is for `atoll status` on the other servers.
	Waiting []wire.AppStatus `json:"waiting,omitempty"`
}

// ReadRecord returns the record and its bytes. A damaged record is an empty one: nothing is approved until the hub
// answers.
func ReadRecord(ctx context.Context, kv records.KV) (*Record, []byte, error) {
	data, _, err := kv.Get(ctx, keyActivation)
	if err == nil {
		err = records.ActivationFormat.Check("the record of waiting releases", data)
	}
	if err != nil {
		return nil, nil, err
	}
	record := &Record{}
	if wire.Unmarshal(data, record) != nil {
		record = &Record{}
	}
	return record, data, nil
}

// site returns all that package activation needs but the Contact. assigned and hold may be nil.
func (r *Record) site(now time.Time, assigned *wire.Desired, calendars *calendarCache, hold *wire.Hold) activation.Site {
	s := activation.Site{Hold: hold, Now: now.Round(0), Skew: r.Skew, ConfirmedAt: r.ConfirmedAt, Approval: wire.DefaultApproval}
	if assigned != nil {
		s.Calendar, s.ScheduleError = calendars.of(assigned.Schedule)
		s.Approval, s.Superseded = assigned.Schedule.Approval(), r.Generation != 0 && r.Generation != assigned.Generation
	}
	return s
}

// firstApps updates Record.First for a new assignment. An app stays in it while its first release is active,
// because the upgrade which that release asks for goes on after the activation.
func firstApps(first map[string]string, active, assigned *wire.Desired) map[string]string {
	running := depot.ByName(active)
	out := map[string]string{}
	for _, app := range assigned.Apps {
		switch now, runs := running[app.Name]; {
		case len(running) == 0, !runs && first[app.Name] != "":
			out[app.Name] = app.Key()
		case runs && first[app.Name] == now.Key():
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

// UpgradeDecision decides on the next step of an upgrade that the app has activated, or a person if app is empty.
func UpgradeDecision(ctx context.Context, now func() time.Time, d *depot.Depot, app string) (activation.Decision, error) {
	record, _, err := ReadRecord(ctx, d.KV)
	if err != nil {
		return activation.Decision{}, err
	}
	hold, err := records.ReadHold(ctx, d.KV)
	if err == nil {
		err = d.CheckCurrent(ctx)
	}
	if err != nil {
		return activation.Decision{}, err
	}
	first := false
	if active, has := depot.ByName(d.Current())[app]; has {
		t, err := records.ReadTrial(ctx, d.KV, app)
		key := active.Key()
		if err != nil || active.Activation == wire.ActivateNow || t.Bad == key { // an undo, an override or a rollback
			return activation.Decision{}, err
		}
		first = record.First[app] == key
	}
	site := record.site(now(), d.Assigned(), &calendarCache{}, hold)
	site.Calendar = site.Calendar.For(app) // only the platform's apps can hold a ClusterVersion
	return activation.Permit(site, first), nil
}
