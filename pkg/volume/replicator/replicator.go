// Package replicator is the process that holds a node's copies of replicated volumes, runs the engines of the volumes
// that the node owns, and serves their block devices. Package supervisor starts it and talks to it through package
// control.
//
// It stores nothing but the copies. What it should do comes from atoll, and it goes on doing that while atoll is down;
// only changes of a record wait for atoll's return.
package replicator

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/podfreezer"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/record"
)

// validID keeps a volume's ID from naming anything but its own directory.
func validID(id string) bool { return filepath.IsLocal(id) && id == filepath.Base(id) && id[0] != '.' }

// process is what Main has found out.
type process struct {
	dir, binary string
	unprotected error // see protect
}

type replicator struct {
	process
	log     *slog.Logger
	stop    func()
	workers sync.WaitGroup
	changed chan struct{} // the session should report
	swaps   swaps
	network *network
	guard   guard

	mu         sync.Mutex
	node       string     // from the first Desired, like host
	host       *peer.Host // nil before the first Desired
	refill     *engine.Limiter
	refillRate int64
	volumes    map[string]*volume
	transfers  int // open views, imports and scrubs
	stopping   bool
	endSession func()
}

// run serves the control socket until ctx ends, and then closes all engines and copies. stop ends ctx.
func run(ctx context.Context, stop func(), socket *net.UnixListener, p process, log *slog.Logger) {
	r := &replicator{process: p, log: log, stop: stop, changed: make(chan struct{}, 1), volumes: map[string]*volume{}}
	r.swaps = swaps{changed: r.notify, waiting: map[uint64]*waitingSwap{}}
	r.guard = guard{
		disk: fitness.Disk(p.dir), cpu: fitness.CPU(fitness.Compute), volumes: r.volumeTrouble, freezer: podfreezer.Cgroups{},
	}
	r.network = newNetwork(r.notify)
	defer r.workers.Wait()
	r.accept(ctx, socket)
}

func (r *replicator) notify() { loop.Wake(r.changed) }

// apply takes a new desired state, and leaves the work to each volume's goroutine.
func (r *replicator) apply(ctx context.Context, desired control.Desired) {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.notify()
	if r.host != nil && desired.Node != r.node {
		// The volumes belong to the old name, and the records now treat that node as lost.
		r.log.Warn("stopping because the node has a new name", "node", desired.Node, "was", r.node)
		r.stop()
		return
	}
	r.network.apply(desired)
	if r.host == nil {
		host := peer.NewHost(desired.Node, r.log)
		host.Divert = r.guard.serve
		r.node, r.host = desired.Node, host
		r.workers.Go(func() { r.network.serve(ctx, host) })
		// Also the copies that no record names are tracked, so that atoll hears of them.
		for _, id := range r.storedCopies() {
			r.track(ctx, id).copyState = &control.Copy{}
		}
	}
	if rate := desired.RefillBytesPerSecond; r.refill == nil || rate != r.refillRate {
		r.refillRate = rate
		if rate <= 0 {
			rate = engine.DefaultRefillRate
		}
		r.refill = engine.NewLimiter(rate) // for the engines that start from now on
	}
	records := map[string]*record.Record{}
	for _, each := range desired.Volumes {
		if err := each.Validate(); err != nil || !validID(each.ID) {
			r.log.Error("ignoring an invalid record", "volume", each.ID, "err", err)
			continue
		}
		records[each.ID] = &each
		if each.Owner == r.node || each.Placed(r.node) {
			r.track(ctx, each.ID)
		}
	}
	for id, v := range r.volumes {
		v.record, v.remove = records[id], slices.Contains(desired.Remove, id)
		loop.Wake(v.wake)
	}
}

func (r *replicator) storedCopies() (ids []string) {
	entries, err := os.ReadDir(filepath.Join(r.dir, control.CopiesDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Error("cannot list the copies", "err", err)
	}
	for _, entry := range entries {
		if entry.IsDir() && validID(entry.Name()) {
			ids = append(ids, entry.Name())
		}
	}
	return ids
}

// track starts the goroutine of a volume, unless it has one. The caller holds mu.
func (r *replicator) track(ctx context.Context, id string) *volume {
	if v := r.volumes[id]; v != nil {
		return v
	}
	v := &volume{
		replicator: r, id: id, copyDir: filepath.Join(r.dir, control.CopiesDir, id), log: r.log.With("volume", id),
		wake: make(chan struct{}, 1),
	}
	r.volumes[id] = v
	r.workers.Go(func() { v.run(ctx) })
	return v
}

func (r *replicator) state() control.State {
	state := control.State{
		Volumes: map[string]control.Volume{}, Problem: control.NewError(r.network.problem()), Unprotected: control.NewError(r.unprotected),
	}
	engines := map[string]*running{}
	r.mu.Lock()
	if r.host == nil {
		// No copy is open yet, and the report must not say that there are none.
		for _, id := range r.storedCopies() {
			state.Volumes[id] = control.Volume{Copy: &control.Copy{}}
		}
	}
	for id, v := range r.volumes {
		reported := control.Volume{Copy: v.copyState}
		if v.engine != nil {
			engines[id], reported.Attachment = v.engine, v.engine.attachment
		}
		state.Volumes[id] = reported
	}
	r.mu.Unlock()
	for id, e := range engines {
		reported, engineState := state.Volumes[id], e.State()
		reported.Engine, reported.Stalled = &engineState, e.waited() > stalledAfter
		state.Volumes[id] = reported
	}
	return state
}
