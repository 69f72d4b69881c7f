package window

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// maxApps bounds each list of a rule, because every selected site is sent the lists.
const maxApps = 50

// AppName returns an app's name in rules. The name includes the owner, because a team chooses the names of its apps and
// could otherwise take one that is exempt. team is empty for the platform.
func AppName(team, app string) string {
	if team == "" {
		return app
	}
	return team + "/" + app
}

// Wildcard returns the name for all apps of the same team, or "" for an app of the platform.
func Wildcard(app string) string {
	if team, _, found := strings.Cut(app, "/"); found {
		return team + "/*"
	}
	return ""
}

// SelectsApps reports whether a rule has apps or exceptApps.
func SelectsApps(w wire.Window) bool { return len(w.Apps)+len(w.ExceptApps) > 0 }

// AppliesTo reports whether a rule binds an app. The app "" stands for whatever no rule names, such as a host update.
func AppliesTo(w wire.Window, app string) bool {
	in := func(names []string) bool { return slices.Contains(names, app) || slices.Contains(names, Wildcard(app)) }
	return (len(w.Apps) == 0 || in(w.Apps)) && !in(w.ExceptApps)
}

// Cases returns "" and each name in the rules. Any app has the same rules as one of these.
func Cases(rules []wire.Window) []string {
	names := []string{""}
	for _, w := range rules {
		names = append(append(names, w.Apps...), w.ExceptApps...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ForAllApps returns rules for a site that cannot tell apps apart. They never let an app change when its own rules
// would not: each freeze binds all apps, and a window is left out if an app with other windows does not have that one.
func ForAllApps(rules []wire.Window) (strict []wire.Window) {
	confined := slices.DeleteFunc(Cases(rules), func(app string) bool {
		return !slices.ContainsFunc(rules, func(w wire.Window) bool { return !w.Freeze && AppliesTo(w, app) })
	})
	opens := len(confined) == 0
	for _, w := range rules {
		if w.Freeze || !slices.ContainsFunc(confined, func(app string) bool { return !AppliesTo(w, app) }) {
			w.Apps, w.ExceptApps = nil, nil
			strict, opens = append(strict, w), opens || !w.Freeze
		}
	}
	if !opens { // no window at all would mean always open
		strict = append(strict, wire.Window{Name: "(a site before 0.5 needs a window for all apps)", Freeze: true})
	}
	return strict
}

// DescribeApps returns, for example, "all apps except prices".
func DescribeApps(w wire.Window) string {
	text := "all apps"
	if len(w.Apps) > 0 {
		text = strings.Join(w.Apps, ", ")
	}
	if len(w.ExceptApps) > 0 {
		text += " except " + strings.Join(w.ExceptApps, ", ")
	}
	return text
}

func checkApps(w wire.Window) error {
	if max(len(w.Apps), len(w.ExceptApps)) > maxApps {
		return fmt.Errorf("apps and exceptApps take at most %d names each", maxApps)
	}
	for _, name := range slices.Concat(w.Apps, w.ExceptApps) {
		first, app, ofTeam := strings.Cut(name, "/")
		if !wire.ValidName(first) || (ofTeam && app != "*" && !wire.ValidName(app)) {
			return fmt.Errorf("%.130q is not the name of an app: write APP, TEAM/APP or TEAM/*, in lower case", name)
		}
	}
	for _, name := range w.Apps {
		if !AppliesTo(w, name) {
			return fmt.Errorf("both apps and exceptApps cover %s", name)
		}
	}
	return nil
}
