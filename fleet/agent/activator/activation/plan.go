package activation

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// App is a Change with its relations to the site's other apps. Plan sets Change.After.
type App struct {
	Change
	Name string
	// New apps do not run at the site yet. A Removal is of an app that is no longer assigned.
	New, Removal bool
	// Bypassed apps hold up no other: a closed site has taken them back, and the other may be the fix.
	Bypassed bool
	// DependsOn is that of the assigned release, RunningDependsOn that of the release that runs.
	DependsOn, RunningDependsOn []string
}

// Plan decides on all changes of a site, and returns those that wait. healthy reports whether an app that does not
// change works; it is true for an app that the site does not have.
func Plan(s Site, apps []App, healthy func(app string) bool) map[string]Decision {
	// Asking the hub is the last step, so that an app which waits for another one keeps that reason.
	asked := s
	if s.Contact == Asking {
		s.Contact = Connected
	}
	waits := map[string]Decision{}
	var ready []App
	for _, a := range apps {
		if d := Decide(s, a.Change); d.Activate() {
			ready = append(ready, a)
		} else {
			waits[a.Name] = d
		}
	}
	for known := -1; known != len(waits); { // one app that waits may hold up others
		known = len(waits)
		for _, a := range ready {
			if _, waiting := waits[a.Name]; waiting {
				continue
			}
			a.After = predecessor(s, a, apps, waits, healthy)
			if d := Decide(s, a.Change); !d.Activate() {
				waits[a.Name] = d
			}
		}
	}
	for _, a := range ready {
		if d := Decide(asked, a.Change); !d.Activate() && waits[a.Name].Activate() {
			waits[a.Name] = d
		}
	}
	return waits
}

// predecessor names an app that has to go before a, or returns "".
func predecessor(s Site, a App, apps []App, waits map[string]Decision, healthy func(string) bool) string {
	urgent := a.Mark == wire.ActivateNow
	for _, other := range apps {
		_, waiting := waits[other.Name]
		if !waiting || other.Bypassed || other.Removal || (urgent && other.Mark != wire.ActivateNow) {
			continue
		}
		// A new app may be the replacement of one that is removed.
		if slices.Contains(a.DependsOn, other.Name) || (a.Removal && (other.New || slices.Contains(other.RunningDependsOn, a.Name))) {
			return other.Name
		}
	}
	if s.Calendar == nil || urgent || a.First {
		return ""
	}
	// The agent applies an activated app once its dependencies are healthy, which may be after the window has closed.
	for _, on := range a.DependsOn {
		if !healthy(on) || slices.ContainsFunc(apps, func(other App) bool { return other.Name == on && !other.Removal && !other.Bypassed }) {
			return on
		}
	}
	return ""
}
