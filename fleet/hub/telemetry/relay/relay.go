// Package relay forwards the sites' metrics by Prometheus remote write 1.0, their logs by OTLP over HTTP, and their
// MQTT messages to a broker.
//
// The relay queues nothing: a site's request waits for the receiver, and the site keeps what the receiver has not taken.
// The site's name comes from the connection. internal/contract/telemetry/DESIGN.md describes the whole path.
package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/internal/contract/telemetry"
)

const (
	// heldBytes bounds the bodies of all requests, and atOnce the batches of one signal that are decoded and forwarded.
	heldBytes = 128 << 20
	atOnce    = 64
	// requestTimeout is shorter than a site's default time between two rounds, so that a retry at another replica
	// finds the marks of the first attempt.
	requestTimeout = 90 * time.Second
	queueTimeout   = 10 * time.Second
)

// Config is what a Relay needs. A nil receiver leaves that signal in the sites' spools.
type Config struct {
	Metrics, Logs *Receiver
	Broker        *Broker
	Marks         MarkStore
	Now           func() time.Time
	Log           *slog.Logger
}

// Counts are samples, log lines or messages since the hub started.
type Counts struct{ Forwarded, Refused, Postponed int64 }

type signal struct {
	name, flag                    string
	receiver                      *Receiver
	slots                         *semaphore.Weighted // for each signal, so that a receiver that hangs does not stop the other
	forwarded, refused, postponed atomic.Int64
	warnedAt                      atomic.Int64 // Unix seconds
}

// Relay serves wire.PathTelemetry.
type Relay struct {
	cfg           Config
	metrics, logs signal
	mqtt          signal
	held          *semaphore.Weighted

	mu    sync.Mutex
	sites map[string]*siteState
}

type siteState struct {
	busy     sync.Mutex // one request at a time, so that a repeat cannot overtake the first attempt
	marks    marks
	progress progress // of the batch of MQTT messages that was last postponed
}

// New returns a relay. It runs no goroutine.
func New(cfg Config) *Relay {
	return &Relay{
		cfg: cfg, held: semaphore.NewWeighted(heldBytes), sites: map[string]*siteState{},
		metrics: signal{name: "metrics", flag: "--metrics-url", receiver: cfg.Metrics, slots: semaphore.NewWeighted(atOnce)},
		logs:    signal{name: "logs", flag: "--logs-url", receiver: cfg.Logs, slots: semaphore.NewWeighted(atOnce)},
		mqtt:    signal{name: "mqtt", slots: semaphore.NewWeighted(atOnce)},
	}
}

// Counts returns the counts by signal: metrics, logs and mqtt.
func (r *Relay) Counts() map[string]Counts {
	all := map[string]Counts{}
	for _, s := range []*signal{&r.metrics, &r.logs, &r.mqtt} {
		all[s.name] = Counts{s.forwarded.Load(), s.refused.Load(), s.postponed.Load()}
	}
	return all
}

func (r *Relay) stateOf(site string) *siteState {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sites[site] == nil {
		r.sites[site] = &siteState{}
	}
	return r.sites[site]
}

var errBusy = errors.New("the hub is busy with other telemetry")

// ServeSite answers an authenticated site.
func (r *Relay) ServeSite(w http.ResponseWriter, request *http.Request, site string) {
	switch outcomes, err := r.serve(request, site); {
	case errors.Is(err, errBusy):
		httpjson.WriteProblem(w, http.StatusServiceUnavailable, err)
	case err != nil:
		httpjson.WriteProblem(w, http.StatusBadRequest, err)
	case slices.ContainsFunc(outcomes, func(o telemetry.Outcome) bool { return o != telemetry.Outcome{} }):
		httpjson.Write(w, http.StatusOK, outcomes)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

func (r *Relay) serve(request *http.Request, site string) ([]telemetry.Outcome, error) {
	size, state := request.ContentLength, r.stateOf(site)
	if request.URL.RawQuery == telemetry.QueryMQTT { // a slow receiver of logs must not hold messages back
		state = r.stateOf(site + "?" + telemetry.QueryMQTT)
	}
	if size < 0 || size > telemetry.MaxRequestBytes {
		return nil, fmt.Errorf("a request needs a length of at most %d bytes", telemetry.MaxRequestBytes)
	}
	if !state.busy.TryLock() {
		return nil, errBusy
	}
	defer state.busy.Unlock()
	if !r.held.TryAcquire(size) {
		return nil, errBusy
	}
	defer r.held.Release(size)
	body := make([]byte, size)
	if _, err := io.ReadFull(request.Body, body); err != nil {
		return nil, err
	}
	batches, err := telemetry.DecodeRequest(body)
	if err != nil {
		return nil, err
	}
	// The work outlives the site's connection: a cut between the receiver's answer and the mark would double the lines.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(request.Context()), requestTimeout)
	defer cancel()
	return r.forwardAll(ctx, site, state, batches), nil
}

func (r *Relay) forwardAll(ctx context.Context, site string, state *siteState, batches []telemetry.Batch) []telemetry.Outcome {
	outcomes := make([]telemetry.Outcome, len(batches))
	down := map[*signal]telemetry.Outcome{} // one timeout for each receiver is enough
	for i, b := range batches {
		s := &r.metrics
		switch b.Stream {
		case telemetry.PodLogs, telemetry.Audit:
			s = &r.logs
		case telemetry.MQTT:
			s = &r.mqtt
		}
		if outcomes[i] = down[s]; !outcomes[i].Retry {
			outcomes[i] = r.forwardOnce(ctx, site, state, s, b)
			down[s] = outcomes[i]
		}
	}
	return outcomes
}

// forwardOnce answers a repeated batch from its mark. Only the marks of logs are stored in the database, because
// receivers of metrics ignore or refuse a sample that they have, and a repeated MQTT message has the same ID.
func (r *Relay) forwardOnce(ctx context.Context, site string, state *siteState, s *signal, b telemetry.Batch) telemetry.Outcome {
	if o, ok := state.marks.find(b); ok {
		return o
	}
	durable := s == &r.logs && s.receiver != nil
	var stored marks
	if durable {
		if err := stored.load(ctx, r.cfg.Marks, site); err != nil {
			r.warn(s, site, telemetry.Outcome{Retry: true, Cause: "read the marks: " + err.Error()})
			return telemetry.Outcome{Retry: true, Cause: "the hub's database does not answer"}
		}
		if o, ok := stored.find(b); ok {
			return o
		}
	}
	o, items := r.forward(ctx, site, state, s, b)
	r.warn(s, site, o)
	if o.Retry {
		s.postponed.Add(int64(items))
		return o
	}
	s.forwarded.Add(int64(items - o.Refused))
	s.refused.Add(int64(o.Refused))
	state.marks.set(b, o)
	if durable {
		stored.set(b, o)
		if err := stored.save(ctx, r.cfg.Marks, site); err != nil {
			r.warn(s, site, telemetry.Outcome{Cause: "store the marks: " + err.Error()})
		}
	}
	return o
}

// forward returns the outcome and the number of samples, lines or messages.
func (r *Relay) forward(ctx context.Context, site string, state *siteState, s *signal, b telemetry.Batch) (_ telemetry.Outcome, items int) {
	queued, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	// A request that is cut short might be stored all the same, so none begins without its full time.
	if deadline, _ := ctx.Deadline(); time.Until(deadline) < queueTimeout+sendTimeout || s.slots.Acquire(queued, 1) != nil {
		// From here, a hub that lacks CPU looks the same as a slow receiver.
		return telemetry.Outcome{
			Retry: true, Cause: "the hub or its receiver does not keep up with " + s.name, Remedy: "give more CPU to whichever of the two is busy, or send less",
		}, 0
	}
	defer s.slots.Release(1)
	if s == &r.mqtt {
		return r.publishAll(ctx, site, &state.progress, b)
	}
	encode := r.encodeMetrics
	if s == &r.logs {
		encode = r.encodeLogs
	}
	plain, err := telemetry.Decompress(b.Data)
	var p payload
	if err == nil {
		p, err = encode(site, b, plain)
	}
	switch {
	case err != nil: // a retry would block the queue for good
		items = max(1, p.items)
		return refusal(items, err), items
	case p.items == 0:
		return telemetry.Outcome{}, 0
	case s.receiver == nil:
		return telemetry.Outcome{Retry: true, Cause: "the hub has no receiver for " + s.name, Remedy: "start the hub with " + s.flag}, p.items
	}
	return s.receiver.send(ctx, p), p.items
}

// warn logs a signal's failures once a minute, since every site meets the same one.
func (r *Relay) warn(s *signal, site string, o telemetry.Outcome) {
	if o.Cause == "" {
		return
	}
	if now, last := r.cfg.Now().Unix(), s.warnedAt.Load(); now-last >= 60 && s.warnedAt.CompareAndSwap(last, now) {
		r.cfg.Log.Warn("telemetry was not forwarded", "signal", s.name, "site", site, "dropped", o.Refused, "err", o.Cause, "try", o.Remedy)
	}
}
