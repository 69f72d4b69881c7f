package telemetrytest

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/telemetry/forward"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
)

// Forwarders are the real MQTT forwarders of the servers n1 and n2, on a fast tick. At first n1 leads.
type Forwarders struct {
	// Dir has a directory for the spool of each server.
	Dir string

	servers  map[string]*forward.Forwarder
	leader   atomic.Pointer[string]
	settings atomic.Pointer[settings.Resolved]
}

// StartForwarders runs the forwarders, without settings, until the test ends.
func StartForwarders(t testing.TB, hub ship.Hub) *Forwarders {
	f := &Forwarders{Dir: t.TempDir(), servers: map[string]*forward.Forwarder{}}
	f.Lead("n1")
	f.settings.Store(&settings.Resolved{})
	for _, name := range []string{"n1", "n2"} {
		f.servers[name] = forward.New(forward.Config{
			Dir: filepath.Join(f.Dir, name), Tick: 20 * time.Millisecond,
			Settings: func() settings.Resolved { return *f.settings.Load() },
			Leads:    func() bool { return *f.leader.Load() == name },
			Servers:  func() []string { return slices.Collect(maps.Keys(f.servers)) },
			Source:   func(node string) ship.Source { return f.servers[node] },
		})
		f.servers[name].UseHub(hub)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, server := range f.servers {
		running.Go(func() {
			if err := server.Run(t.Context(), func() {}); err != nil {
				t.Error(err)
			}
		})
	}
	return f
}

// Lead names the leader.
func (f *Forwarders) Lead(name string) { f.leader.Store(&name) }

// Set replaces the settings.
func (f *Forwarders) Set(broker settings.Broker, forward settings.MQTTForward) {
	f.settings.Store(&settings.Resolved{Broker: broker, Spec: settings.Spec{MQTT: &settings.MQTT{Forward: forward}}})
}

// Status returns the problems of both servers with their remedies, one a line.
func (f *Forwarders) Status() (text string) {
	for _, server := range f.servers {
		for _, p := range server.Problems() {
			text += fmt.Sprintf("%v; try: %s\n", p, remedy.Of(p))
		}
	}
	return text
}
