// Package forward sends the messages of listed MQTT topics from the site's broker to the hub.
//
// The leader subscribes with a persistent session, appends batches to its own spool, and only then acknowledges the
// messages. The session has the same client ID on every server, so the broker hands whatever is unacknowledged to the
// next leader. Package ship empties the spools of all servers, including those of former leaders.
//
// Without topics in the settings, the package opens no file and no connection.
package forward

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
)

const (
	defaultSpoolBytes  = 256 << 20
	defaultBytesPerDay = 200_000_000
	// Periods, in ticks. Each flush takes a synced file of at least 4 KiB, and each round about 1 KB of the uplink.
	flushTicks, shipTicks = 2, 5
)

// Config is what a Forwarder needs.
type Config struct {
	Dir      string
	Settings func() settings.Resolved
	Leads    func() bool
	// Servers returns the servers that are alive, and Source the spool of one of them.
	Servers func() []string
	Source  func(node string) ship.Source
	// Tick is the time between two reads of Settings and Leads: a second, except in tests.
	Tick time.Duration
}

// Forwarder is a run.Component on every server, and the ship.Source of that server.
type Forwarder struct {
	*store
	cfg     Config
	shipper *ship.Shipper // nil without a hub
}

// target is what a subscriber is started with. The zero value means that forwarding is off.
type target struct {
	broker  settings.Broker
	filters []string
}

// New returns a forwarder that does nothing until it runs.
func New(cfg Config) *Forwarder {
	f := &Forwarder{cfg: cfg}
	f.store = &store{dir: cfg.Dir, settings: f.limits}
	return f
}

// UseHub sets the destination. Call UseHub before Run.
func (f *Forwarder) UseHub(hub ship.Hub) {
	hub.URL += "?" + telemetry.QueryMQTT
	f.shipper = ship.New(ship.Config{
		Hub: hub, Settings: f.limits, Nodes: f.cfg.Servers, Source: f.cfg.Source, Now: time.Now, MQTT: true,
	})
}

// Name implements run.Component.
func (f *Forwarder) Name() string { return "mqtt-forwarder" }

// limits returns false while forwarding is off.
func (f *Forwarder) limits() (telemetry.Settings, bool) {
	m := f.cfg.Settings().Spec.MQTT
	if m == nil || len(m.Forward.Topics) == 0 {
		return telemetry.Settings{}, false
	}
	return telemetry.Settings{
		Interval:    15 * time.Second, // ends a long round, so that Problems stays current
		SpoolBytes:  cmp.Or(m.Forward.SpoolBytes, defaultSpoolBytes),
		BytesPerDay: cmp.Or(m.Forward.BytesPerDay, defaultBytesPerDay),
	}, true
}

func (f *Forwarder) target() target {
	r := f.cfg.Settings()
	if r.Spec.MQTT == nil || len(r.Spec.MQTT.Forward.Topics) == 0 || f.shipper == nil {
		return target{}
	}
	return target{r.Broker, r.Spec.MQTT.Forward.Topics}
}

// Run implements run.Component.
func (f *Forwarder) Run(ctx context.Context, ready func()) error {
	ready()
	var (
		current target
		leading bool
		// former has every filter since the start. MQTT cannot list a session's filters, and any server may lead next.
		former []string
		stop   = func() {}
	)
	for range loop.NowAndEvery(ctx, f.cfg.Tick) {
		next := f.target()
		leads := next.filters != nil && f.cfg.Leads()
		if leads == leading && reflect.DeepEqual(next, current) {
			continue
		}
		stop()
		stop = func() {}
		if leading && next.filters == nil {
			endSession(ctx, current.broker)
		}
		former = slices.Compact(slices.Sorted(slices.Values(slices.Concat(former, next.filters))))
		if current, leading = next, leads; leads {
			stop = f.lead(ctx, next, former)
		}
	}
	stop()
	return nil
}

// lead starts the subscriber and the shipper.
func (f *Forwarder) lead(ctx context.Context, t target, former []string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	s := &subscriber{target: t, former: former, store: f.store, flushEvery: flushTicks * f.cfg.Tick}
	running.Go(func() { s.run(ctx) })
	running.Go(func() {
		defer f.findings.set(subjectShipper, nil)
		for range loop.Every(ctx, shipTicks*f.cfg.Tick) {
			f.shipper.Send(ctx)
			var first error
			if problems := f.shipper.Problems(); len(problems) > 0 {
				first = problems[0]
			}
			f.findings.set(subjectShipper, first)
		}
	})
	return func() { cancel(); running.Wait() }
}

// Problems returns what keeps messages back on this server, and then the recent losses.
func (f *Forwarder) Problems() []error {
	if _, on := f.limits(); !on {
		return nil
	}
	if f.shipper == nil {
		return []error{remedy.Wrap(errors.New("MQTT messages are not forwarded, because this server has no hub"),
			"enrol the site with a hub, or remove spec.mqtt.forward from the SiteSettings")}
	}
	return f.findings.list()
}
