// Package supervisor runs a node's replicator as a process that outlives atoll, and is atoll's only way to it.
//
// The replicator runs while the node has a copy, or owns a volume. After atoll restarts, the supervisor finds it by its
// control socket. A replicator of another release is replaced as soon as it has no attached volume. One that has died
// is started again; the file systems that it served stay broken until they are mounted anew, and Mounts reports them.
// One that does not respond is reported and never killed, since that would break every mounted volume.
//
// Files in Config.Dir:
//
//	copies/<volume>/   this node's copies; see package store
//	control.sock       see package control
//	replicator.log     with one older file, replicator.log.1
package supervisor

import (
	"context"
	"log/slog"
	"reflect"
	"sync"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/ext4"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// BinaryName is the name of the replicator's binary in the bin directory of the runtime bundle.
const BinaryName = "atoll-replicator"

// Config is what the supervisor needs from the node.
type Config struct {
	Dir string // created when the replicator is first needed
	// Binary is the absolute path of atoll-replicator. The path must change when the content does, as a bundle's does.
	Binary string
	Tools  ext4.Tools
	// Swap replaces a record in the datastore if the stored one equals old, and returns what is stored afterwards, also
	// with record.ErrConflict. If next equals old, it is a linearizable read. Calls may be concurrent and repeated.
	Swap func(ctx context.Context, old, next record.Record) (record.Record, error)
}

// State is what the supervisor knows of the replicator. It is shared: do not modify it.
type State struct {
	// Known is false until the supervisor has heard from the replicator or has seen that none runs, and again while it
	// is finding out. An empty Volumes means nothing then.
	Known   bool
	Running bool
	// Outdated is set while the replicator of another release goes on because it has an attached volume.
	Outdated bool
	// Unresponsive is set while the replicator sends no reports, so that Volumes is out of date.
	Unresponsive bool
	Volumes      map[string]control.Volume
	// Problem is set if the replicator cannot start, does not respond, or cannot be reached by the other nodes.
	Problem *control.Error
	// Unprotected is set if the replicator runs without one of its guards against memory pressure.
	Unprotected *control.Error
}

// Supervisor is a run.Component. Its methods are safe for concurrent use, also before Run.
type Supervisor struct {
	cfg     Config
	log     *slog.Logger
	applied chan struct{}
	changed chan struct{}

	mu      sync.Mutex
	desired *control.Desired // nil before the first Apply
	state   State
	next    chan struct{}   // closed when state is replaced
	working map[string]bool // volumes that are being mounted, unmounted or grown
}

// New returns a supervisor that has not touched the disk yet.
func New(cfg Config, log *slog.Logger) *Supervisor {
	return &Supervisor{
		cfg: cfg, log: log, applied: make(chan struct{}, 1), changed: make(chan struct{}, 1),
		next: make(chan struct{}), working: map[string]bool{},
	}
}

// Name implements run.Component.
func (*Supervisor) Name() string { return "volume-replicator" }

// Apply replaces the desired state and returns at once. The caller must not modify it afterwards. Before the first call
// no replicator is started or stopped, and a running one goes on with what it was given last.
func (s *Supervisor) Apply(desired control.Desired) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !reflect.DeepEqual(s.desired, &desired) {
		s.desired = &desired
		loop.Wake(s.applied)
	}
}

// State returns the latest state.
func (s *Supervisor) State() State {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// Changed returns a channel, for one receiver, that signals a change of State.
func (s *Supervisor) Changed() <-chan struct{} { return s.changed }

// Await returns the first state for which done is true, or the latest one with the error of ctx.
func (s *Supervisor) Await(ctx context.Context, done func(State) bool) (State, error) {
	for {
		s.mu.Lock()
		state, next := s.state, s.next
		s.mu.Unlock()
		if done(state) {
			return state, nil
		}
		if !loop.Wait(ctx, next) {
			return state, ctx.Err()
		}
	}
}

func (s *Supervisor) latestDesired() *control.Desired {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.desired
}

func (s *Supervisor) publish(state State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reflect.DeepEqual(s.state, state) {
		return
	}
	if p := state.Problem; p != nil && !reflect.DeepEqual(s.state.Problem, p) {
		s.log.Warn("the replicator has a problem", "err", p.Message, "remedy", p.Remedy)
	}
	s.state = state
	close(s.next)
	s.next = make(chan struct{})
	loop.Wake(s.changed)
}
