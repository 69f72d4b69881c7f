package dashboard

import (
	"crypto/rand"
	"maps"
	"slices"
	"sync"
	"time"
)

// Fleet is what the dashboard knows, in memory. Every change takes the next number; a number and the epoch together say what somebody has
// seen. Its methods may be called at the same time.
type Fleet struct {
	epoch string
	now   func() time.Time
	began time.Time

	mu       sync.Mutex
	seq      int64
	rows     map[string]*row
	order    []string // names, sorted; nil when it must be made anew
	gone     []goneSite
	forgot   int64 // goings up to this number are not in gone
	rollouts []Rollout
	releases []Release
	apps     []App
	board    int64 // number of the last change of rollouts, releases or apps
	changed  chan struct{}
	alerts   *alertCache // nil until SetAlerts
}

type row struct {
	site   Site
	health Health
	cause  string
	seq    int64
}

// goneSite is a site that went, or that had other labels: who saw it by those may not any more.
type goneSite struct {
	name   string
	labels map[string]string
	seq    int64
}

// mostGone is how many sites that went are remembered; a browser that missed more fetches everything.
const mostGone = 1000

// NewFleet makes an empty fleet. now is the clock; time.Now when nil.
func NewFleet(now func() time.Time) *Fleet {
	if now == nil {
		now = time.Now
	}
	return &Fleet{epoch: rand.Text()[:12], now: now, began: now(), rows: map[string]*row{}, changed: make(chan struct{})}
}

// Put brings a site to what is known of it now.
func (f *Fleet) Put(s Site) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.put(s)
}

func (f *Fleet) put(s Site) {
	health := s.Health(f.now())
	next := &row{site: s, health: health, cause: s.Cause(health)}
	old := f.rows[s.Name]
	if old != nil && old.looks(next) {
		old.site = s
		return
	}
	if old == nil {
		f.order = nil
	}
	f.seq++
	next.seq = f.seq
	if old != nil && !maps.Equal(old.site.Labels, s.Labels) {
		f.noteGone(old)
	}
	f.rows[s.Name] = next
	f.wake()
}

// looks tells whether two rows look the same in a browser.
func (r *row) looks(o *row) bool {
	a, b := &r.site, &o.site
	return r.health == o.health && r.cause == o.cause && a.Desired == b.Desired && a.Current == b.Current && a.Since.Equal(b.Since) &&
		a.Phase == b.Phase && a.AppsFailed == b.AppsFailed && a.AppsReady == b.AppsReady && a.Apps == b.Apps && a.Message == b.Message &&
		a.Boxes == b.Boxes && a.BoxesDown == b.BoxesDown && a.Uplink == b.Uplink && a.Hold == b.Hold && a.StorageProblem == b.StorageProblem &&
		a.ShopName == b.ShopName && a.Verdict.Text == b.Verdict.Text && a.Pinned == b.Pinned && a.Suspended == b.Suspended && a.RolledBack == b.RolledBack && maps.Equal(a.Labels, b.Labels)
}

// Replace takes these sites for all that there are.
func (f *Fleet) Replace(all []Site) {
	f.mu.Lock()
	defer f.mu.Unlock()
	there := make(map[string]bool, len(all))
	for i := range all {
		there[all[i].Name] = true
		f.put(all[i])
	}
	for name := range f.rows {
		if !there[name] {
			f.remove(name)
		}
	}
}

// Remove forgets a site.
func (f *Fleet) Remove(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.remove(name)
}

func (f *Fleet) remove(name string) {
	r := f.rows[name]
	if r == nil {
		return
	}
	delete(f.rows, name)
	f.order = nil
	f.seq++
	f.noteGone(r)
	f.wake()
}

// noteGone remembers how a site was seen before the change that has the newest number.
func (f *Fleet) noteGone(r *row) {
	f.gone = append(f.gone, goneSite{r.site.Name, r.site.Labels, f.seq})
	if len(f.gone) > mostGone {
		f.forgot = f.gone[0].seq
		f.gone = slices.Delete(f.gone, 0, 1)
	}
}

// comesBack is how long after its start a hub takes sites for on their way back to it, not for cut off.
const comesBack = 2 * time.Minute

// Tick looks at what changes by time alone: sites that are away for too long, and sentences that say how long something still takes. Call it every
// minute or so.
func (f *Fleet) Tick() {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.now()
	for _, r := range f.rows {
		if h := r.site.Health(now); h != r.health {
			f.seq++
			r.health, r.cause, r.seq = h, r.site.Cause(h), f.seq
			f.wake()
		}
	}
	if now.Sub(f.began) < 2*comesBack || slices.ContainsFunc(f.rollouts, func(r Rollout) bool { return r.State == StateBaking }) {
		f.seq++
		f.board = f.seq
		f.wake()
	}
}

// SetBoard replaces what there is besides sites.
func (f *Fleet) SetBoard(rollouts []Rollout, releases []Release, apps []App) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rollouts, f.releases, f.apps = rollouts, releases, apps
	f.seq++
	f.board = f.seq
	f.wake()
}

// wake tells those who wait for a change.
func (f *Fleet) wake() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// names returns the names in order. It is called with mu held.
func (f *Fleet) names() []string {
	if f.order == nil {
		f.order = slices.Sorted(maps.Keys(f.rows))
	}
	return f.order
}

// position returns the number of the last change, and a channel that is closed at the next.
func (f *Fleet) position() (int64, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.seq, f.changed
}

// labelsOf returns the labels of a site.
func (f *Fleet) labelsOf(name string) (map[string]string, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.rows[name]
	if r == nil {
		return nil, false
	}
	return r.site.Labels, true
}
