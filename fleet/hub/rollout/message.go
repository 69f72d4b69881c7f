package rollout

import (
	"fmt"
	"time"

	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/internal/prose"
)

// message says in a sentence what the state means here.
func (l *look) message() string {
	st := &l.st
	t := st.Totals
	w := st.Waves[st.Wave]
	wave := l.waveName(st.Wave)
	switch st.State {
	case Waiting:
		if l.cutOff() {
			return fmt.Sprintf("%s: %s; the rollout continues when one reconnects, or when a person promotes it", wave, l.silence())
		}
		if l.searches.unexplained > 0 {
			return wave + l.searches.text()
		}
		if l.awaitsEvents() {
			return l.eventsText(wave)
		}
		if l.awaitsTrade() {
			return wave + " has no site that trades, so nothing shows that the release is safe (see atoll fleet status); " +
				"the rollout continues when one trades, or when a person promotes it"
		}
		if w.Postponed > 0 {
			return postponedText(wave, w.Postponed)
		}
		return fmt.Sprintf("all sites of %s are offline; the rollout continues when one reconnects, or when a person promotes it", wave)
	case Running:
		switch {
		case l.searches != searches{}:
			return fmt.Sprintf("%s, with %d of %s settled,%s", wave, w.answered(), plural(w.Sites, "site"), l.searches.text())
		case l.awaitsCanaries() && w.pending() > 0:
			return l.canariesText(w.Counts)
		case w.pending()+w.Changing > 0:
			text := fmt.Sprintf("%s: %d of %s settled, %d changing, %d to go", wave, w.answered(), plural(w.Sites, "site"), w.Changing, w.Waiting) + stagingText(w.Counts)
			if l.older > 0 && l.places() == 0 {
				text += fmt.Sprintf("; %s still on the way to an older release", plural(l.older, "site"))
			}
			return text
		case l.busy[st.Wave] > 0:
			return fmt.Sprintf("%s waits for %s cut off in the middle of the change", wave, plural(l.busy[st.Wave], "site"))
		}
		if waiting, busy := l.open(); waiting+busy > 0 && st.Wave == len(st.Waves)-1 {
			return fmt.Sprintf("%s is through; %s of waves before it to go", wave, plural(waiting+busy, "site"))
		}
		return fmt.Sprintf("%s waits a moment for sites that have just gone offline", wave)
	case Baking:
		return fmt.Sprintf("%s is through and bakes until %s", wave, w.BakeUntil.UTC().Format(time.RFC3339))
	case AwaitingApproval:
		switch {
		case w.Sites == 0:
			return fmt.Sprintf("%s has no site; the next waits for approval", wave)
		case l.cutOff():
			return fmt.Sprintf("%s: %s; the next waits for approval", wave, l.silence())
		}
		return fmt.Sprintf("%s is through; the next waits for approval", wave)
	case Held:
		return fmt.Sprintf("held in %s", wave)
	case Halted:
		if l.late.failures() > 0 {
			failed := fmt.Sprintf("%d of %s that came later failed", l.late.failures(), plural(l.late.answered(), "site"))
			return statustext.Halt{Where: "after it was done", Detail: failed}.Format()
		}
		failed := fmt.Sprintf("%d of %s that answered failed", st.Failures, plural(t.answered(), "site"))
		if !st.Waves[len(st.Waves)-1].Ended.IsZero() { // it was done
			if l.before == Halted {
				return st.Message
			}
			return statustext.Halt{Where: "after it was done", Detail: failed}.Format()
		}
		if st.Failures == 0 && t.Changing == 0 && t.Healthy > 0 { // as after a retry
			failed += "; the rollout waits to be resumed"
		}
		return statustext.Halt{Where: "in " + wave, Detail: failed + l.tradeText()}.Format()
	case Done:
		return fmt.Sprintf("%s: %d healthy, %d changing, %d failed, %d offline",
			statustext.Done(l.p.Hold), t.Healthy, t.Changing+t.Waiting, t.failures(), t.Unreachable) + stagingText(t)
	case Superseded:
		return "a newer release has taken over"
	case Undone:
		if waiting := stagingText(t); waiting != "" { // such sites are behind the target, so "not back" would be untrue
			return fmt.Sprintf("undone: %d of %s %s the undo's target", t.Healthy, plural(t.Sites, "site"), prose.Pick(t.Sites, "runs", "run")) + waiting + refusedUndoText(t)
		}
		return fmt.Sprintf("undone: %d of %s %s back", t.Healthy, plural(t.Sites, "site"), prose.Pick(t.Sites, "is", "are")) + refusedUndoText(t)
	}
	return ""
}

// refusedUndoText is about sites older than 0.6, which may roll an undo back like any other change.
func refusedUndoText(t Counts) string {
	if t.RolledBack == 0 {
		return ""
	}
	return "; " + prose.Count(t.RolledBack, "site") + " rolled the undo back, and may run the undone content: repeat the undo"
}

// silence says what cutOff tells.
func (l *look) silence() string {
	return fmt.Sprintf("%s went offline after getting the release, and no other site has reported", plural(l.judges().gone, "site"))
}

// waveName is a wave for people.
func (l *look) waveName(i int) string {
	if name := l.p.Waves[i].Name; name != "" {
		return "wave " + name
	}
	return fmt.Sprintf("wave %d of %d", i+1, len(l.p.Waves))
}

func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
