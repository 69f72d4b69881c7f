package records

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// StartsRestored reports whether key is the release that a restore has brought, with nothing tried since.
func (t *Trial) StartsRestored(key string) bool {
	return t.Restored && t.Good != nil && t.Good.Key() == key
}

// Trial is what a site remembers of an app to judge its releases by itself: the last that was well, and how the wanted one does. It is in the
// site's datastore, so that a power cut in the middle does not begin the judgement anew, and whichever server leads next goes on with it.
type Trial struct {
	Good   *wire.App `json:"good,omitempty"`   // as it was wanted when it was well
	Before *wire.App `json:"before,omitempty"` // the good one before, until Good has shown that it stays well
	Trying string    `json:"trying,omitempty"` // App.Key of what is tried
	Since  time.Time `json:"since,omitzero"`   // when that began
	Bad    string    `json:"bad,omitempty"`    // App.Key of what failed; it is not tried again until something else is wanted
	Reason string    `json:"reason,omitempty"` // why
	// Previous is the good release before Good, without its secrets. Its bundle and images stay, so that an undo
	// downloads nothing.
	Previous *wire.App `json:"previous,omitempty"`
	// Fallback is where a breach of a metric rule returns to, until Good has passed its rules. Before cannot serve for
	// that: it is dropped at the deadline, and the events may come a night later.
	Fallback *wire.App `json:"fallback,omitempty"`
	// Restored is set while Good comes from a backup and no other release has been tried in this cluster.
	Restored bool `json:"restored,omitempty"`
	// Search is set from when the judge takes a change back until that is final, or another release comes.
	Search *Search `json:"search,omitempty"`

	revision int64
}

// Write keeps the trial, if it is still as it was read. After an error it has to be read again.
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

// Effective is what is to run: what is wanted, or, when that has failed here, the last that was well.
func (t *Trial) Effective(a wire.App, key string) (run wire.App, back bool) {
	if t.Bad == key && t.Good != nil {
		return *t.Good, true
	}
	return a, false
}

// Open tells whether the wanted one has yet to show that it is well, with one to go back to.
func (t *Trial) Open(key string) bool {
	return t.Good != nil && t.Bad != key && t.Good.Key() != key
}

// Watched tells whether the wanted one is the good one, and has yet to show that it stays well.
func (t *Trial) Watched(key string) bool {
	return t.Before != nil && t.Good.Key() == key
}

// ReturnTo makes an earlier release the good one without a trial. good is nil if the app had none.
func (t *Trial) ReturnTo(good *wire.App) {
	t.Good, t.Before, t.Fallback, t.Search, t.Trying, t.Bad, t.Reason = good, nil, nil, nil, "", "", ""
}

// Restore replaces the record with what a backup holds.
func (t *Trial) Restore(good wire.App, bad, reason string) {
	*t = Trial{Good: &good, Bad: bad, Reason: reason, Restored: true, revision: t.revision}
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
			t = &Trial{} // it can be judged anew
		}
	}
	t.revision = revision
	return t, nil
}

// GoodBundles are those that apps may go back to.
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
