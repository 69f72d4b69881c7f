package assignment

import (
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
)

// APIStatus converts the rollout's status to the form in which it is stored.
func (r *Rollout) APIStatus() api.RolloutStatus {
	s := r.Status
	out := api.RolloutStatus{
		State: string(s.State), Message: s.Message, Since: timeOf(s.Since), By: r.SteeredBy, Previous: r.Previous, Wave: s.Wave,
		Later: countsTo(s.Later), Totals: countsTo(s.Totals), HaltAt: s.HaltAt, Failures: s.Failures, Forgiven: s.Forgiven,
		UndoTarget: r.UndoTarget, UndoNote: r.UndoNote, PeakHealthy: r.PeakHealthy,
		FailedApps: r.FailedApps, Replaced: r.Replaced, Restarted: r.Restarted(), Retry: r.retryNote,
	}
	if own := r.ownTargets(); len(own) > 0 {
		out.UndoNote = strings.TrimPrefix(out.UndoNote+"; "+prose.Some(own, maxNamedSkips), "; ")
	}
	if r.Spec.Undo != "" && !r.Policy.Undo {
		out.Message = fmt.Sprintf("there is no release %s to go back to; %s", r.Spec.Undo, s.Message)
	}
	if s.State == rollout.Held {
		if r.SteeredBy != "" {
			out.Message = fmt.Sprintf("held by %s%s", r.SteeredBy, strings.TrimPrefix(s.Message, "held"))
		}
		if r.Spec.Reason != "" {
			out.Message += ": " + printable.Line(r.Spec.Reason)
		}
	}
	for i, one := range s.Waves {
		out.Waves = append(out.Waves, api.WaveStatus{
			Name: r.Policy.Waves[min(i, len(r.Policy.Waves)-1)].Name, SiteCounts: countsTo(one.Counts),
			StartedAt: timeOf(one.Started), BakeUntil: timeOf(one.BakeUntil), EndedAt: timeOf(one.Ended), Forgiven: one.Forgiven,
		})
	}
	return out
}

func statusFrom(s api.RolloutStatus) rollout.Status {
	out := rollout.Status{
		State: rollout.State(s.State), Message: s.Message, Since: fromTime(s.Since), Wave: s.Wave, HaltAt: s.HaltAt, Failures: s.Failures, Forgiven: s.Forgiven,
		Later: countsFrom(s.Later), Totals: countsFrom(s.Totals),
	}
	for _, one := range s.Waves {
		out.Waves = append(out.Waves, rollout.WaveState{
			Counts: countsFrom(one.SiteCounts), Forgiven: one.Forgiven,
			Started: fromTime(one.StartedAt), BakeUntil: fromTime(one.BakeUntil), Ended: fromTime(one.EndedAt),
		})
	}
	return out
}

func countsTo(c rollout.Counts) api.SiteCounts {
	return api.SiteCounts{
		Sites: c.Sites, Waiting: c.Waiting, Changing: c.Changing, Healthy: c.Healthy, RolledBack: c.RolledBack, Failed: c.Failed,
		Unreachable: c.Unreachable, Staging: c.Staging, Staged: c.Staged, Postponed: c.Postponed,
	}
}

func timeOf(t time.Time) *metav1.Time {
	if t.IsZero() {
		return nil
	}
	return &metav1.Time{Time: t.UTC()}
}

func fromTime(t *metav1.Time) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.Time
}

func countsFrom(c api.SiteCounts) rollout.Counts {
	return rollout.Counts{
		Sites: c.Sites, Waiting: c.Waiting, Changing: c.Changing, Healthy: c.Healthy, RolledBack: c.RolledBack, Failed: c.Failed,
		Unreachable: c.Unreachable, Staging: c.Staging, Staged: c.Staged, Postponed: c.Postponed,
	}
}
