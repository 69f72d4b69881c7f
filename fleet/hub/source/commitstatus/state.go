package commitstatus

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/internal/prose"
)

// outcome is what one rollout says about its commit. The text names no site: the repository may have more readers than
// the hub.
type outcome struct{ state, text string }

// weight orders the states, so that the worst rollout of a commit decides.
func weight(state string) int {
	return slices.Index([]string{api.CommitDone, api.CommitRollingOut, api.CommitReplaced, api.CommitFailed, api.CommitUndone, api.CommitHalted}, state)
}

func isFailure(state string) bool { return weight(state) > weight(api.CommitReplaced) }

// judge returns the status of a released commit, given its previous status and the rollouts of its release.
func judge(was api.ReportedCommit, rollouts []*api.Rollout) api.ReportedCommit {
	if was.Final {
		return was
	}
	i := slices.IndexFunc(rollouts, func(r *api.Rollout) bool { return r.Name == was.Rollout })
	expired := i < 0 && was.Rollout != ""
	// A later commit's fix lifts a halt, which must not turn the broken commit green.
	fixedLater := i >= 0 && isFailure(was.State) && len(rollouts[i].Status.Replaced) > 0
	if fixedLater || (expired && was.State != api.CommitRollingOut) {
		was.Final = true
		return was
	}
	worst, name := outcome{}, was.Release
	if expired {
		worst, name = outcome{api.CommitReplaced, "no longer exists"}, was.Rollout
	}
	for _, r := range rollouts {
		if len(r.Spec.Apps) == 0 && !assignment.EditsSite(r) {
			continue
		}
		if o := outcomeOf(r, was.State == api.CommitDone); weight(o.state) > weight(worst.state) {
			worst, name = o, r.Name
		}
	}
	if worst.state == "" {
		worst = outcome{api.CommitDone, "has nothing to roll out"}
	}
	now := was
	now.State, now.Description, now.Rollout = worst.state, describe(name+" "+worst.text), name
	now.Final = worst.state == api.CommitReplaced
	if now.State == api.CommitDone && was.State == api.CommitDone {
		return was // counts of failures change for weeks, and GitHub takes only 1,000 statuses for a commit
	}
	if now != was {
		now.Delivery = api.DeliveryPending
	}
	return now
}

// outcomeOf does not let a site that returns late reopen a commit that was done.
func outcomeOf(r *api.Rollout, wasDone bool) outcome {
	st := &r.Status
	unsettled := st.Totals.Waiting + st.Totals.Staging + st.Totals.Staged + st.Totals.Changing
	untried := st.Untried() && !wasDone
	switch {
	case st.State == api.RolloutHalted:
		return outcome{api.CommitHalted, "is halted" + inWave(st)}
	case st.State == api.RolloutUndone:
		return outcome{api.CommitUndone, "is undone"}
	case st.State == api.RolloutSuperseded, st.State != api.RolloutDone && len(st.Replaced) > 0 && !wasDone:
		return outcome{api.CommitReplaced, "was replaced by a later change before it finished"}
	case untried && len(st.Replaced) > 0:
		return outcome{api.CommitReplaced, "was replaced by a later change before any site had tried it"}
	case st.State == api.RolloutHeld:
		return outcome{api.CommitRollingOut, "is held" + inWave(st)}
	case st.State == api.RolloutAwaitingApproval:
		return outcome{api.CommitRollingOut, "awaits approval" + inWave(st)}
	case st.State != api.RolloutDone, unsettled > 0 && !wasDone && len(st.Replaced) == 0:
		return outcome{api.CommitRollingOut, "is rolling out" + inWave(st)}
	case untried:
		return outcome{api.CommitRollingOut, "waits for a site to try it"}
	case st.Failure() != "":
		return outcome{api.CommitFailed, st.Failure()}
	case st.Failures > 0:
		return outcome{api.CommitDone, "is done, but failed at " + prose.Count(st.Failures, "site")}
	case st.Totals.Sites == 0 && st.PeakHealthy == 0:
		return outcome{api.CommitDone, "is done, and changes no site"}
	}
	return outcome{api.CommitDone, "is done"}
}

func inWave(st *api.RolloutStatus) string {
	if len(st.Waves) < 2 || st.Wave >= len(st.Waves) {
		return ""
	}
	return fmt.Sprintf(" in wave %d of %d", st.Wave+1, len(st.Waves))
}

// maxDescription is GitHub's limit in characters. GitHub also refuses characters of four bytes, such as emoji.
const maxDescription = 140

func describe(text string) string {
	runes := []rune(strings.Join(strings.Fields(text), " "))
	for i, r := range runes {
		if r > 0xffff || r < ' ' {
			runes[i] = '?'
		}
	}
	if len(runes) > maxDescription {
		return string(runes[:maxDescription-3]) + "..."
	}
	return string(runes)
}
