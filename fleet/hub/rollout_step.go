package hub

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/prose"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
)

// siteGrace is for how long a site that was lost is waited for: a hub that was restarted has all sites back by then.
const siteGrace = 2 * time.Minute

// policyOf reads what people want of a rollout.
func policyOf(spec api.RolloutSpec, state rollout.State) rollout.Policy {
	p := rollout.Policy{
		Halt:     rollout.Halt{FailedPercent: spec.Halt.FailedPercent, Failures: spec.Halt.Failures, MinSites: spec.Halt.MinSites},
		Deadline: repo.UsualDeadline, Grace: siteGrace, Hold: spec.Hold, Promote: spec.Promote, Undo: spec.Undo != "",
		Superseded: state == rollout.Superseded,
	}
	if spec.ProgressDeadline != nil && spec.ProgressDeadline.Duration > 0 {
		p.Deadline = spec.ProgressDeadline.Duration
	}
	for _, w := range spec.Waves {
		one := rollout.Wave{Name: w.Name, AtOnce: w.AtOnce, Approval: w.Approval}
		if one.AtOnce == 0 {
			one.AtOnce = spec.AtOnce
		}
		if w.Bake != nil {
			one.Bake = w.Bake.Duration
		}
		p.Waves = append(p.Waves, one)
	}
	p.Immediate = len(p.Waves) == 0 && spec.AtOnce == 0 && p.Halt == rollout.Halt{}
	if len(p.Waves) == 0 {
		p.Waves = []rollout.Wave{{AtOnce: spec.AtOnce}}
	}
	return p
}

// step takes one rollout as far as it goes now. What it writes comes in an order in which it can be cut off anywhere: that it has halted, how far
// it is, and then what sites are told.
func (w *rollouts) step(ctx context.Context, client *objects.Client, i int, r *rolling) (next time.Time, err error) {
	o, err := client.Resource(objects.Rollouts).Get(ctx, r.name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return next, nil // it is loaded again
	}
	if err != nil {
		return next, fmt.Errorf("look at rollout %s: %w", r.name, err)
	}
	now, err := rollingOf(o)
	if err != nil || now == nil {
		return next, err
	}
	if err := w.steer(ctx, r, now); err != nil {
		return next, err
	}
	began := time.Now()
	order, look := w.sitesOf(i, r)
	act := rollout.Plan(r.policy, r.status, look, time.Now())
	w.mu.Lock()
	w.decided.add(time.Since(began))
	w.mu.Unlock()
	if act.Hold {
		if err := w.hold(ctx, client, r, act.Status); err != nil {
			return next, err
		}
	}
	before := r.status.State
	w.mu.Lock()
	r.status = act.Status
	w.mu.Unlock()
	if before != act.Status.State {
		w.p.audit.Record("rollout."+strings.ToLower(string(act.Status.State)), "", "rollout", r.name, "release", r.spec.Release, "message", act.Status.Message, "by", r.by, "reason", r.spec.Reason)
		w.p.log.Info("rollout", "rollout", r.name, "state", act.Status.State, "message", act.Status.Message)
	}
	if err := w.write(ctx, client, r, before != act.Status.State); err != nil {
		return next, err
	}
	if r.written == "" { // only numbers, and those were written a moment ago
		act.Next = earlier(act.Next, time.Now().Add(numbersApart))
	}
	if act.Status.State == rollout.Halted {
		return act.Next, w.takeBack(ctx, client, i, r)
	}
	return act.Next, w.tell(ctx, client, r, order, act.Tell)
}

func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// steer takes over what people have changed.
func (w *rollouts) steer(ctx context.Context, r, now *rolling) error {
	policy := w.policyOf(now)
	undoes := policy.Undo != r.policy.Undo || policy.Undo && now.spec.Undo != r.spec.Undo
	w.mu.Lock()
	r.spec, r.policy, r.by = now.spec, policy, now.by
	r.back = w.backOf(r)
	w.mu.Unlock()
	if undoes || r.status.State == "" {
		return w.refresh(ctx, nil) // the release that counts is another
	}
	return nil
}

// policyOf is what people want of a rollout as far as it can be done: to a release that there is not nobody goes back. The message says so.
func (w *rollouts) policyOf(r *rolling) rollout.Policy {
	p := policyOf(r.spec, r.status.State)
	p.Undo = p.Undo && w.p.releases.isKnown(r.spec.Undo)
	return p
}

// sitesOf lists the sites as the plan sees them, with their names: members in their order, then all others.
func (w *rollouts) sitesOf(i int, r *rolling) (names []string, look []rollout.Site) {
	w.mu.Lock()
	defer w.mu.Unlock()
	names, look = make([]string, 0, len(w.seats)), make([]rollout.Site, 0, len(w.seats))
	add := func(name string, s *seat, wave int) {
		names = append(names, name)
		look = append(look, rollout.Site{
			Wave: wave, Reachable: s.reachable, Since: s.since, Held: s.held || s.ahead && s.stands[i].told, Told: s.stands[i].told, ToldAt: s.toldAt, Given: s.stands[i].given,
			Busy: s.stands[i].busy, Verdict: s.stands[i].verdict, Judging: s.stands[i].judging,
		})
	}
	for _, name := range r.members {
		if s := w.seats[name]; s != nil {
			add(name, s, r.wave[name])
		}
	}
	for name, s := range w.seats {
		// One that was told nothing at all gets what is approved; one that has some app of a rollout of its own gets the others here. Who was told, and does not
		// have the apps, says nothing about them.
		if _, member := r.wave[name]; !member && (s.release != "" || len(s.apart) > 0) && !(s.stands[i].told && s.stands[i].other) {
			add(name, s, rollout.Later)
		}
	}
	return names, look
}

// hold writes that a rollout has halted where a person takes it away again.
func (w *rollouts) hold(ctx context.Context, client *objects.Client, r *rolling, st rollout.Status) error {
	body, err := json.Marshal(map[string]any{"spec": map[string]any{"hold": true, "reason": prose.Truncate(st.Message, 1000)}})
	if err != nil {
		return err
	}
	if _, err := client.Resource(objects.Rollouts).Patch(ctx, r.name, types.MergePatchType, body, metav1.PatchOptions{FieldManager: objects.FieldManager}); err != nil {
		return fmt.Errorf("hold rollout %s, which has failed: %w", r.name, err)
	}
	w.mu.Lock()
	r.spec.Hold, r.policy.Hold, r.spec.Reason, r.by = true, true, st.Message, ""
	w.mu.Unlock()
	return nil
}

// numbersApart is the shortest time between two writes of numbers alone.
const numbersApart = time.Second

// write brings the object's status to what is noted. Numbers alone are written now and then, and r.written is then empty.
func (w *rollouts) write(ctx context.Context, client *objects.Client, r *rolling, must bool) error {
	status := statusTo(r)
	text, err := json.Marshal(map[string]any{"status": status})
	if err != nil {
		return err
	}
	if string(text) == r.written {
		return nil
	}
	if !must && time.Since(r.writtenAt) < numbersApart {
		r.written = ""
		return nil
	}
	_, err = client.Resource(objects.Rollouts).Patch(ctx, r.name, types.MergePatchType, text, metav1.PatchOptions{FieldManager: objects.FieldManager}, "status")
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write the status of rollout %s: %w", r.name, err)
	}
	r.written, r.writtenAt = string(text), time.Now()
	return nil
}

func statusTo(r *rolling) api.RolloutStatus {
	s := r.status
	out := api.RolloutStatus{
		State: string(s.State), Message: s.Message, Since: timeOf(s.Since), By: r.by, Previous: r.previous, Wave: s.Wave,
		Later: countsTo(s.Later), Totals: countsTo(s.Totals), HaltAt: s.HaltAt, Failures: s.Failures, Forgiven: s.Forgiven,
	}
	if r.spec.Undo != "" && !r.policy.Undo {
		out.Message = fmt.Sprintf("there is no release %s to go back to; %s", r.spec.Undo, s.Message)
	}
	if s.State == rollout.Held {
		if r.by != "" {
			out.Message = fmt.Sprintf("held by %s%s", r.by, strings.TrimPrefix(s.Message, "held"))
		}
		if r.spec.Reason != "" {
			out.Message += ": " + r.spec.Reason
		}
	}
	for i, one := range s.Waves {
		out.Waves = append(out.Waves, api.WaveStatus{
			Name: r.policy.Waves[min(i, len(r.policy.Waves)-1)].Name, SiteCounts: countsTo(one.Counts),
			StartedAt: timeOf(one.Started), BakeUntil: timeOf(one.BakeUntil), EndedAt: timeOf(one.Ended), Forgiven: one.Forgiven,
		})
	}
	return out
}

func statusFrom(s api.RolloutStatus) rollout.Status {
	out := rollout.Status{
		State: rollout.State(s.State), Message: s.Message, Since: fromTime(s.Since), Wave: s.Wave, HaltAt: s.HaltAt, Failures: s.Failures, Forgiven: s.Forgiven,
	}
	for _, one := range s.Waves {
		out.Waves = append(out.Waves, rollout.WaveState{Started: fromTime(one.StartedAt), BakeUntil: fromTime(one.BakeUntil), Ended: fromTime(one.EndedAt), Forgiven: one.Forgiven})
	}
	return out
}

func countsTo(c rollout.Counts) api.SiteCounts {
	return api.SiteCounts{Sites: c.Sites, Waiting: c.Waiting, Changing: c.Changing, Healthy: c.Healthy, RolledBack: c.RolledBack, Failed: c.Failed, Unreachable: c.Unreachable}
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

// verdict is how a site does with the apps that the rollout changes.
func (r *rolling) verdict(s *sites.Seat) rollout.Verdict {
	if !r.toldBy(s.Release, s.Apart) || s.Accepted < s.Generation {
		return rollout.Changing // what it says is about what it had before; with other values the bundle may be the same
	}
	said := map[string]sites.AppState{}
	for _, st := range s.States {
		if r.judges(st.App) {
			said[st.App] = st
		}
	}
	worst := rollout.Healthy
	for _, a := range s.Apps {
		if !r.judges(a.App) {
			continue
		}
		st, ok := said[a.App]
		delete(said, a.App)
		if s.Unfit[a.App] != "" {
			continue // it is not for this site, which says nothing about the release
		}
		v := stateOf(st, ok && st.Wanted == a.Bundle)
		if v != rollout.Changing && !r.policy.Undo && slices.Contains(r.failed[s.Site], a.App) {
			continue // as it did before
		}
		worst = worse(worst, v)
	}
	if worst == rollout.Healthy && len(said) > 0 {
		return rollout.Changing // something is still to go
	}
	return worst
}

// busy tells whether a site that was not told the rollout still changes an app that it brings, to what an older one brought.
func (r *rolling) busy(s *sites.Seat) bool {
	return slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool {
		i := slices.IndexFunc(s.States, func(st sites.AppState) bool { return st.App == a.App })
		if !r.judges(a.App) || s.Unfit[a.App] != "" {
			return false
		}
		if i < 0 {
			return true
		}
		v := stateOf(s.States[i], s.States[i].Wanted == a.Bundle)
		return v == rollout.Changing || v == rollout.Failing
	})
}

// isAbout tells whether a site has an app that the rollout brings. That of all other apps is about every site.
func (r *rolling) isAbout(s *sites.Seat) bool {
	return r.spec.Apps == nil || slices.ContainsFunc(s.Apps, func(a sites.ToldApp) bool { return r.covers(a.App) }) ||
		slices.ContainsFunc(s.States, func(st sites.AppState) bool { return r.covers(st.App) })
}

// judging tells whether a site says of an app that it was told that it starts, or waits for another one.
func (r *rolling) judging(s *sites.Seat) bool {
	return slices.ContainsFunc(s.States, func(st sites.AppState) bool {
		if s.Unfit[st.App] != "" {
			return false
		}
		return (st.State == wire.StateProgressing || st.State == wire.StateWaiting) && r.judges(st.App) && slices.Contains(s.Apps, sites.ToldApp{App: st.App, Bundle: st.Wanted})
	})
}

// judges tells whether an app counts for how a site does.
func (r *rolling) judges(app string) bool {
	return r.covers(app) && (r.changed == nil || r.changed[app])
}

func stateOf(st sites.AppState, wanted bool) rollout.Verdict {
	switch {
	case !wanted:
		return rollout.Changing
	case st.State == wire.StateRolledBack:
		return rollout.RolledBack
	case st.State == wire.StateDegraded:
		return rollout.Failed
	case st.State == wire.StateFailed:
		return rollout.Failing
	case (st.State == wire.StateHealthy || st.State == wire.StateHeld) && st.Bundle == st.Wanted:
		return rollout.Healthy
	}
	return rollout.Changing
}

func worse(a, b rollout.Verdict) rollout.Verdict {
	rank := []rollout.Verdict{rollout.Healthy, rollout.Changing, rollout.Failing, rollout.Failed, rollout.RolledBack}
	if slices.Index(rank, b) > slices.Index(rank, a) {
		return b
	}
	return a
}

// approved is what a site gets that has nothing: for each app the newest release that was given to all. ok is false when there is none yet.
func (w *rollouts) approved() (release string, apart map[string]string, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.loaded {
		return "", nil, false
	}
	release = w.approvedOf("", 0)
	apart = map[string]string{}
	for _, r := range w.history {
		for _, app := range r.spec.Apps {
			if at := w.approvedOf(app, 0); at != release {
				apart[app] = at
			}
		}
	}
	return release, apart, release != ""
}

// backOf finds the apps that an undone rollout brings to another release than the one to go back to: those that were stopped in it.
func (w *rollouts) backOf(r *rolling) map[string]string {
	if !r.policy.Undo {
		return nil
	}
	number, _ := numberOf(r.spec.Undo)
	back := map[string]string{}
	for _, then := range w.history {
		if then.number != number {
			continue
		}
		for _, app := range then.spec.Apps {
			if at := w.approvedOf(app, number+1); at != r.spec.Undo {
				back[app] = at
			}
		}
	}
	return back
}

// approvedBefore is what was approved when a rollout began.
func (w *rollouts) approvedBefore(r *rolling) string {
	app := ""
	if len(r.spec.Apps) > 0 {
		app = r.spec.Apps[0]
	}
	return w.approvedOf(app, r.number)
}

// approvedOf is the newest approved release of an app; of all that no rollout names, when app is empty. With the number of a release in before, older
// ones alone count.
func (w *rollouts) approvedOf(app string, before int64) string {
	number := int64(0) // of the release whose rollout of the app was seen
	for _, r := range w.history {
		if before != 0 && r.number >= before || number == r.number {
			continue
		}
		if r.spec.Apps != nil && !slices.Contains(r.spec.Apps, app) {
			continue
		}
		number = r.number
		switch {
		case r.policy.Undo:
			return r.targetOf(app)
		case r.status.State == rollout.Done && !r.policy.Hold:
			return r.spec.Release
		}
	}
	return w.legacy
}

// welcome sends sites that have nothing yet to be told what is approved.
func (w *rollouts) welcome() {
	if _, _, ok := w.approved(); !ok {
		return
	}
	var fresh []string
	w.mu.Lock()
	var done *rolling // that tells its members itself
	for _, r := range w.active {
		if r.spec.Apps == nil && r.status.State == rollout.Done {
			done = r
		}
	}
	for name, s := range w.seats {
		if done != nil {
			if _, member := done.wave[name]; member {
				continue
			}
		}
		if s.release == "" && len(s.apart) == 0 && !s.held && !s.asked {
			s.asked = true
			fresh = append(fresh, name)
		}
	}
	w.mu.Unlock()
	if len(fresh) > 0 {
		w.p.releases.sitesChanged(fresh...)
	}
}
