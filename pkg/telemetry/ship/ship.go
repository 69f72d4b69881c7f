// Package ship runs on a site's leader. It takes batches from the spools of all nodes, sends them to the hub within the
// site's budget, and tells each node what the receiver has taken. It stores nothing.
package ship

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	pollEvery = 5 * time.Second
	// requestBytes is where a request takes no further batch.
	requestBytes = 128 << 10
	nodeTimeout  = 20 * time.Second
	allStreams   = telemetry.Audit + 1
)

// Source is the spools of one node.
type Source interface {
	// Next returns the oldest batch of a stream, or nil.
	Next(ctx context.Context, stream telemetry.Stream) (*telemetry.Batch, error)
	Settle(ctx context.Context, receipt telemetry.Receipt) error
}

// Hub is the site's channel.
type Hub struct {
	Transport http.RoundTripper
	URL       string
	// Online reports whether this server holds the channel now.
	Online func() bool
	// BytesPerSecond is the site's budget for bulk transfers; 0 is no limit.
	BytesPerSecond func() int64
	// LogsPaused, if set, reports whether logs stay in the spools because the uplink is metered.
	LogsPaused func() bool
}

// Config is what a Shipper needs.
type Config struct {
	Hub Hub
	// Settings returns false while telemetry is off.
	Settings func() (telemetry.Settings, bool)
	// Nodes returns the names of the nodes that are alive.
	Nodes  func() []string
	Source func(node string) Source
	Now    func() time.Time
	// MQTT makes the shipper send the stream of MQTT messages, instead of metrics and logs.
	MQTT bool
}

// streams lists what the shipper sends, by priority. Nothing that a pod produces goes before the audit logs.
func (c Config) streams(settings telemetry.Settings) []telemetry.Stream {
	switch {
	case c.MQTT:
		return []telemetry.Stream{telemetry.MQTT}
	case settings.Audit:
		return []telemetry.Stream{telemetry.NodeMetrics, telemetry.Audit, telemetry.PodMetrics, telemetry.PodLogs}
	}
	return []telemetry.Stream{telemetry.NodeMetrics, telemetry.PodMetrics, telemetry.PodLogs}
}

// section names the part of SiteSettings that holds the shipper's budget.
func (c Config) section() string {
	if c.MQTT {
		return "spec.mqtt.forward"
	}
	return "spec.telemetry"
}

// Shipper is a run.Component.
type Shipper struct {
	cfg    Config
	budget budget
	pauses [allStreams]pause

	mu       sync.Mutex
	problems []error
}

// New returns a shipper that does nothing until it runs.
func New(cfg Config) *Shipper { return &Shipper{cfg: cfg} }

// Name implements run.Component.
func (s *Shipper) Name() string { return "telemetry-shipper" }

// Period is the time between two rounds. Sending every second scrape halves the overhead, and two minutes still keep the
// newest sample within the five that a Prometheus query looks back.
func Period(settings telemetry.Settings) time.Duration {
	return min(2*settings.Interval, 2*time.Minute)
}

// Run implements run.Component.
func (s *Shipper) Run(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	var sent time.Time
	for chance := rand.Float64(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		settings, on := s.cfg.Settings()
		if !on {
			s.setProblems(nil)
			continue
		}
		// The chance spreads the sites of a fleet that were turned on, or got their power back, together.
		if time.Since(sent) > time.Duration(float64(Period(settings))*(0.9+chance/5))-pollEvery/2 {
			sent, chance = time.Now(), rand.Float64()
			s.Send(ctx)
		}
	}
}

// queue is one stream of one node.
type queue struct {
	node   string
	stream telemetry.Stream
}

// round is one pass over all queues.
type round struct {
	settings telemetry.Settings
	todo     []queue // by stream
	problems []error
}

func (r *round) drop(matches func(queue) bool) { r.todo = slices.DeleteFunc(r.todo, matches) }

// Send sends what the nodes have spooled. It stops after one period, so that new metrics go before the rest of a backlog.
func (s *Shipper) Send(ctx context.Context) {
	settings, on := s.cfg.Settings()
	if !on || !s.cfg.Hub.Online() { // the agent reports a missing channel
		s.setProblems(nil)
		return
	}
	r, began := &round{settings: settings}, s.cfg.Now()
	defer func() { s.setProblems(r.problems) }()
	nodes := s.cfg.Nodes()
	// In a new order each time, so that one node cannot use up the budget of the others.
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	for _, stream := range s.cfg.streams(settings) {
		if p := s.pauses[stream]; began.Before(p.until) {
			r.problems = append(r.problems, p.err)
			continue
		}
		for _, node := range nodes {
			r.todo = append(r.todo, queue{node, stream})
		}
	}
	for len(r.todo) > 0 && ctx.Err() == nil && s.cfg.Now().Sub(began) < Period(settings) {
		if batches := s.gather(ctx, r); len(batches) > 0 {
			s.deliver(ctx, r, batches)
		}
	}
}

// gather takes the batches of one request from the front of the round.
func (s *Shipper) gather(ctx context.Context, r *round) (batches []telemetry.Batch) {
	for size := 0; len(r.todo) > 0 && size < requestBytes && len(batches) < telemetry.MaxBatches; {
		q := r.todo[0]
		r.todo = r.todo[1:]
		if paused := s.cfg.Hub.LogsPaused; q.stream == telemetry.PodLogs && paused != nil && paused() {
			continue
		}
		nodeCtx, cancel := context.WithTimeout(ctx, nodeTimeout)
		b, err := s.cfg.Source(q.node).Next(nodeCtx, q.stream)
		cancel()
		if err != nil {
			r.nodeFailed(q.node, err)
			continue
		}
		if b == nil {
			continue
		}
		b.Node, b.Stream = q.node, q.stream // a node speaks only for itself
		cost := len(b.Data) + len(b.Node) + batchOverheadBytes
		if len(batches) == 0 {
			cost += requestOverheadBytes
		}
		if !s.budget.take(int64(cost), r.settings.BytesPerDay, s.cfg.Now()) {
			r.todo = nil // the rest has no higher priority, and would take what this batch is waiting for
			r.problems = append(r.problems, remedy.Wrap(
				fmt.Errorf("telemetry: the site's budget of %d bytes a day is used up, so %s wait in the spools", r.settings.BytesPerDay, q.stream),
				"send less, or raise %s.bytesPerDay of SiteSettings", s.cfg.section()))
			break
		}
		batches, size = append(batches, *b), size+len(b.Data)
		if b.Stream == telemetry.Audit && b.More {
			break // pods get no share of the budget during a backlog
		}
	}
	return batches
}

func (r *round) nodeFailed(node string, err error) {
	r.drop(func(q queue) bool { return q.node == node })
	r.problems = append(r.problems, remedy.Wrap(fmt.Errorf("telemetry of node %s is not sent: %w", node, err),
		"read `atoll status` on that node, and bring it to this version of atoll"))
}

// deliver posts batches and passes the outcomes on.
func (s *Shipper) deliver(ctx context.Context, r *round, batches []telemetry.Batch) {
	outcomes, err := post(ctx, s.cfg.Hub, batches)
	if err != nil && !s.cfg.Hub.Online() {
		r.todo = nil
		return
	}
	var wasted [allStreams]int
	var causes [allStreams]error
	for i, b := range batches {
		if err != nil || outcomes[i].Retry {
			if wasted[b.Stream], causes[b.Stream] = wasted[b.Stream]+len(b.Data), err; err == nil {
				causes[b.Stream] = remedy.Wrap(errors.New(outcomes[i].Cause), "%s", outcomes[i].Remedy)
			}
			continue
		}
		s.pauses[b.Stream] = pause{}
		nodeCtx, cancel := context.WithTimeout(ctx, nodeTimeout)
		err := s.cfg.Source(b.Node).Settle(nodeCtx, telemetry.Receipt{Stream: b.Stream, Spool: b.Spool, Last: b.Last, Outcome: outcomes[i]})
		cancel()
		if err != nil {
			r.nodeFailed(b.Node, err)
		} else if b.More {
			r.todo = append(r.todo, queue{b.Node, b.Stream})
		}
	}
	for stream := range allStreams {
		if cause := causes[stream]; cause != nil {
			p := &s.pauses[stream]
			p.fail(s.cfg.Now(), wasted[stream], remedy.Wrap(fmt.Errorf("telemetry: %s wait in the spools: %w", stream, cause),
				"%s", cmp.Or(remedy.Of(cause), "read the hub's log")))
			r.drop(func(q queue) bool { return q.stream == stream })
			r.problems = append(r.problems, p.err)
		}
	}
	order := s.cfg.streams(r.settings)
	slices.SortStableFunc(r.todo, func(a, b queue) int { return slices.Index(order, a.stream) - slices.Index(order, b.stream) })
}

func (s *Shipper) setProblems(problems []error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.problems = problems
}

// Problems returns what kept data back in the last round, for `atoll status`.
func (s *Shipper) Problems() []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problems
}
