package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// action is what a site does with a release, in Helm's terms.
type action string

const (
	actionInstall  action = "install"
	actionUpgrade  action = "upgrade"
	actionRollback action = "rollback"
	actionDelete   action = "delete"
)

// phase is how far an action is. The app's objects are applied or deleted between phasePre and phasePost.
type phase string

const (
	phasePre     phase = "pre"
	phaseObjects phase = "objects"
	phasePost    phase = "post"
	phaseDone    phase = "done"
)

// purpose says why a release is applied.
type purpose int

const (
	toRelease  purpose = iota
	toRollBack         // the wanted release has failed
	toMaintain         // the wanted release waits for another app; no hook runs
)

const (
	keyLifecycle     = "lifecycle/"
	lifecycleVersion = 1
)

// lifecycle records the last action on an app, so that no hook runs twice or is skipped when the leader changes or the power
// fails. Only apps that have had hooks, a site-rendered chart or namespace labels have one.
type lifecycle struct {
	Version  int       `json:"version"`
	Key      string    `json:"key"` // wantKey of the release
	Action   action    `json:"action"`
	Revision int       `json:"revision"` // counts actions, as Helm's .Release.Revision does
	Started  time.Time `json:"started"`
	Phase    phase     `json:"phase"`
	Next     int       `json:"next,omitempty"`    // the index among the phase's hooks
	Attempt  int       `json:"attempt,omitempty"` // counts the retries of the phase
	Running  *ref      `json:"running,omitempty"` // the Job or Pod that may be running
	// Failure is why a hook of the action has failed.
	Failure  string    `json:"failure,omitempty"`
	FailedAt time.Time `json:"failedAt,omitzero"`

	Installed   bool          `json:"installed,omitempty"`   // the app's objects have been applied
	PostInstall bool          `json:"postInstall,omitempty"` // the post-install hooks have yet to succeed
	Applied     string        `json:"applied,omitempty"`     // the release whose objects are in the cluster, for its delete hooks
	Deadline    time.Duration `json:"deadline,omitempty"`    // of each hook
	Created     []ref         `json:"created,omitempty"`     // hook objects that may be in the cluster
	Labelled    string        `json:"labelled,omitempty"`    // the namespace that has the app's labels

	stored int64 // the datastore's revision; 0 when there is no record
}

func readLifecycle(ctx context.Context, kv KV, app string) (*lifecycle, error) {
	data, revision, err := kv.Get(ctx, keyLifecycle+app)
	if err != nil {
		return nil, err
	}
	l := &lifecycle{stored: revision}
	if data == nil {
		return l, nil
	}
	if err := wire.Unmarshal(data, l); err != nil {
		return nil, fmt.Errorf("read which hooks of %s have run: %w", app, err)
	}
	if l.Version > lifecycleVersion {
		return nil, fmt.Errorf("a newer atoll has recorded the hooks of %s (format %d): upgrade this node", app, l.Version)
	}
	return l, nil
}

// write stores the record if it is still as it was read.
func (l *lifecycle) write(ctx context.Context, kv KV, app string, epoch uint64) error {
	if err := fence(ctx, kv, app, epoch); err != nil {
		return err
	}
	l.Version = lifecycleVersion
	data, err := json.Marshal(l)
	if err != nil {
		return err
	}
	ok, err := kv.Put(ctx, keyLifecycle+app, data, l.stored)
	if err != nil {
		return fmt.Errorf("record which hooks of %s have run: %w", app, err)
	}
	if !ok {
		return errOvertaken
	}
	_, l.stored, err = kv.Get(ctx, keyLifecycle+app)
	return err
}

// actionFor returns the action that applying a release begins, or nothing when it continues the recorded one.
func (l *lifecycle) actionFor(key string, why purpose, inv inventory) action {
	switch {
	case why == toMaintain, l.Key == key && l.Action != actionDelete:
		return ""
	case why == toRollBack:
		return actionRollback
	case l.Installed, l.stored == 0 && len(inv.Objects) > 0 && !inv.Removed:
		return actionUpgrade
	}
	return actionInstall
}

func (l *lifecycle) begin(key string, a action, now time.Time) {
	l.Installed = l.Installed || a == actionUpgrade || a == actionRollback
	l.PostInstall = a == actionInstall || l.PostInstall && a == actionUpgrade
	l.Key, l.Action, l.Phase, l.Revision = key, a, phasePre, l.Revision+1
	l.Started, l.Next, l.Attempt, l.Running, l.Failure = now.UTC(), 0, 0, nil, ""
}

// advance ends the present phase.
func (l *lifecycle) advance() {
	l.Next, l.Attempt, l.Running = 0, 0, nil
	switch l.Phase {
	case phasePre:
		l.Phase = phaseObjects
	case phaseObjects:
		l.Phase, l.Applied, l.Installed = phasePost, l.Key, l.Action != actionDelete
	default:
		l.Phase, l.PostInstall = phaseDone, false
	}
}

// event names the hooks of the present phase. An upgrade that overtakes an installation finishes that installation: otherwise
// the post-install hooks would never run.
func (l *lifecycle) event() wire.HookEvent {
	if l.Phase == phasePost && l.PostInstall {
		return wire.PostInstall
	}
	return wire.HookEvent(string(l.Phase) + "-" + string(l.Action))
}

// runID marks the hook objects of the present phase, to tell them from those of an earlier run.
func (l *lifecycle) runID() string {
	return wire.DigestOf(fmt.Append(nil, l.Key, l.event(), l.Revision, l.Attempt, l.Started.UnixNano())).Short()
}

// survivesFailure reports whether the action goes on after a failed hook. A site that cannot roll back stays broken, and after
// its objects are deleted an app is gone either way.
func (l *lifecycle) survivesFailure() bool {
	return l.Action == actionRollback || l.Action == actionDelete && l.Phase == phasePost
}

// retries reports whether a failed phase is run again after a pause. These actions have no release to go back to.
func (l *lifecycle) retries() bool {
	return l.Action == actionInstall || l.Action == actionDelete || l.event() == wire.PostInstall
}
