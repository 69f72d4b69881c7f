// Package schedule finds the windows and freezes that apply to a site. It does no I/O and reads no clock.
package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/window"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Set is all Window objects of a fleet. It is safe for concurrent use. A nil Set has none.
type Set struct {
	rules []rule // by name

	mu     sync.Mutex
	shared map[string]*Site // by time zone and the rules that match
}

type rule struct {
	sites           labels.Selector
	approvalSeconds int64
	wire.Window
}

// Site is the schedule of all sites with the same rules and time zone. A nil Site is always open.
type Site struct {
	Wire     *wire.Schedule
	Calendar *window.Calendar // of the apps that no rule names, and of host updates

	byApp map[string]*Site // by window.Cases; nil unless a rule selects apps
}

// NewSet returns the set of some windows, or nil if there are none.
func NewSet(windows []api.Window) *Set {
	if len(windows) == 0 {
		return nil
	}
	set := &Set{shared: map[string]*Site{}}
	for i := range windows {
		w := &windows[i]
		r := rule{sites: labels.Everything(), Window: repo.WindowRule(w)}
		if ttl := w.Spec.ApprovalTTL; ttl != nil {
			r.approvalSeconds = int64(ttl.Seconds())
		}
		if w.Spec.Selector != nil {
			var err error
			if r.sites, err = metav1.LabelSelectorAsSelector(w.Spec.Selector); err != nil {
				r = rule{sites: labels.Everything(), Window: unreadable(w.Name)}
			}
		}
		if window.Check(r.Window) != nil {
			r.Window = unreadable(w.Name)
		}
		set.rules = append(set.rules, r)
	}
	slices.SortFunc(set.rules, func(a, b rule) int { return cmp.Compare(a.Name, b.Name) })
	return set
}

// unreadable stands in for what admission should have refused. A freeze is the safe reading, and sites report its name.
func unreadable(name string) wire.Window {
	return wire.Window{Name: name + " (invalid)", Freeze: true}
}

// For returns the schedule of a site, or nil if no rule selects it. An empty zone is UTC.
func (s *Set) For(siteLabels map[string]string, zone string) *Site {
	if s == nil {
		return nil
	}
	var matching []int
	for i := range s.rules {
		if s.rules[i].sites.Matches(labels.Set(siteLabels)) {
			matching = append(matching, i)
		}
	}
	if len(matching) == 0 {
		return nil
	}
	key := fmt.Sprint(zone, matching)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shared[key] == nil {
		schedule := &wire.Schedule{TimeZone: zone}
		for _, i := range matching {
			schedule.Windows = append(schedule.Windows, s.rules[i].Window)
			if n := s.rules[i].approvalSeconds; n > 0 {
				schedule.ApprovalSeconds = min(n, cmp.Or(schedule.ApprovalSeconds, n))
			}
		}
		s.shared[key] = newSite(schedule)
	}
	return s.shared[key]
}

func newSite(schedule *wire.Schedule) *Site {
	if len(schedule.Windows) > wire.MaxWindows { // the site would refuse its whole desired state, even an undo
		return newSite(&wire.Schedule{Windows: []wire.Window{unreadable("too many windows")}})
	}
	calendar, err := window.New(schedule)
	if err != nil { // NewSet has checked the rules
		return newSite(&wire.Schedule{Windows: []wire.Window{unreadable("time zone")}})
	}
	site := &Site{Wire: schedule, Calendar: calendar}
	if slices.ContainsFunc(schedule.Windows, window.SelectsApps) {
		site.splitByApp()
	}
	return site
}

// Open reports whether the site may change at a time.
func (s *Site) Open(now time.Time) bool { return s == nil || s.Calendar.At(now).Open }

// Describe says what a site whose window is closed waits for, as in "waits for 02:00 local on Sun 27 Dec".
func (s *Site) Describe(now time.Time) string {
	text := "has no window within two years"
	if next, ok := s.Calendar.NextOpen(now); ok {
		text = "waits for " + s.Calendar.Format(next)
	}
	if state := s.Calendar.At(now); state.Reason == wire.WaitFreeze {
		text = "is in freeze " + state.Rule + " and " + text
	}
	if s.Wire.TimeZone == "" {
		text += " (it has no time zone, so that is UTC)"
	}
	return text
}

// Openings remembers when schedules next open, as seen from one instant. Thousands of sites share a few schedules.
type Openings struct {
	Now   time.Time
	known map[*Site]time.Time
}

// Next returns the first instant from o.Now on at which a site may change, or the zero time if there is none.
func (o *Openings) Next(s *Site) time.Time {
	if s == nil {
		return o.Now
	}
	next, ok := o.known[s]
	if !ok {
		if o.known == nil {
			o.known = map[*Site]time.Time{}
		}
		next, _ = s.Calendar.NextOpen(o.Now)
		o.known[s] = next
	}
	return next
}

// OpensWithin reports whether a site may change at some time from o.Now to d later. With 0, that is o.Now itself.
func (o *Openings) OpensWithin(s *Site, d time.Duration) bool {
	next := o.Next(s)
	return !next.IsZero() && next.Sub(o.Now) <= d
}
