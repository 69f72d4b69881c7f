package why

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout"
)

// describeWait explains an app that the site has not activated. The site knows its progress and its windows, and the hub
// knows why it keeps an app back.
func (a *answer) describeWait(st *wire.AppStatus) string {
	text := st.Name + ": " + cmp.Or(st.Text, string(st.Wait.Reason))
	closed := st.Wait.Reason == wire.WaitWindow || st.Wait.Reason == wire.WaitFreeze
	switch mark := a.site.Terms.Gates[st.Name].Activation; {
	case mark == wire.ActivateWithheld && a.r.Policy.Hold:
		return fmt.Sprintf("%s; it is not activated, because %s", text, a.stopped())
	case mark == wire.ActivateQueued && st.Wait.Reason == wire.WaitQueued:
		return st.Name + " is staged, and the site waits for its turn" + atOnce(a.r)
	case closed && a.site.TimeZone == "":
		return text + " (the site has no time zone, so that is UTC)"
	}
	return text
}

// stopped says who held the rollout, or why it halted.
func (a *answer) stopped() string {
	r, message := a.r, a.r.APIStatus().Message
	switch state := r.Status.State; {
	case state != rollout.Halted && state != rollout.Held: // held after it was done
		return because(fmt.Sprintf("%s is held by %s", r.Name, cmp.Or(r.SteeredBy, "the hub")), r.Spec.Reason)
	case strings.HasPrefix(message, "halted") || strings.HasPrefix(message, "held"):
		return r.Name + " is " + message
	}
	return r.Name + ": " + message
}

// closedWindow explains an outdated site whose upgrade waits for its window, or returns "".
func (a *answer) closedWindow() string {
	if schedule := a.ledger.ScheduleOf(a.site); a.site.Outdated && !a.r.Spec.Override && !schedule.Open(a.now) {
		return "the site " + schedule.Describe(a.now)
	}
	return ""
}

// backupLink says on a line of its own that the site is on its backup link, or returns "".
func (f *facts) backupLink() string {
	text := f.object.Status.BackupLink()
	if text == "" {
		return ""
	}
	if slices.ContainsFunc(f.reported, func(a wire.AppStatus) bool { return a.Wait.Paused }) {
		text += "; `atoll fleet rollout override` lets an urgent release download there"
	}
	return "\n" + text
}

// hold describes the site's own hold on a line of its own, or returns "".
func (f *facts) hold() string {
	hold := f.site.Hold
	if hold == nil {
		return ""
	}
	until := "somebody runs atoll resume there"
	if hold.Until != nil {
		until = hold.Until.UTC().Format(time.RFC3339)
	}
	return "\n" + because("the site is on hold until "+until, hold.Reason)
}
