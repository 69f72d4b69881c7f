package schedule

import (
	"cmp"
	"strings"

	"github.com/atollhq/atoll/fleet/internal/window"
)

// splitByApp prepares the answers of ForApp, because Openings remembers schedules by their address.
func (s *Site) splitByApp() {
	rules := s.Wire.Windows
	s.Wire.Windows = window.ForAllApps(rules)
	s.Wire.ByApp, s.byApp = rules, map[string]*Site{}
	for _, app := range window.Cases(rules) {
		s.byApp[app] = &Site{Wire: s.Wire, Calendar: s.Calendar.For(app)}
	}
}

// SelectsApps reports whether the site's apps differ in their rules.
func (s *Site) SelectsApps() bool { return s != nil && s.byApp != nil }

// ForApp returns the schedule of one app, by its window.AppName.
func (s *Site) ForApp(app string) *Site {
	if !s.SelectsApps() {
		return s
	}
	return cmp.Or(s.byApp[app], s.byApp[window.Wildcard(app)], s.byApp[""])
}

// Scope returns a key that is equal for apps with the same rules.
func (s *Set) Scope(app string) string {
	if s == nil {
		return ""
	}
	var spared []string
	for _, r := range s.rules {
		if !window.AppliesTo(r.Window, app) {
			spared = append(spared, r.Name)
		}
	}
	return strings.Join(spared, " ")
}
