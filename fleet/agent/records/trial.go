package records

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Trial is what a site remembers of an app in order to roll it back by itself: the last release that was healthy, and
// how the wanted one is doing. It is kept in the site's datastore, so that a power cut does not restart a trial and the
// next leader can continue it.
type Trial struct {
	Good   *wire.App `json:"good,omitempty"`   // the last release that was healthy, with its values
	Before *wire.App `json:"before,omitempty"` // the good release before Good, while Good is watched
	// App.Key of the release on trial
	Trying string    `json:"trying,omitempty"`
	Since  time.Time `json:"since,omitzero"` // when that trial began
	// App.Key of the release that failed, which is not applied again
	Bad    string `json:"bad,omitempty"`
	Reason string `json:"reason,omitempty"` // why Bad failed
	// Previous is the good release before Good, without its secrets. Its bundle and images stay, so that an undo
	// downloads nothing.
	Previous *wire.App `json:"previous,omitempty"`
	// Fallback is the release to return to if Good breaches a metric rule. It is set until Good has passed its rules.
	// The events that a rule counts may come a night later, and Before is dropped at the deadline, so Before cannot
	// serve for that.
	Fallback *wire.App `json:"fallback,omitempty"`
	// Restored is set while Good comes from a backup and no other release has been tried in this cluster.
	Restored bool `json:"restored,omitempty"`
	// Search is set from when the judge takes a change back until that is final, or another release comes.
	Search *Search `json:"search,omitempty"`
	// Serving are the published Services of the app or its pods that had ready pods when the trial began.
	Serving []Service `json:"serving,omitempty"`
	// StoppedTrade is set if the site of a backup had rolled Bad back because it closed the shop.
	StoppedTrade bool `json:"stoppedTrade,omitempty"`

	revision int64
}

// Service is a Service as it was before a release.
type Service struct {
	Namespace string            `json:"namespace"`
	Name      string            `json:"name"`
	Selector  map[string]string `json:"selector"`
	// ByTemplate is set if Selector matched a workload's pod template, rather than labels that a controller adds.
	ByTemplate bool `json:"byTemplate,omitempty"`
	Foreign    bool `json:"foreign,omitempty"` // is no object of the app, and selects its pods
}

// Write stores the record if it is still as it was read. After an error, the caller has to read it again.
func (t *Trial) Write(ctx context.Context, kv KV, app string, epoch uint64) error {
	if err := Fence(ctx, kv, app, epoch); err != nil {
		return err
	}
	data, err := trialFormat.Marshal(t)
	if err != nil {
		return err
	}
	ok, err := kv.Put(ctx, KeyTrial+app, data, t.revision)
	if err != nil {
		return fmt.Errorf("note how %s does: %w", app, err)
	}
	if !ok {
		return ErrOvertaken
	}
	_, t.revision, err = kv.Get(ctx, KeyTrial+app)
	return err
}

// Kept lists the good releases that a rollback or an undo may return to.
func (t *Trial) Kept() (apps []wire.App) {
	for _, a := range []*wire.App{t.Good, t.Before, t.Previous, t.Fallback} {
		if a != nil && a.Bundle.Valid() {
			apps = append(apps, *a)
		}
	}
	return apps
}

// Effective returns the release that is to run. That is the wanted release a, unless a has failed here. Then it is the
// good release, and back is true.
func (t *Trial) Effective(a wire.App, key string) (run wire.App, back bool) {
	if t.Bad == key && t.Good != nil {
		return *t.Good, true
	}
	return a, false
}

// Open reports whether the release with this key needs a trial: it has neither passed nor failed, and there is a good
// release to return to.
func (t *Trial) Open(key string) bool {
	return t.Good != nil && t.Bad != key && t.Good.Key() != key
}

// Watched reports whether the release with this key has passed its trial, but is still rolled back if it turns
// unhealthy.
func (t *Trial) Watched(key string) bool {
	return t.Before != nil && t.Good.Key() == key
}

// StartsRestored reports whether key is the release that a restore has brought, with nothing tried since.
func (t *Trial) StartsRestored(key string) bool {
	return t.Restored && t.Good != nil && t.Good.Key() == key
}

// ReturnTo makes an earlier release the good one without a trial. good is nil if the app had none.
func (t *Trial) ReturnTo(good *wire.App) {
	if KeyOf(t.Good) != KeyOf(good) { // Previous is no longer older than the good release
		t.Previous = nil
	}
	t.Good, t.Before, t.Fallback, t.Search, t.Trying, t.Bad, t.Reason = good, nil, nil, nil, "", "", ""
}

// Restore replaces the record with what a backup holds.
func (t *Trial) Restore(good wire.App, bad, reason string, stoppedTrade bool) {
	*t = Trial{Good: &good, Bad: bad, Reason: reason, StoppedTrade: stoppedTrade, Restored: true, revision: t.revision}
}

const KeyTrial = "trial/"

func ReadTrial(ctx context.Context, kv KV, app string) (*Trial, error) {
	data, revision, err := kv.Get(ctx, KeyTrial+app)
	if err != nil {
		return nil, err
	}
	if err := trialFormat.Check("the health record of "+app, data); err != nil {
		return nil, err
	}
	t := &Trial{}
	if data != nil {
		if err := wire.Unmarshal(data, t); err != nil {
			t = &Trial{} // a damaged record must not block the app, so it counts as empty
		}
	}
	t.revision = revision
	return t, nil
}

// GoodBundles lists the bundles that a rollback, an undo or a search may return to.
func GoodBundles(ctx context.Context, kv KV) ([]wire.Digest, error) {
	keys, err := kv.List(ctx, KeyTrial)
	if err != nil {
		return nil, err
	}
	before, err := BeforeProbation(ctx, kv)
	if err != nil {
		return nil, err
	}
	var out []wire.Digest
	for _, a := range before {
		out = append(out, a.Bundle)
	}
	for _, key := range keys {
		t, err := ReadTrial(ctx, kv, strings.TrimPrefix(key, KeyTrial))
		if err != nil {
			return nil, err
		}
		for _, a := range t.Kept() {
			out = append(out, a.Bundle)
		}
	}
	return out, nil
}
