package dashboard

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

// Counts are sites of a wave, or of a rollout, by how far they are. Each site is in one of them.
type Counts struct {
	Sites       int `json:"sites"`
	Waiting     int `json:"waiting"`
	Changing    int `json:"changing"`
	Healthy     int `json:"healthy"`
	RolledBack  int `json:"rolledBack"`
	Failed      int `json:"failed"`
	Unreachable int `json:"unreachable"`
	Staging     int `json:"staging,omitempty"`
	Staged      int `json:"staged,omitempty"`
	Postponed   int `json:"postponed,omitempty"`
}

// Wave is a step of a rollout.
type Wave struct {
	Name string `json:"name"`
	Counts
	AtOnce    int        `json:"atOnce,omitempty"`
	Bake      string     `json:"bake,omitempty"`
	Approval  bool       `json:"approval,omitempty"`
	StartedAt *time.Time `json:"startedAt,omitempty"`
	BakeUntil *time.Time `json:"bakeUntil,omitempty"`
	EndedAt   *time.Time `json:"endedAt,omitempty"` // it has passed
}

// Rollout is a release on its way.
type Rollout struct {
	Name    string   `json:"name"`
	Release string   `json:"release"`
	Apps    []string `json:"apps,omitempty"` // none is all
	State   string   `json:"state"`
	Message string   `json:"message,omitempty"`
	Wave    int      `json:"wave"` // the one that is under way, from 0
	Waves   []Wave   `json:"waves"`
	Totals  Counts   `json:"totals"`
	// HaltAt is the number of failures that would stop the rollout now, 0 when nothing would; Failures is how many there are.
	HaltAt   int       `json:"haltAt"`
	Failures int       `json:"failures"`
	Hold     bool      `json:"hold,omitempty"`
	Undo     string    `json:"undo,omitempty"` // the release to which people have sent it back
	Reason   string    `json:"reason,omitempty"`
	By       string    `json:"by,omitempty"`       // who steered it last
	Previous string    `json:"previous,omitempty"` // the release to which an undo goes by default
	UndoNote string    `json:"undoNote,omitempty"` // which failed releases that skips
	Since    time.Time `json:"since"`
	// Generation rises with each order and each halt.
	Generation int64 `json:"generation,omitempty"`
	// Failed means that the release has failed at most sites that tried it.
	Failed bool `json:"failed,omitempty"`
	// Can are the steps that a person can take now; the board fills it in.
	Can []string `json:"steps,omitempty"`
	// Real tells that there is an object to steer. Otherwise these are numbers of a release that goes to all sites at once.
	Real bool `json:"real"`
	// Override means that the rollout ignores windows, freezes and sites' holds.
	Override bool `json:"override,omitempty"`
	// Team owns the rollout's apps. Refused are the Steps that the viewer of a TeamView may not take.
	Team    string   `json:"team,omitempty"`
	Refused []string `json:"-"`
	// Owns are the apps that steering the rollout affects, and Replaced names the rollout that took over each other one.
	Owns     []string          `json:"owns,omitempty"`
	Replaced map[string]string `json:"replaced,omitempty"`
	// Empty means that the rollout changes no app.
	Empty bool `json:"empty,omitempty"`
	// HaltedByHub means that Reason is the hub's message at the time of a halt, whose counts may be stale.
	HaltedByHub bool `json:"haltedByHub,omitempty"`
}

// States of a rollout.
const (
	StateWaiting          = "Waiting"
	StateRunning          = "Running"
	StateBaking           = "Baking"
	StateAwaitingApproval = "AwaitingApproval"
	StateHeld             = "Held"
	StateHalted           = "Halted"
	StateDone             = "Done"
	StateSuperseded       = "Superseded"
	StateUndone           = "Undone"
)

// over tells whether nothing will happen any more by itself or by buttons for waves.
func (r *Rollout) over() bool {
	return r.State == StateDone || r.State == StateSuperseded || r.State == StateUndone
}

// Steps are what a person can do with a rollout in its state, in the order of buttons. They are those of atoll fleet rollout.
func (r *Rollout) Steps() []string {
	if !r.Real {
		return nil
	}
	last := []string{StepUndo}
	if r.Totals.RolledBack > 0 && (!r.Hold || r.State == StateHalted) {
		last = []string{StepRetry, StepUndo}
	}
	switch r.State {
	case StateHeld, StateHalted:
		return append([]string{StepResume}, last...)
	case StateUndone:
		return []string{StepResume}
	case StateDone:
		return last
	case StateSuperseded:
		return nil
	}
	return append([]string{StepHold, StepPromote}, last...)
}

// Steps of a Wish.
const (
	StepHold    = "hold"
	StepResume  = "resume"
	StepPromote = "promote"
	StepUndo    = "undo"
	StepRetry   = "retry"
)

// Wish is what a person wants of a rollout.
type Wish struct {
	Step string `json:"step"`
	// Reason is kept with the rollout and in the audit log.
	Reason string `json:"reason"`
	// Wave is the one that the person saw when he pressed promote: pressed twice, it lets one wave pass.
	Wave int `json:"wave"`
	// Generation is that of the rollout which the person saw. If it has risen since, only a hold takes effect.
	Generation int64 `json:"generation,omitempty"`
	// To is the release to go back to.
	To string `json:"to,omitempty"`
}

const (
	mostReason = 500
	minReason  = 3
)

// Check says what is wrong with a wish.
func (w *Wish) Check() error {
	if !slices.Contains([]string{StepHold, StepResume, StepPromote, StepUndo, StepRetry}, w.Step) {
		return fmt.Errorf("%w: %q is nothing that a rollout does", ErrWrong, w.Step)
	}
	if n := len([]rune(w.Reason)); n < minReason || n > mostReason {
		return fmt.Errorf("%w: a reason has %d to %d characters: it is recorded in the audit log", ErrWrong, minReason, mostReason)
	}
	if w.Step == StepUndo && w.To == "" {
		return fmt.Errorf("%w: undo needs the release to go back to", ErrWrong)
	}
	return nil
}

// Release is an accepted commit.
type Release struct {
	Name     string    `json:"name"`
	Number   int64     `json:"number"`
	Commit   string    `json:"commit"`
	Title    string    `json:"title"`
	Message  string    `json:"message,omitempty"`
	Author   string    `json:"author,omitempty"`
	PushedBy string    `json:"pushedBy,omitempty"`
	At       time.Time `json:"at"`
	// Apps are the digests of each app's variants.
	Apps map[string][]string `json:"-"`
	// Team has pushed Commit. Commits are those of all repositories, in a fleet with teams.
	Team    string   `json:"team,omitempty"`
	Commits []Commit `json:"commits,omitempty"`
}

// Commit is one repository's commit in a release.
type Commit struct {
	Source string `json:"source"`
	Commit string `json:"commit"`
}

// App is an app in numbers.
type App struct {
	Name    string `json:"name"`
	Engine  string `json:"engine,omitempty"`
	Release string `json:"release,omitempty"`
	Total   int    `json:"total"`
	Ready   int    `json:"ready"`
	Failed  int    `json:"failed"`
	Pending int    `json:"pending"`
	Team    string `json:"team,omitempty"`
}

// Board is what a browser is sent whole whenever it changes: it is small.
type Board struct {
	Seq      int64     `json:"seq"`
	Now      time.Time `json:"now"`
	Sentence []Part    `json:"sentence"`
	News     []Part    `json:"news"`
	Totals   Totals    `json:"totals"`
	Rollouts []Rollout `json:"rollouts"`
	Releases []Release `json:"releases"`
	Apps     []App     `json:"apps"`
	// Part tells that the viewer sees only some of the sites.
	Part bool `json:"part"`
	// Alerts counts the firing alerts that the viewer may see.
	Alerts alertapi.Summary `json:"alerts"`
}

// mostOnBoard bounds what is sent of rollouts that are over, and of releases.
const mostOnBoard = 30

// Board returns the board as a viewer may see it. Rollouts count all sites, also those that he does not see.
func (f *Fleet) Board(v *Viewer) Board {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := Board{Seq: f.seq, Now: f.now().UTC(), Part: v.Sees != nil, Alerts: f.alerts.of(v)}
	b.Totals = f.totals(v)
	hasApps := map[string]bool{} // by release
	for i := range f.rollouts {
		hasApps[f.rollouts[i].Release] = hasApps[f.rollouts[i].Release] || !f.rollouts[i].Empty
	}
	b.Rollouts = slices.DeleteFunc(slices.Clone(f.rollouts), func(r Rollout) bool { return r.Empty && r.over() && hasApps[r.Release] })
	if len(b.Rollouts) == 0 && !v.teamOnly() {
		b.Rollouts = f.implied(v)
	}
	slices.SortStableFunc(b.Rollouts, func(x, y Rollout) int {
		return cmp.Or(cmp.Compare(rank(&x), rank(&y)), cmp.Compare(y.Release, x.Release), cmp.Compare(x.Name, y.Name))
	})
	if len(b.Rollouts) > mostOnBoard { // however old an app's owner is, it can be steered
		rest := slices.DeleteFunc(b.Rollouts[mostOnBoard:], func(r Rollout) bool { return len(r.Owns) == 0 })
		b.Rollouts = b.Rollouts[:mostOnBoard+len(rest)]
	}
	newest := newestOf(f.rollouts)
	for i := range b.Rollouts {
		r := &b.Rollouts[i]
		_, r.HaltedByHub = statustext.HubHalt(r.Reason, r.By)
		// The edit of one site has no apps either.
		changesSites := !r.Empty || r.Totals.Sites > 0
		if len(r.Owns) > 0 || r.Release >= newest && changesSites && len(r.Replaced) == 0 { // no site follows any other
			r.Can = slices.DeleteFunc(r.Steps(), func(step string) bool { return slices.Contains(r.Refused, step) })
		}
	}
	b.Releases = f.releasesOf(b.Rollouts)
	b.Apps = slices.SortedFunc(slices.Values(f.apps), func(x, y App) int {
		return cmp.Or(cmp.Compare(y.Failed, x.Failed), cmp.Compare(x.Name, y.Name))
	})
	b.Rollouts, b.Releases, b.Apps = filled(b.Rollouts), filled(b.Releases), filled(b.Apps)
	b.Sentence = f.sentence(v, b.Totals, b.Alerts.Firing > 0, b.Now)
	if b.Alerts.Firing > 0 {
		b.Sentence = joined(b.Sentence, alertSentence(b.Alerts))
	}
	b.News = joined(append([][]Part{News(b.Rollouts, b.Now)}, alertNews(b.Alerts)...)...)
	return b
}

// newestOf is the release whose rollouts go on where a backend does not fill in Owns.
func newestOf(rollouts []Rollout) (release string) {
	for i := range rollouts {
		if rollouts[i].Real && len(rollouts[i].Apps) == 0 {
			release = max(release, rollouts[i].Release)
		}
	}
	return release
}

// releasesOf returns the newest releases, and however old they are those that the rollouts are of or can go back to.
func (f *Fleet) releasesOf(rollouts []Rollout) (out []Release) {
	named := map[string]bool{}
	for i := range rollouts {
		named[rollouts[i].Release], named[rollouts[i].Previous] = true, true
	}
	sorted := slices.SortedFunc(slices.Values(f.releases), func(x, y Release) int { return cmp.Compare(y.Number, x.Number) })
	for i := range sorted {
		if i < mostOnBoard || named[sorted[i].Name] {
			out = append(out, sorted[i])
		}
	}
	return out
}

// filled makes nothing an empty list, which is what pages count on.
func filled[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// rank puts what needs a person first, then what is under way.
func rank(r *Rollout) int {
	switch {
	case r.State == StateHalted:
		return 0
	case r.State == StateAwaitingApproval || r.State == StateHeld:
		return 1
	case !r.over():
		return 2
	}
	return 3
}

// Totals count sites by health.
type Totals struct {
	Sites    int          `json:"sites"`
	ByHealth [healths]int `json:"byHealth"`
	// NoRelease are those of the changing sites that have not run a release yet.
	NoRelease int `json:"noRelease,omitempty"`
}

func (f *Fleet) totals(v *Viewer) (t Totals) {
	for _, r := range f.rows {
		if v.sees(r.site.Labels) {
			t.Sites++
			t.ByHealth[r.health]++
			if r.health == Changing && r.site.awaitsRelease() {
				t.NoRelease++
			}
		}
	}
	return t
}

// implied are the releases that sites are on their way to, where no rollout says so: one wave of all sites.
func (f *Fleet) implied(v *Viewer) []Rollout {
	by := map[string]*Rollout{}
	for _, r := range f.rows {
		s := &r.site
		if s.Desired == "" || !v.sees(s.Labels) {
			continue
		}
		one := by[s.Desired]
		if one == nil {
			one = &Rollout{Name: s.Desired, Release: s.Desired, State: StateDone}
			by[s.Desired] = one
		}
		t := &one.Totals
		t.Sites++
		switch {
		case r.health == Failing && s.AppsFailed > 0:
			t.Failed++
			one.Failures++
		case r.health == RolledBack, r.health == Short && s.RolledBack:
			t.RolledBack++
			one.Failures++
		case s.Current == s.Desired:
			t.Healthy++
		case s.Phase != phaseConnected:
			t.Unreachable++
		case s.Generation == s.DesiredGeneration:
			t.Changing++
		default:
			t.Waiting++
		}
	}
	var out []Rollout
	for _, one := range by {
		if one.Totals.Waiting+one.Totals.Changing > 0 {
			one.State = StateRunning
		}
		one.Waves = []Wave{{Name: "all sites", Counts: one.Totals}}
		for i := range f.releases {
			if f.releases[i].Name == one.Release {
				one.Since = f.releases[i].At
			}
		}
		out = append(out, *one)
	}
	return out
}
