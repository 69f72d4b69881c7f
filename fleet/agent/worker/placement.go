package worker

import "github.com/atollhq/atoll/fleet/agent/records"

// placement says why the site runs the active release, or removal, of an app. followJudge sets it.
type placement struct {
	reason     activeReason
	key        string             // App.Key of the release to which reason applies
	undoes     *records.Probation // the change that stopped the trade, if the release is its rollback
	suspended  *records.Trial     // the stored trial, while that rollback is tentative
	redoesJobs bool               // a last resort has Jobs of its own, which replace those of the change
}

type activeReason int

const (
	asAssigned activeReason = iota
	// asUndo is assigned too, but replaces content that a person has withdrawn, and so is never rolled back.
	asUndo
	// asStandIn is a rollback that may be reversed, and so starts no Job, and no install or delete hook.
	asStandIn
	// asLastResort may be reversed too, but runs what a final rollback would run.
	asLastResort
	asPutBack
	asRollback // for good
)

// restores reports whether the release with this key is applied in place of a later one that must go.
func (s *appState) restores(key string) bool {
	ownRollback := s.trial != nil && s.trial.Bad != "" && records.KeyOf(s.trial.Good) == key && s.placement.key == s.trial.Bad
	return ownRollback || s.placement.undoes != nil || s.placement.reason == asUndo
}

func (r activeReason) tentative() bool { return r == asStandIn || r == asLastResort }

// reasonFor decides why the release with this key is active. undoes is the result of undoneBy, and search may be nil.
// After delete hooks an app could return only by a new installation, so a removal that runs them is final.
func reasonFor(key string, undoes *records.Probation, search *records.Search, runsDeleteHooks bool) activeReason {
	switch {
	case undoes == nil && search != nil && search.Suspect == key:
		return asPutBack
	case undoes == nil:
		return asAssigned
	case undoes.Tentative && !undoes.RunsJobs:
		return asStandIn
	case undoes.Tentative && !runsDeleteHooks:
		return asLastResort
	}
	return asRollback
}

const undoStands = "the site does not take back an undo or a revert: to overrule that, " +
	"run `atoll fleet rollout resume` on the undone rollout, or push the reverted change again"
