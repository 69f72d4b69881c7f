package repo

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/window"
)

// readWindows reads the keys windows and freezes of fleet.yaml. It needs the groups.
func (l *loader) readWindows(fields map[string]value) {
	for _, section := range []struct{ key, kind string }{{"windows", api.KindWindow}, {"freezes", api.KindFreeze}} {
		f, ok := fields[section.key]
		if !ok {
			continue
		}
		each(f.fields(), func(name string, v value) { l.readWindow(name, section.kind, v) })
		if n := len(l.fleet.Windows); n > wire.MaxWindows {
			f.finding(fmt.Sprintf("there are %d windows and freezes, more than %d", n, wire.MaxWindows),
				"let one rule select several sites: its times apply in each site's own time zone")
			return
		}
	}
}

func (l *loader) readWindow(name, kind string, v value) {
	before := len(l.findings)
	switch {
	case len(validation.IsDNS1123Label(name)) > 0: // it names a Window object
		v.finding(fmt.Sprintf("%q cannot be a name", name), "use lower case letters, digits and dashes")
	case slices.ContainsFunc(l.fleet.Windows, func(w api.Window) bool { return w.Name == name }):
		v.finding("a window has the same name", "rename one of them")
	}
	if v.null() { // most likely its keys are indented wrongly
		v.finding("is empty, and as a freeze would last for ever at all sites", "add its times or dates, indented below its name")
	}
	fields := v.fields("sites", "group", "days", "from", "to", "firstDay", "lastDay", "approvalTTL", "apps", "exceptApps")
	w := api.Window{Spec: api.WindowSpec{Kind: kind}}
	w.Name = name
	_, bySites := fields["sites"]
	if _, byGroup := fields["group"]; bySites || byGroup {
		if t := l.readTarget(v, fields); t.Sites != nil {
			var err error
			if w.Spec.Selector, err = api.ParseSelector(t.Sites.String()); err != nil {
				v.finding(err.Error(), "select by =, !=, in, notin or the presence of a label")
			}
		}
	}
	if f, ok := fields["days"]; ok {
		if w.Spec.Days = f.days(); len(w.Spec.Days) == 0 {
			f.finding("names no day", "list days such as [Mon, Tue], or remove the key for every day")
		}
	}
	if f, ok := fields["apps"]; ok {
		w.Spec.Apps = f.appNames()
		if len(w.Spec.Apps) == 0 {
			f.finding("names no app", "list apps such as [prices], or remove the key for all apps")
		}
	}
	if f, ok := fields["exceptApps"]; ok {
		w.Spec.ExceptApps = f.appNames()
	}
	for key, to := range map[string]*string{"from": &w.Spec.From, "to": &w.Spec.To, "firstDay": &w.Spec.FirstDay, "lastDay": &w.Spec.LastDay} {
		if f, ok := fields[key]; ok {
			*to = f.asWritten()
		}
	}
	w.Spec.From, w.Spec.To = canonicalTime(w.Spec.From), canonicalEnd(w.Spec.To)
	w.Spec.FirstDay, w.Spec.LastDay = canonicalDate(w.Spec.FirstDay), canonicalDate(w.Spec.LastDay)
	if f, ok := fields["approvalTTL"]; ok {
		if ttl := f.duration(time.Minute, 90*24*time.Hour); ttl > 0 {
			w.Spec.ApprovalTTL = &metav1.Duration{Duration: ttl}
		}
	}
	if len(l.findings) == before {
		if problem, try := CheckWindow(&w); problem != "" {
			v.finding(problem, "%s", try)
		}
	}
	l.fleet.Windows = append(l.fleet.Windows, w)
}

// days reads a list of days, or one text.
func (v value) days() (days []string) {
	if !v.null() && v.node.Kind == yaml.ScalarNode {
		return canonicalDays(v.node.Value)
	}
	for _, text := range v.texts() {
		days = append(days, canonicalDays(text)...)
	}
	return days
}

// appNames reads a list of names, or one text with commas.
func (v value) appNames() []string {
	if !v.null() && v.node.Kind == yaml.ScalarNode {
		return strings.Fields(strings.ReplaceAll(v.text(), ",", " "))
	}
	return v.texts()
}

// asWritten reads a time or a date, which YAML may take for something other than text.
func (v value) asWritten() string {
	if v.null() || v.node.Kind != yaml.ScalarNode || v.node.Value == "" {
		v.finding("is not a time or a date", "write it as 02:00 or 2026-12-24, or remove the key")
		return ""
	}
	return v.node.Value
}

// WindowRule converts a Window object to the form that sites get.
func WindowRule(w *api.Window) wire.Window {
	s := &w.Spec
	return wire.Window{
		Name: w.Name, Freeze: s.Kind == api.KindFreeze, Days: s.Days, From: s.From, To: s.To, FirstDay: s.FirstDay, LastDay: s.LastDay,
		Apps: s.Apps, ExceptApps: s.ExceptApps,
	}
}

// CheckWindow returns what is wrong with the times of a window or freeze and a remedy, or nothing. The hub's API applies
// the same rules.
func CheckWindow(w *api.Window) (problem, try string) {
	s := &w.Spec
	switch err := window.Check(WindowRule(w)); {
	case err != nil:
		return err.Error(), "correct that field"
	case len(slices.Compact(slices.Sorted(slices.Values(s.Days)))) != len(s.Days):
		return "days names a day twice", "list each day once"
	case s.From != "" && len(s.From) != len("02:00"), s.To != "" && len(s.To) != len("02:00"):
		return "from and to need two digits for the hour", "write 02:00, not 2:00"
	case s.Kind == api.KindWindow && (s.From == "" || s.To == ""):
		return "a window needs from and to", "add both, as 02:00 and 05:00; from 00:00 to 00:00 is the whole day"
	case (s.From == "") != (s.To == ""):
		return "a freeze has only one of from and to", "give both, or neither for whole days"
	}
	return "", ""
}
