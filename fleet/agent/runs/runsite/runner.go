// Package runsite carries out one-off runs at a site, on the site's leader. The agent and the simulator share it.
//
// A run is recorded in the site's datastore before its pod is created, and only the leader that wrote the record
// creates that pod. A later leader follows the pod, and reports the run as lost if there is none. A run that has
// started needs no hub. Package runapi describes the protocol.
package runsite

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/stream"
)

const (
	stepTimeout = time.Minute
	tidyEvery   = 10 * time.Minute
	// reportAfter keeps a passing error of the API or the datastore off the uplink.
	reportAfter = 10 * time.Second
)

// KV is the site's datastore; agent.KV states the contract.
type KV interface {
	Get(ctx context.Context, key string) (value []byte, revision int64, err error)
	Put(ctx context.Context, key string, value []byte, revision int64) (ok bool, err error)
	Delete(ctx context.Context, key string) error
	List(ctx context.Context, prefix string) (keys []string, err error)
}

// Pods is the site's API. Errors are those of Kubernetes.
type Pods interface {
	// Create acts with the rights that remote kubectl gives the order's user in that role.
	Create(ctx context.Context, order *runapi.Order, role access.Role, pod *corev1.Pod, dryRun bool) error
	Get(ctx context.Context, namespace, name string) (*corev1.Pod, error)
	Delete(ctx context.Context, namespace, name string) error
	Logs(ctx context.Context, pod *corev1.Pod, container string, lastLines int) (io.ReadCloser, error)
	// RotatedLog returns the output that precedes Logs, or at least its last bytes; nothing if the log was never rotated.
	RotatedLog(ctx context.Context, pod *corev1.Pod, container string, lastBytes int) ([]byte, error)
	Events(ctx context.Context, pod *corev1.Pod) ([]corev1.Event, error)
}

// Images puts the hub's images on the site's nodes.
type Images interface {
	// Want replaces the work whose images are needed, by the ID of its run.
	Want(work map[string]*runapi.Work)
	// Missing says what a run still waits for, or returns "". An error means that its images cannot be had.
	Missing(id string) (string, error)
}

// Config is what a Runner needs.
type Config struct {
	KV     KV
	Pods   Pods
	Images Images // nil where pods pull their images
	// Wait says which other operation goes before a run, or returns "". It may be nil.
	Wait func(context.Context) string
	// Datastore returns the datastore's cluster ID. It is nil where atoll does not restore the datastore.
	Datastore func(context.Context) (uint64, error)
	// Identity returns the site's name and the hub's keys.
	Identity func() (site string, keys []wire.PublicKey)
	Reach    access.Role
	Poll     time.Duration // between two reads of a pod
	Now      func() time.Time
	Log      *slog.Logger
}

// Runner lasts for one term of the leader. A site without runs has no timer.
type Runner struct {
	cfg   Config
	wake  chan struct{}
	ended chan struct{}

	mu   sync.Mutex
	runs map[string]*run
}

// run is one run in this term.
type run struct {
	id, ticket string

	// Guarded by Runner.mu:
	order    *runapi.Order // the highest action so far
	progress runapi.Progress
	problem  string        // why the steps keep failing
	changed  chan struct{} // closed when progress or problem changes
	streams  int
	detached time.Time

	// Used by Runner.Run alone:
	record       *record // nil before the start
	revision     int64
	loaded       bool   // record and revision are as in the datastore
	admitted     bool   // the API server has accepted the pod in a dry run
	created      string // the last pod that this term has created
	dropped      bool   // the output is deleted
	logFailures  int
	failingSince time.Time // zero if the last step succeeded
}

// New returns a runner that has read nothing yet.
func New(cfg Config) *Runner {
	return &Runner{cfg: cfg, wake: make(chan struct{}, 1), ended: make(chan struct{}), runs: map[string]*run{}}
}

// find is called with mu held.
func (r *Runner) find(id string) *run {
	if r.runs[id] == nil {
		r.runs[id] = &run{id: id, ticket: rand.Text(), changed: make(chan struct{})}
	}
	return r.runs[id]
}

// Run works until ctx ends.
func (r *Runner) Run(ctx context.Context) {
	defer close(r.ended)
	for resumed := false; ; {
		resumed = resumed || r.resume(ctx)
		count, busy := r.stepAll(ctx)
		var next <-chan time.Time
		if busy || !resumed {
			next = time.After(r.cfg.Poll)
		} else if count > 0 {
			next = time.After(tidyEvery)
		}
		if !loop.WaitUntil(ctx, r.wake, next) {
			return
		}
	}
}

// resume finds the runs of earlier terms.
func (r *Runner) resume(ctx context.Context) (ok bool) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	keys, err := r.cfg.KV.List(ctx, keyRecord)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range keys {
		r.find(strings.TrimPrefix(key, keyRecord))
	}
	return err == nil
}

func (r *Runner) stepAll(ctx context.Context) (count int, busy bool) {
	r.mu.Lock()
	all := slices.Collect(maps.Values(r.runs))
	r.mu.Unlock()
	wanted := map[string]*runapi.Work{}
	for _, one := range all {
		stepCtx, cancel := context.WithTimeout(ctx, stepTimeout)
		again, err := r.step(stepCtx, one)
		cancel()
		if err != nil {
			r.cfg.Log.Debug("a step of a run is repeated", "id", one.id, "err", err)
		}
		r.noteStep(one, err)
		busy = busy || again || err != nil
		switch order, progress := r.state(one); {
		case progress.State.Final():
		case one.record != nil:
			wanted[one.id] = &one.record.Order.Work
		case order != nil && one.admitted:
			wanted[one.id] = &order.Work
		}
	}
	if r.cfg.Images != nil {
		r.cfg.Images.Want(wanted)
	}
	return len(all), busy
}

// noteStep tells the hub of steps that keep failing. The first text stays, because each change crosses the uplink.
func (r *Runner) noteStep(one *run, err error) {
	if err == nil {
		one.failingSince = time.Time{}
	} else if one.failingSince.IsZero() {
		one.failingSince = r.cfg.Now()
	}
	var problem string
	if r.failingFor(one) > reportAfter {
		problem = runapi.Line("the site tries again: " + err.Error())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if (problem == "") != (one.problem == "") {
		close(one.changed)
		one.problem, one.changed = problem, make(chan struct{})
	}
}

func (r *Runner) failingFor(one *run) time.Duration {
	if one.failingSince.IsZero() {
		return 0
	}
	return r.cfg.Now().Sub(one.failingSince)
}

func (r *Runner) state(one *run) (*runapi.Order, runapi.Progress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return one.order, one.progress
}

func (r *Runner) publish(one *run, p runapi.Progress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !reflect.DeepEqual(one.progress, p) {
		close(one.changed)
		one.progress, one.changed = p, make(chan struct{})
	}
}

// ServeHTTP answers the hub's stream about one run.
func (r *Runner) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	id := strings.TrimPrefix(request.URL.Path, runapi.Path)
	if !wire.ValidName(id) {
		stream.Refuse(w, http.StatusBadRequest, errors.New("the path names no run"))
		return
	}
	conn, err := stream.Accept(w, request)
	if err != nil {
		return // Accept has answered
	}
	r.mu.Lock()
	one := r.find(id)
	one.streams++
	r.mu.Unlock()
	loop.Wake(r.wake)
	received := make(chan struct{})
	go func() {
		defer close(received)
		conn.Abort(runapi.Receive(conn, func(e *wire.Envelope) error { return r.take(one, *e) }))
	}()
	conn.Abort(r.report(request.Context(), one, conn, received))
	<-received
	r.mu.Lock()
	defer r.mu.Unlock()
	one.streams, one.detached = one.streams-1, r.cfg.Now()
}

// take keeps the highest action, because an old stream may deliver its orders after a new one.
func (r *Runner) take(one *run, e wire.Envelope) error {
	site, keys := r.cfg.Identity()
	order, err := runapi.Open(e, keys, site, one.id, one.ticket)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if one.order == nil || order.Action > one.order.Action {
		one.order = order
		loop.Wake(r.wake)
	}
	return nil
}

// report sends the run's status and every change of it. It sends nothing until the datastore has been read.
func (r *Runner) report(ctx context.Context, one *run, conn io.Writer, received <-chan struct{}) error {
	for {
		r.mu.Lock()
		status, changed := runapi.Status{Ticket: one.ticket, Progress: one.progress}, one.changed
		if one.problem != "" && !status.State.Final() {
			status.Message = one.problem
		}
		r.mu.Unlock()
		var err error
		if status.State.Final() && r.cfg.Reach > access.None {
			status.Output, err = r.readOutput(ctx, one.id)
		}
		if err == nil && status.State != "" {
			err = runapi.Send(conn, status)
		}
		if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-received:
			return nil
		case <-r.ended:
			return errors.New("the site's leader has changed")
		}
	}
}
