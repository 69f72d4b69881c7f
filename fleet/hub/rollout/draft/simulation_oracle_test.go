package draft_test

import (
	"fmt"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
)

// The oracle judges every activation by the true time. It shares no code with package window: it reads the hour and the
// date off package time.

// hours is a window or a freeze, in terms that are simple enough to check by eye.
type hours struct {
	region   string // "" is every site
	from, to int    // hours of the day, for a window
	frozen   string // a local date, for a freeze
}

// decisions are the windows and the stopped content at one time.
type decisions struct {
	rules   []hours
	stopped map[string]bool
}

func metaTime(t time.Time) *metav1.Time { return &metav1.Time{Time: t} }

// setRules replaces the fleet's Window objects.
func (w *world) setRules(rules ...hours) {
	var windows []api.Window
	for i, r := range rules {
		one := api.Window{Spec: api.WindowSpec{Kind: api.KindFreeze, FirstDay: r.frozen, LastDay: r.frozen}}
		if r.frozen == "" {
			one.Spec = api.WindowSpec{Kind: api.KindWindow, From: fmt.Sprintf("%02d:00", r.from), To: fmt.Sprintf("%02d:00", r.to)}
		}
		if one.Name = fmt.Sprint("rule-", i); r.region != "" {
			one.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"region": r.region}}
		}
		windows = append(windows, one)
	}
	w.logf("the rules are %+v", rules)
	w.rules, w.windows, w.observed = rules, schedule.NewSet(windows), nil
	w.reconcile(false)
}

// noteDecisions records what the hub has had the chance to pass on to sites.
func (w *world) noteDecisions() {
	w.inForce = &decisions{w.rules, maps.Clone(w.stoppedContent)}
}

func (w *world) mayChange(s *shop, rules []hours) bool {
	if w.zones[s.TimeZone] == nil {
		zone, err := time.LoadLocation(s.TimeZone)
		w.must(err)
		w.zones[s.TimeZone] = zone
	}
	local := w.now.In(w.zones[s.TimeZone])
	hasWindow, inside := false, false
	for _, r := range rules {
		switch hour := local.Hour(); {
		case r.region != "" && r.region != s.Labels["region"]:
		case r.frozen == local.Format(time.DateOnly):
			return false
		case r.frozen == "":
			hasWindow = true
			inside = inside || (hour-r.from+24)%24 < (r.to-r.from+24)%24
		}
	}
	return inside || !hasWindow
}

func (s *shop) selectedBy(rules []hours) bool {
	return slices.ContainsFunc(rules, func(r hours) bool { return r.region == "" || r.region == s.Labels["region"] })
}

// noteAssignment records from when the hub knows which releases a site has skipped: from its first assignment under a rule.
func (w *world) noteAssignment(s *shop) {
	if !s.selectedBy(w.rules) {
		s.agent.recordedFrom = len(w.releases) + 1
	}
}

// checkActivation is called just before a site activates an app.
func (w *world) checkActivation(s *shop, app *shopApp) {
	a, offline := &s.agent, s.Phase != api.PhaseConnected
	inside := w.mayChange(s, a.heard.rules)
	switch {
	case app.active == "":
		w.seen["first install"]++
		return
	case w.born[app.wanted] < w.born[app.active] && (a.hasRun(app.wanted) || w.born[app.wanted] < a.recordedFrom):
		if !inside {
			w.seen["rollback outside a window"]++
		}
		return
	case a.heard.stopped[app.wanted] && w.stoppedContent[app.wanted]:
		w.fail("%s activates %s, and has been in contact since that was stopped", s.Site, app.wanted)
	case w.overridden[app.wanted]:
		if !inside {
			w.seen["override outside a window"]++
		}
		return
	case !inside:
		w.fail("%s in %s activates %s outside its windows %+v", s.Site, s.TimeZone, app.wanted, a.heard.rules)
	case a.hold != nil:
		w.fail("%s is on hold and activates %s", s.Site, app.wanted)
	case w.now.Sub(a.confirmedAt) > 7*24*time.Hour:
		w.fail("%s activates %s after more than a week without contact", s.Site, app.wanted)
	}
	switch {
	case !s.selectedBy(a.heard.rules):
		w.seen["activation without a window"]++
	case offline:
		w.seen["activation while cut off"]++
	default:
		w.seen["activation in a window"]++
	}
}
