package report

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/retry"
)

// deviceStatesEvery bounds what a flapping device costs on a metered uplink. A new alarm does not wait.
const deviceStatesEvery = 30 * time.Second

// Devices keeps the hub informed of the site's devices. The zero value is ready.
type Devices struct {
	mu        sync.Mutex
	now, sent *wire.Devices // nil while unknown
	sentAt    time.Time
}

// Run asks for the devices at an interval until ctx ends, and calls changed when Unsent has news. ask may be nil.
func (d *Devices) Run(ctx context.Context, ask func(context.Context) (wire.Devices, error), every time.Duration, changed func()) {
	for ok := ask != nil; ok; ok = retry.Sleep(ctx, every) {
		now, err := ask(ctx)
		if err != nil || ctx.Err() != nil { // the node is starting or stopping, and the hub keeps what it has
			continue
		}
		d.mu.Lock()
		d.now = &now
		d.mu.Unlock()
		if d.Unsent() != nil {
			changed()
		}
	}
}

// Unsent returns the devices if the hub should get them now.
func (d *Devices) Unsent() *wire.Devices {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.now == nil || d.sent == nil {
		return d.now
	}
	now, sent, age := d.now, d.sent, time.Since(d.sentAt)
	sameStates := now.Total == sent.Total && now.Alarms == sent.Alarms && now.Failing == sent.Failing &&
		slices.EqualFunc(now.Items, sent.Items, func(a, b wire.Device) bool {
			return a.Name == b.Name && a.State == b.State && a.Alarm == b.Alarm && (a.Problem == "") == (b.Problem == "")
		})
	starting := slices.ContainsFunc(sent.Items, func(d wire.Device) bool { return d.State == wire.DeviceStarting })
	switch {
	case now.Alarms > sent.Alarms, now.Total != sent.Total, !sameStates && (starting || age >= deviceStatesEvery):
		return now
	case age >= wire.DeviceReadingsEvery && !slices.Equal(now.Items, sent.Items):
		return now
	}
	return nil
}

// Confirm notes what the hub has received. sent may be nil.
func (d *Devices) Confirm(sent *wire.Devices) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if sent != nil {
		d.sent, d.sentAt = sent, time.Now()
	}
}

// Resend forgets what the hub has, which may have been restored from a backup.
func (d *Devices) Resend() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sent = nil
}

// Now returns the devices, or nil while they are not known.
func (d *Devices) Now() *wire.Devices {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.now
}
