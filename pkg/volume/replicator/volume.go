package replicator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"reflect"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/peer"
	"github.com/atollhq/atoll/pkg/volume/record"
	"github.com/atollhq/atoll/pkg/volume/store"
)

// enginePause keeps an engine that is fenced at once, because atoll's records are behind, from spinning.
const enginePause = time.Second

// volume is one volume on this node. Each has a goroutine, because opening a copy after a crash takes seconds.
type volume struct {
	*replicator
	id, copyDir string
	log         *slog.Logger
	wake        chan struct{}
	copy        *store.Copy // nil unless open; for the volume's goroutine alone

	// Guarded by the replicator's mu.
	record    *record.Record // nil if atoll has not sent one
	remove    bool
	copyState *control.Copy // nil without a copy; replaced, never modified
	engine    *running
}

// running is one life of an engine. A device or a transfer is bound to it, and never passes to the next.
type running struct {
	*engine.Engine
	cancel context.CancelFunc
	done   chan struct{}
	// Reads are timed apart, because they go on while writes wait.
	reads, writes, flushes progress

	// Guarded by the replicator's mu.
	attachment string
	importing  bool
}

func (v *volume) run(ctx context.Context) {
	defer v.closeCopy()
	for ctx.Err() == nil {
		// An engine stops before its copy goes, and starts after its copy has been opened.
		v.stopEngineIfUnwanted()
		v.reconcileCopy()
		e, needed := v.reconcileEngine(ctx)
		if !needed {
			return
		}
		var ended <-chan struct{}
		if e != nil {
			ended = e.done
		}
		select {
		case <-ctx.Done():
			if e != nil {
				<-e.done
			}
		case <-ended:
			v.mu.Lock()
			v.engine = nil
			v.mu.Unlock()
			v.notify()
			retry.Sleep(ctx, enginePause)
		case <-v.wake:
		case <-time.After(control.ReportInterval):
		}
	}
}

// stopEngineIfUnwanted leaves an attached engine alone, since atoll's records may be incomplete or behind. Such an
// engine stops by itself when the datastore or a copy shows that it is fenced.
func (v *volume) stopEngineIfUnwanted() {
	v.mu.Lock()
	e := v.engine
	if e == nil || v.owned() || e.attachment != "" {
		v.mu.Unlock()
		return
	}
	v.engine = nil
	v.mu.Unlock()
	e.cancel()
	<-e.done
	v.notify()
}

func (v *volume) owned() bool { return v.record != nil && v.record.Owner == v.node }

// reconcileEngine returns the volume's engine, if any. If nothing is left to do for the volume, it forgets the volume.
func (v *volume) reconcileEngine(ctx context.Context) (e *running, needed bool) {
	v.mu.Lock()
	latest := v.record
	switch {
	case v.engine == nil && v.owned():
		v.engine = v.startEngine(ctx)
		v.notify()
	case v.engine == nil && v.copyState == nil && (latest == nil || !latest.Placed(v.node)):
		delete(v.volumes, v.id)
		v.notify()
	}
	e, needed = v.engine, v.volumes[v.id] == v
	v.mu.Unlock()
	if e != nil && latest != nil {
		e.Update(*latest)
	}
	return e, needed
}

func (v *volume) startEngine(ctx context.Context) *running {
	ctx, cancel := context.WithCancel(ctx)
	e := &running{cancel: cancel, done: make(chan struct{}), Engine: engine.New(engine.Config{
		Record: *v.record, Node: v.node, Host: v.host, Dial: v.network.dial, Swap: v.swaps.swap,
		Answers: v.network.answers, GivenUp: v.network.givenUp, Changed: v.notify, Refill: v.refill, Log: v.replicator.log,
	})}
	go func() {
		defer close(e.done)
		defer cancel()
		if err := e.Run(ctx); ctx.Err() == nil {
			v.log.Warn("engine stopped", "err", err)
		}
	}()
	return e
}

// reconcileCopy creates, opens, reopens or removes the copy, and updates what is reported of it.
func (v *volume) reconcileCopy() {
	v.mu.Lock()
	latest, last := v.record, v.copyState
	placed := latest != nil && latest.Placed(v.node)
	// An attached engine without a record may still be using the copy.
	remove := v.remove && !placed && (latest != nil || v.engine == nil)
	v.mu.Unlock()

	if v.copy != nil && v.copy.Err() != nil {
		v.log.Warn("reopening the copy", "err", v.copy.Err())
		v.closeCopy()
	}
	var err error
	switch {
	case remove:
		err = v.removeCopy()
	case v.copy == nil:
		err = v.openCopy(latest, placed)
	}
	state := v.describeCopy(err)
	if reflect.DeepEqual(state, last) {
		return
	}
	if err != nil {
		v.log.Error("the copy cannot be used", "err", err)
	}
	v.mu.Lock()
	v.copyState = state
	v.mu.Unlock()
	v.notify()
}

func (v *volume) openCopy(latest *record.Record, placed bool) (err error) {
	v.copy, err = store.Open(v.copyDir)
	// A damaged copy that may hold the only instance of a write is kept for a person to look at.
	if errors.Is(err, store.ErrDamaged) && placed && len(latest.Current) > 0 && !latest.IsCurrent(v.node) && !latest.Unverified {
		v.log.Warn("replacing a damaged copy", "err", err)
		if err = store.Remove(v.copyDir); err == nil {
			err = fs.ErrNotExist
		}
	}
	switch {
	case errors.Is(err, fs.ErrNotExist) && placed:
		v.copy, err = store.Create(v.copyDir, store.Meta{Volume: v.id, Size: latest.Size})
	case errors.Is(err, fs.ErrNotExist):
		// What an interrupted creation or removal has left is reported, so that atoll has it removed.
		if _, statErr := os.Lstat(v.copyDir); errors.Is(statErr, fs.ErrNotExist) {
			return nil
		}
	}
	if err == nil {
		v.host.Add(v.id, v.copy)
	}
	return err
}

func (v *volume) removeCopy() error {
	v.closeCopy()
	if err := store.Remove(v.copyDir); err != nil {
		return fmt.Errorf("remove the copy: %w", err)
	}
	return nil
}

func (v *volume) closeCopy() {
	if v.copy == nil {
		return
	}
	v.host.Remove(v.id)
	if err := v.copy.Close(); err != nil {
		v.log.Warn("the copy was not closed cleanly", "err", err)
	}
	v.copy = nil
}

func (v *volume) describeCopy(problem error) *control.Copy {
	switch {
	case errors.Is(problem, store.ErrFull):
		return &control.Copy{Problem: control.NewError(remedy.Wrap(problem, "free disk space on node %s", v.node))}
	case problem != nil:
		return &control.Copy{Problem: control.NewError(remedy.Wrap(problem, "check the disk of node %s", v.node))}
	case v.copy == nil:
		return nil
	}
	used, _ := v.copy.Usage() // a copy that fails is reopened in the next round
	return &control.Copy{Open: true, SizeBytes: v.copy.Size(), UsedBytes: used, Marks: peer.MarksOf(v.copy.Meta())}
}
