package records

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Action is what a site does with a release, in Helm's terms.
type Action string

const (
	ActionInstall  Action = "install"
	ActionUpgrade  Action = "upgrade"
	ActionRollback Action = "rollback"
	ActionDelete   Action = "delete"
)

// Phase is how far an action is. The app's objects are applied or deleted between PhasePre and PhasePost.
type Phase string

const (
	PhasePre     Phase = "pre"
	PhaseObjects Phase = "objects"
	PhasePost    Phase = "post"
	PhaseDone    Phase = "done"
)

// Purpose says why a release is applied.
type Purpose int

const (
	ToRelease  Purpose = iota
	ToRollBack         // the wanted release has failed
	ToMaintain         // the wanted release waits for another app; no hook runs
)

const (
	KeyLifecycle     = "lifecycle/"
	lifecycleVersion = 1
)

// Lifecycle records the last action on an app. The leader may change or the power fail during an action, and with this
// record no hook runs twice or is skipped. Only apps that have had hooks, a site-rendered chart, namespace labels or
// a restore have one.
type Lifecycle struct {
	Version int `json:"version"`
	Progress

	Installed bool          `json:"installed,omitempty"` // the app's objects have been applied
	Applied   string        `json:"applied,omitempty"`   // the release whose objects are in the cluster, for its delete hooks
	Deadline  time.Duration `json:"deadline,omitempty"`  // of each hook
	Created   []cluster.Ref `json:"created,omitempty"`   // hook objects that may be in the cluster
	Labelled  string        `json:"labelled,omitempty"`  // the namespace that has the app's labels

	// History has the app's releases in the order in which they came, for a search to move along.
	History   []Passage `json:"history,omitempty"`
	Tentative bool      `json:"tentative,omitempty"` // the later releases in History may be put back
	Restore   bool      `json:"restore,omitempty"`   // a search has deleted or changed the objects of completed hooks
	Recalled  bool      `json:"recalled,omitempty"`  // see Recall
	Removal   *Progress `json:"removal,omitempty"`   // the removal that Recall has interrupted

	Succeeded []string  `json:"succeeded,omitempty"` // the names of the action's hooks that have run to their end
	Restored  *Restored `json:"restored,omitempty"`  // set from a restore until the wanted release has run its hooks

	stored int64 // the datastore's revision; 0 when there is no record
}

// Progress is how far one action has come.
type Progress struct {
	Key      string       `json:"key"` // App.Key of the release
	Action   Action       `json:"action"`
	Revision int          `json:"revision"` // counts actions, as Helm's .Release.Revision does
	Started  time.Time    `json:"started"`
	Phase    Phase        `json:"phase"`
	Next     int          `json:"next,omitempty"`    // the index among the phase's hooks
	Attempt  int          `json:"attempt,omitempty"` // counts the retries of the phase
	Running  *cluster.Ref `json:"running,omitempty"` // the Job or Pod that may be running
	// Failure is why a hook of the action has failed.
	Failure  string    `json:"failure,omitempty"`
	FailedAt time.Time `json:"failedAt,omitzero"`

	PostInstall bool `json:"postInstall,omitempty"` // the post-install hooks have yet to succeed
}

func ReadLifecycle(ctx context.Context, kv KV, app string) (*Lifecycle, error) {
	data, revision, err := kv.Get(ctx, KeyLifecycle+app)
	if err != nil {
		return nil, err
	}
	l := &Lifecycle{stored: revision}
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

// Exists reports whether the datastore has the record.
func (l *Lifecycle) Exists() bool { return l.stored != 0 }

// Write stores the record if it is still as it was read.
func (l *Lifecycle) Write(ctx context.Context, kv KV, app string, epoch uint64) error {
	if err := Fence(ctx, kv, app, epoch); err != nil {
		return err
	}
	l.Version = lifecycleVersion
	data, err := json.Marshal(l)
	if err != nil {
		return err
	}
	ok, err := kv.Put(ctx, KeyLifecycle+app, data, l.stored)
	if err != nil {
		return fmt.Errorf("record which hooks of %s have run: %w", app, err)
	}
	if !ok {
		return ErrOvertaken
	}
	_, l.stored, err = kv.Get(ctx, KeyLifecycle+app)
	return err
}

// ActionFor returns the action that applying a release begins. It returns "" if the recorded action is to be continued.
func (l *Lifecycle) ActionFor(key string, why Purpose, inv Inventory) Action {
	switch {
	case why == ToMaintain, l.Key == key && l.Action != ActionDelete:
		return ""
	case why == ToRollBack:
		return ActionRollback
	case l.Installed, l.stored == 0 && len(inv.Objects) > 0 && !inv.Removed:
		return ActionUpgrade
	}
	return ActionInstall
}

func (l *Lifecycle) Begin(key string, a Action, now time.Time) {
	l.park()
	if a == ActionInstall || a == ActionUpgrade {
		l.branch(key)
	}
	l.Recalled, l.Removal = false, nil
	l.start(key, a, now)
}

func (l *Lifecycle) start(key string, a Action, now time.Time) {
	l.Installed = l.Installed || a == ActionUpgrade || a == ActionRollback
	l.PostInstall = a == ActionInstall || (l.PostInstall && a == ActionUpgrade)
	l.Key, l.Action, l.Phase, l.Revision = key, a, PhasePre, l.Revision+1
	l.Started, l.Next, l.Attempt, l.Running, l.Failure = now.UTC(), 0, 0, nil, ""
	l.Succeeded = nil
}

// Advance ends the present phase.
func (l *Lifecycle) Advance() {
	l.Next, l.Attempt, l.Running = 0, 0, nil
	switch l.Phase {
	case PhasePre:
		l.Phase = PhaseObjects
	case PhaseObjects:
		l.Phase, l.Applied, l.Installed = PhasePost, l.Key, l.Action != ActionDelete
	default:
		l.Phase, l.PostInstall = PhaseDone, false
	}
}

// Event names the hooks of the present phase. An upgrade may arrive before an installation has run its post-install
// hooks. Those would then never run, so the upgrade runs them in place of its own post hooks.
func (l *Lifecycle) Event() wire.HookEvent {
	if l.Phase == PhasePost && l.PostInstall {
		return wire.PostInstall
	}
	return wire.HookEvent(string(l.Phase) + "-" + string(l.Action))
}

// RunID marks the hook objects of the present phase, to tell them from those of an earlier run.
func (l *Lifecycle) RunID() string {
	return wire.DigestOf(fmt.Append(nil, l.Key, l.Event(), l.Revision, l.Attempt, l.Started.UnixNano())).Short()
}

// SurvivesFailure reports whether the action goes on after a failed hook. A rollback does, because the site would
// otherwise stay broken. A removal does once the app's objects are deleted, in this action or by a tentative removal
// before it, because the app is gone either way.
func (l *Lifecycle) SurvivesFailure() bool {
	return l.Action == ActionRollback || (l.Action == ActionDelete && (l.Phase == PhasePost || l.Restore))
}

// Retries reports whether a failed phase is run again after a pause. An installation and a removal have no release to
// roll back to, so trying again is all that the site can do.
func (l *Lifecycle) Retries() bool {
	return l.Action == ActionInstall || l.Action == ActionDelete || l.Event() == wire.PostInstall
}
