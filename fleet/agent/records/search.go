package records

import (
	"slices"
	"time"
)

// The worker's notes on a search are fields of Trial, Lifecycle and Inventory. Version 0.4 ignores the fields and drops
// them when it writes, so none is stale after a downgrade.

// Search records that the judge has taken a change back to find the cause of an outage. The change may be put back, so
// the rest of the Trial stays as the change left it. In both keys, "" stands for the app's absence.
type Search struct {
	Suspect string    `json:"suspect,omitempty"` // App.Key of the change
	StandIn string    `json:"standIn,omitempty"` // App.Key of the release that runs, or ran, in its place
	Since   time.Time `json:"since,omitzero"`    // Probation.Since
	Applied bool      `json:"applied,omitempty"` // the change had been applied in full
	Passed  bool      `json:"passed,omitempty"`  // Probation.Passed
	Held    bool      `json:"held,omitempty"`    // Inventory.Held of the change
	Traded  bool      `json:"traded,omitempty"`  // when last seen, the stand-in was healthy and the site traded
	PutBack bool      `json:"putBack,omitempty"`
}

// Out reports whether the change is taken back now. s may be nil.
func (s *Search) Out() bool { return s != nil && !s.PutBack }

// Passage is how far the hooks of one release had come when another action began. A search that puts the release back
// continues from there.
type Passage struct {
	Progress
	// Undone is set once a rollback hook has started, which may have reversed a migration.
	Undone bool `json:"undone,omitempty"`
}

// maxHistory bounds the releases of one app that a search can put back without running their hooks.
const maxHistory = 16

func (l *Lifecycle) position(key string) int {
	return slices.IndexFunc(l.History, func(p Passage) bool { return p.Key == key })
}

// park notes the progress of an installation or upgrade before another action replaces it.
func (l *Lifecycle) park() {
	if l.Action != ActionInstall && l.Action != ActionUpgrade {
		return
	}
	if i := l.position(l.Key); i >= 0 {
		l.History[i].Progress = l.Progress
		return
	}
	l.History = append(l.History[max(len(l.History)+1-maxHistory, 0):], Passage{Progress: l.Progress})
}

// branch prepares History for a new release. Releases that were rolled back for good cannot be put back, and are
// dropped. The new release's hooks run the migrations again, so no earlier release counts as undone any more.
func (l *Lifecycle) branch(key string) {
	if !l.Tentative {
		l.History = l.History[:l.position(l.Key)+1]
	}
	l.History = slices.DeleteFunc(l.History, func(p Passage) bool { return p.Key == key })
	for i := range l.History {
		l.History[i].Undone = false
	}
}

// MarkUndone notes that a hook of the present rollback starts.
func (l *Lifecycle) MarkUndone() {
	for i := l.position(l.Key) + 1; i < len(l.History); i++ {
		l.History[i].Undone = true
	}
}

// TakenBack reports whether a search has taken the release with this key back, and may put it back.
func (l *Lifecycle) TakenBack(key string) bool {
	return l.Tentative && l.Action != ActionDelete && l.position(key) > l.position(l.Key)
}

// PutBack continues the action of a release that is TakenBack. A hook of that action may have ended meanwhile, and is
// found again because the RunID is the old one. If a rollback hook has run, it may have reversed a migration, so the
// upgrade begins anew.
func (l *Lifecycle) PutBack(key string, now time.Time) {
	l.park()
	at := l.position(key)
	was, revision := l.History[at], l.Revision
	l.Progress, l.Restore = was.Progress, true
	if was.Undone {
		l.Revision = revision
		l.start(key, ActionUpgrade, now)
	}
	for i := range l.History[:at+1] {
		l.History[i].Undone = false
	}
}

// Recall begins the tentative return of an app whose removal the judge suspects. The app may be removed again, so this
// runs no Job or Pod.
func (l *Lifecycle) Recall(key string, a Action, now time.Time) {
	removal := l.Removal
	if l.Action == ActionDelete && !l.Recalled {
		removal = new(l.Progress)
	}
	l.Begin(key, a, now)
	l.Recalled, l.Removal = true, removal
}

// OwedAction is for a recalled app that is to stay or to run its hooks. It returns the action whose hooks Recall has
// left out, and resets Installed to what it was before the recall.
func (l *Lifecycle) OwedAction() Action {
	l.Installed = l.Removal != nil && l.Removal.Phase == PhasePre // the removal had deleted nothing yet
	if l.Installed {
		return ActionUpgrade
	}
	return ActionInstall
}

// BeginRemoval begins the app's removal, or continues the one that Recall has interrupted. Recalled stays set if that
// removal had run all its hooks.
func (l *Lifecycle) BeginRemoval(now time.Time) {
	recalled, removal := l.Recalled, l.Removal
	l.Begin(l.Applied, ActionDelete, now)
	l.Tentative, l.Recalled = false, recalled && removal == nil
	if removal != nil {
		l.Progress = *removal
	}
}
