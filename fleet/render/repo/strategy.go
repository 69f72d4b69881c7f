package repo

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// Strategy is how releases of an app reach sites. The hub adds its defaults when it drafts a rollout.
type Strategy struct {
	Waves    []Wave        `json:"waves,omitempty"`
	AtOnce   int           `json:"atOnce,omitempty"`
	Halt     Halt          `json:"halt,omitzero"`
	Deadline time.Duration `json:"deadline,omitempty"` // for a site to become healthy; 0 is the usual one
	// Hold makes sites stay with a release that fails, in place of going back: what has changed data cannot.
	Hold bool `json:"-"`
	// IgnoreVerdict is for planned downtime: a site does not fail the release by being unable to trade.
	IgnoreVerdict bool `json:"ignoreVerdict,omitempty"`
	// Queue makes a change wait until the app's earlier change has finished, instead of replacing that one.
	Queue bool `json:"-"`
}

// Wave is a step of a strategy.
type Wave struct {
	Name     string        `json:"name,omitempty"`
	Sites    string        `json:"sites,omitempty"` // selector of labels
	Cohort   string        `json:"cohort,omitempty"`
	Percent  int           `json:"percent,omitempty"`
	Count    int           `json:"count,omitempty"`
	AtOnce   int           `json:"atOnce,omitempty"`
	Bake     time.Duration `json:"bake,omitempty"`
	Approval bool          `json:"approval,omitempty"`
}

// Halt is when a rollout stops.
type Halt struct {
	FailedPercent int `json:"failedPercent,omitempty"`
	Failures      int `json:"failures,omitempty"`
	MinSites      int `json:"minSites,omitempty"`
}

// Defaults of a strategy that has waves.
const (
	UsualFailedPercent = 10
	UsualMinSites      = 5
	UsualDeadline      = 10 * time.Minute
	maxWaves           = 60
)

// Same tells whether two apps can share a rollout.
func (s Strategy) Same(o Strategy) bool {
	a, errA := json.Marshal(s)
	b, errB := json.Marshal(o)
	return errA == nil && errB == nil && string(a) == string(b)
}

// readStrategy reads what stands there; keys that do not are those of the default.
func (l *loader) readStrategy(v value, s Strategy) Strategy {
	fields := v.fields("waves", "atOnce", "halt", "progressDeadline", "rollback", "verdict", "overlap")
	if f, ok := fields["overlap"]; ok {
		s.Queue = readOverlap(f)
	}
	if f, ok := fields["waves"]; ok {
		s.Waves = l.readWaves(f)
	}
	if f, ok := fields["atOnce"]; ok {
		s.AtOnce = int(f.integer(0, MaxSites))
	}
	if f, ok := fields["progressDeadline"]; ok {
		s.Deadline = f.duration(time.Second, 24*time.Hour)
	}
	if f, ok := fields["rollback"]; ok {
		s.Hold = readRollback(f)
	}
	if f, ok := fields["verdict"]; ok {
		text := f.text()
		if s.IgnoreVerdict = text == "ignore"; text != "ignore" && text != "enforce" {
			f.finding(fmt.Sprintf("%q is not known", text),
				"use enforce (a release that stops the trade fails) or ignore (the downtime is planned)")
		}
	}
	f, given := fields["halt"]
	if given {
		inner := f.fields("failedPercent", "failures", "minSites")
		for key, to := range map[string]*int{"failedPercent": &s.Halt.FailedPercent, "failures": &s.Halt.Failures, "minSites": &s.Halt.MinSites} {
			if n, ok := inner[key]; ok {
				highest := int64(MaxSites)
				if key == "failedPercent" {
					highest = 100
				}
				*to = int(n.integer(0, highest))
			}
		}
	}
	if !given && s.Halt == (Halt{}) && (len(s.Waves) > 0 || s.AtOnce > 0) {
		s.Halt = Halt{FailedPercent: UsualFailedPercent, MinSites: UsualMinSites}
	}
	return s
}

func readOverlap(v value) (queue bool) {
	text := v.text()
	if text != "queue" && text != "replace" {
		v.finding(fmt.Sprintf("%q is not known", text),
			"use replace (a push takes over from an unfinished rollout) or queue (a push waits until that rollout is done)")
	}
	return text == "queue"
}

func (l *loader) readWaves(v value) []Wave {
	var all []Wave
	before := len(l.findings)
	for _, item := range v.list() {
		all = append(all, l.readWave(item))
	}
	if len(all) > maxWaves {
		v.finding(fmt.Sprintf("has %d waves, more than %d", len(all), maxWaves), "join some")
	}
	misread := len(l.findings) > before // such a wave only seems to take all sites
	for i, w := range all[:max(len(all)-1, 0)] {
		if w.takesRest() && !misread {
			v.list()[i].finding("takes all sites that are left, and other waves follow", "add percent, count, sites, group or cohort, or make it the last")
		}
	}
	last := 0
	for i, w := range all {
		if w.Percent == 0 || w.Sites != "" || w.Cohort != "" {
			continue
		}
		if w.Percent <= last {
			v.list()[i].finding(fmt.Sprintf("ends at %d %% of all sites, and a wave before at %d %%", w.Percent, last), "write percentages that grow: those of the waves before are counted")
		}
		last = w.Percent
	}
	return all
}

func (l *loader) readWave(v value) Wave {
	fields := v.fields("name", "sites", "group", "cohort", "percent", "count", "atOnce", "bake", "approval")
	var w Wave
	if f, ok := fields["name"]; ok {
		w.Name = f.name()
	}
	_, bySites := fields["sites"]
	_, byGroup := fields["group"]
	_, byCohort := fields["cohort"]
	if byCohort && (bySites || byGroup) {
		fields["cohort"].finding("stands beside sites or group", "use one of them")
	}
	if bySites || byGroup || byCohort {
		t := l.readTarget(v, fields)
		w.Cohort = t.Cohort
		if t.Sites != nil {
			w.Sites = t.Sites.String()
		}
		if w.Name == "" {
			w.Name = w.Cohort
		}
		if w.Name == "" && byGroup {
			w.Name = fields["group"].text()
		}
	}
	if f, ok := fields["percent"]; ok {
		w.Percent = int(f.integer(1, 100))
	}
	if f, ok := fields["count"]; ok {
		if w.Count = int(f.integer(1, MaxSites)); w.Percent > 0 {
			f.finding("stands beside percent", "use one of them")
		}
	}
	if f, ok := fields["atOnce"]; ok {
		w.AtOnce = int(f.integer(0, MaxSites))
	}
	if f, ok := fields["bake"]; ok {
		w.Bake = f.duration(0, 31*24*time.Hour)
	}
	if f, ok := fields["approval"]; ok {
		w.Approval = f.boolean()
	}
	return w
}

// takesRest tells whether no site is left after the wave.
func (w Wave) takesRest() bool {
	return w.Sites == "" && w.Cohort == "" && w.Count == 0 && (w.Percent == 0 || w.Percent == 100)
}

// AllWaves are the waves with one more for the sites that those take which none other does.
func (s Strategy) AllWaves() []Wave {
	if n := len(s.Waves); n > 0 && s.Waves[n-1].takesRest() {
		return s.Waves
	}
	rest := Wave{}
	if len(s.Waves) > 0 {
		rest.Name = "rest"
	}
	return append(slices.Clone(s.Waves), rest)
}

// Immediate tells whether there is nothing to wait for.
func (s Strategy) Immediate() bool { return len(s.Waves) == 0 && s.AtOnce == 0 && s.Halt == (Halt{}) }

// readRollback reports whether sites keep a release that fails.
func readRollback(f value) (hold bool) {
	text := f.text()
	if text != "auto" && text != "hold" {
		f.finding(fmt.Sprintf("%q is not known", text), "use auto (a site goes back by itself) or hold (it stays as it is)")
	}
	return text == "hold"
}
