// Package dashboardtest is a hub behind a dashboard that has none: a made-up fleet, tokens and rollouts, for tests of pages and for looking at
// them.
//
// Everything is worked out from numbers, so that two runs show the same, and all pages tell one story: rollouts count the sites that there are.
package dashboardtest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

// Tokens of the people that the hub knows.
const (
	Admin    = "atollu_admin_secret"
	Operator = "atollu_operator_secret"
	South    = "atollu_south_secret" // sees region south, steers nothing
)

// Markup is what a hostile site, or an author of a commit, would have pages run.
const Markup = "<img src=x onerror=alert(1)>"

// Hub implements dashboard.Backend and dashboard.SessionStore.
type Hub struct {
	holds sync.Map // reasons, by site

	Fleet *dashboard.Fleet
	began time.Time
	sites int

	mu       sync.Mutex
	markup   string          // at the end of texts from outside
	killed   map[string]bool // sites of which a box has died
	revoked  map[string]bool
	sessions map[string][]byte
	rollouts []dashboard.Rollout
	releases []dashboard.Release
	apps     []dashboard.App
	steered  []dashboard.Wish
}

// New makes a hub with so many sites.
func New(sites int, now func() time.Time) *Hub {
	if now == nil {
		now = time.Now
	}
	h := &Hub{Fleet: dashboard.NewFleet(now), began: now(), sites: sites, killed: map[string]bool{}, revoked: map[string]bool{}, sessions: map[string][]byte{}}
	all := make([]dashboard.Site, 0, sites)
	for i := range sites {
		all = append(all, Site(i, h.began))
	}
	h.Fleet.Replace(all)
	h.releases = releases(now())
	h.rollouts = rollouts(all, now())
	h.apps = []dashboard.App{app("pos", "Kustomize", "r-000042", all), app("ledger", "Raw", "r-000040", all), app("screens", "Helm", "r-000041", all)}
	h.publish()
	return h
}

// Hostile puts Markup into all that comes from outside: commits, variables, names of pods, events and logs of sites.
func (h *Hub) Hostile() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.markup = Markup
	for i := range h.releases {
		h.releases[i].Message += Markup
	}
	h.publish()
}

// outside returns a text as it comes from outside.
func (h *Hub) outside(text string) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return text + h.markup
}

// Steered returns what was asked of rollouts, in order.
func (h *Hub) Steered() []dashboard.Wish {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.steered)
}

func (h *Hub) publish() {
	h.Fleet.SetBoard(slices.Clone(h.rollouts), h.releases, h.apps)
}

var (
	regions = []string{"north", "south", "east", "west", "islands"}
	formats = []string{"kiosk", "small", "large", "flagship"}
	brands  = []string{"Corner", "Market"}
	causes  = []string{
		"pos: rule answers: GET http://pos/healthz gives 503 after 2m0s",
		"ledger: StatefulSet default/ledger: 0 of 1 replicas ready: CrashLoopBackOff: exit code 1",
		"screens: Deployment default/screens: no space left on device",
	}
	newest = "pos: rolled back: Deployment/shop/pos: image registry.example/pos:4.12.0 cannot be pulled: not found"
)

// mix spreads numbers evenly and always in the same way (splitmix64).
func mix(i, salt int) int {
	x := uint64(i)*0x9E3779B97F4A7C15 + uint64(salt)*0xD1B54A32D192ED03
	x = (x ^ x>>30) * 0xBF58476D1CE4E5B9
	x = (x ^ x>>27) * 0x94D049BB133111EB
	return int((x ^ x>>31) % 100_000)
}

// The rollout's waves, and the one that is under way.
const (
	canary = iota
	early
	south
	others
	underWay = early
)

// waveOf returns the wave of a site.
func waveOf(i int, labels map[string]string) int {
	switch n := mix(i, 7) % 100; {
	case n < 1:
		return canary
	case n < 6:
		return early
	case labels["region"] == "south":
		return south
	}
	return others
}

// Site is the one with a number, as a site of its kind is at a time.
func Site(i int, now time.Time) dashboard.Site {
	s := dashboard.Site{
		Name: fmt.Sprintf("store-%05d", i), Phase: "Connected", Since: now.Add(-time.Duration(mix(i, 1)) * time.Second), Desired: "r-000041", Current: "r-000041",
		Generation: 7, DesiredGeneration: 7, Apps: 3, AppsReady: 3, Boxes: 3,
		Labels: map[string]string{"region": regions[mix(i, 2)%len(regions)], "format": formats[min(3, mix(i, 3)%7/2)], "brand": brands[mix(i, 4)%2]},
	}
	wave := waveOf(i, s.Labels)
	if wave <= underWay {
		s.Desired, s.Current = "r-000042", "r-000042"
	}
	n := mix(i, 5) % 1000
	switch {
	case wave == canary: // the lab and friends are looked after
	case wave == underWay && n < 10:
		s.AppsReady, s.RolledBack, s.Current, s.Message = 2, true, "r-000041", newest
	case wave == underWay && n < 160:
		s.Generation, s.Current = 6, "r-000041"
	case n < 14:
		s.AppsFailed, s.AppsReady, s.Message = 1, 2, causes[min(2, n/6)]
	case n < 46:
		s.Phase, s.Since, s.Current = "Away", now.Add(-time.Duration(mix(i, 6)%80_000)*time.Second), "r-000041"
	case n < 50:
		s.Phase, s.Since, s.Current = "Away", now.Add(-90*time.Hour), "r-000038"
	case n < 53:
		s.Phase, s.Since, s.Desired, s.Current, s.Generation, s.DesiredGeneration, s.Apps, s.AppsReady = "Pending", time.Time{}, "", "", 0, 0, 0, 0
	case n < 55:
		s.BoxesDown = 1
	}
	return s
}

// app counts the sites of an app.
func app(name, engine, release string, all []dashboard.Site) dashboard.App {
	a := dashboard.App{Name: name, Engine: engine, Release: release, Total: len(all)}
	for i := range all {
		switch s := &all[i]; {
		case (s.AppsFailed > 0 || s.RolledBack) && strings.HasPrefix(s.Message, name+":"):
			a.Failed++
		case s.Generation != s.DesiredGeneration && name == "pos" || s.Phase == "Pending":
			a.Pending++
		default:
			a.Ready++
		}
	}
	return a
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "sha256:" + hex.EncodeToString(sum[:])
}

func releases(now time.Time) []dashboard.Release {
	titles := []string{"pos: 4.12.0, receipts with QR codes", "screens: winter campaign", "ledger: 2.3.1, closes the day faster", "pos: 4.11.2", "all: limits for memory"}
	var out []dashboard.Release
	for i, title := range titles {
		n := 42 - i
		hash := digest(title)[7:47]
		out = append(out, dashboard.Release{
			Name: fmt.Sprintf("r-%06d", n), Number: int64(n), Commit: hash, Title: title, Author: "Ann Berg <ann@shops.example>", PushedBy: "ann",
			Message: title + "\n\nTested in the lab shop for three days.\nTicket 4711.", At: now.Add(-time.Duration(i*31+4) * time.Hour),
			Apps: map[string][]string{"pos": {digest("pos" + fmt.Sprint(n/2))}, "ledger": {digest("ledger" + fmt.Sprint(min(n, 40)-19))}, "screens": {digest("screens" + fmt.Sprint(min(n, 41)-20))}},
		})
	}
	return out
}

func rollouts(all []dashboard.Site, now time.Time) []dashboard.Rollout {
	ago := func(minutes int) *time.Time { t := now.Add(-time.Duration(minutes) * time.Minute); return &t }
	waves := []dashboard.Wave{
		canary: {Name: "canary: lab and friends", Bake: "2 h", StartedAt: ago(204), EndedAt: ago(74)},
		early:  {Name: "5% of all sites", Bake: "2 h", AtOnce: 200, StartedAt: ago(74)},
		south:  {Name: "region south", AtOnce: 500, Bake: "4 h", Approval: true},
		others: {Name: "everybody else", AtOnce: 1000},
	}
	var total, before dashboard.Counts
	for i := range all {
		s := &all[i]
		wave := waveOf(i, s.Labels)
		for _, c := range []*dashboard.Counts{&waves[wave].Counts, &total} {
			c.Sites++
			switch {
			case wave > underWay:
				c.Waiting++
			case s.RolledBack:
				c.RolledBack++
			case s.Phase != "Connected":
				c.Unreachable++
			case s.Generation != s.DesiredGeneration:
				c.Changing++
			default:
				c.Healthy++
			}
		}
		before.Sites++
		if s.Phase != "Connected" {
			before.Unreachable++
		} else {
			before.Healthy++
		}
	}
	return []dashboard.Rollout{
		{Name: "r-000042", Release: "r-000042", State: dashboard.StateRunning, Wave: underWay, Waves: waves, Totals: total, HaltAt: total.RolledBack + 5, Failures: total.RolledBack, Since: *ago(204), Real: true,
			Previous: "r-000041", Message: "wave 2 of 4: sites change, 200 at a time"},
		{Name: "r-000041", Release: "r-000041", State: dashboard.StateDone, Wave: 0, Waves: []dashboard.Wave{{Name: "all sites", Counts: before, StartedAt: ago(32 * 60), EndedAt: ago(30 * 60)}}, Totals: before, Since: *ago(32 * 60), Real: true},
	}
}

// Check implements dashboard.Backend.
func (h *Hub) Check(_ context.Context, token string) (*dashboard.Viewer, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.revoked[token] {
		return nil, dashboard.ErrNobody
	}
	switch token {
	case Admin:
		return &dashboard.Viewer{Name: "ann", Role: "admin", Steers: true, Enrols: true, Audits: true}, nil
	case Operator:
		return &dashboard.Viewer{Name: "oli", Role: "operator", Steers: true}, nil
	case South:
		return &dashboard.Viewer{Name: "sue", Role: "viewer", Sees: func(labels map[string]string) bool { return labels["region"] == "south" }}, nil
	}
	return nil, dashboard.ErrNobody
}

// Revoke makes a token worthless.
func (h *Hub) Revoke(token string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.revoked[token] = true
}

// KillBox lets a box of a site die that does not speak for it. Nothing else of the site changes.
func (h *Hub) KillBox(name string) {
	h.mu.Lock()
	h.killed[name] = true
	h.mu.Unlock()
	if s, ok := h.site(name); ok {
		h.Fleet.Put(s)
	}
}

// site is the one with a name, as it is now.
func (h *Hub) site(name string) (dashboard.Site, bool) {
	var n int
	if _, err := fmt.Sscanf(name, "store-%d", &n); err != nil {
		return dashboard.Site{}, false
	}
	s := Site(n, h.began)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.killed[name] {
		s.BoxesDown = 1
	}
	return s, true
}

// Site implements dashboard.Backend.
func (h *Hub) Site(_ context.Context, name string) (*dashboard.SiteDetail, error) {
	s, ok := h.site(name)
	if !ok {
		return nil, dashboard.ErrNotFound
	}
	since, enrolled := s.Since, h.began.AddDate(0, -5, 0)
	var verdict dashboard.Verdict
	if s.Phase == "Connected" && s.AppsFailed == 0 && s.BoxesDown == 0 {
		verdict = dashboard.Verdict{Answer: "yes", Text: "its trade check passes"}
	}
	d := &dashboard.SiteDetail{
		Verdict: verdict,
		Name:    name, Labels: s.Labels, Phase: s.Phase, Since: &since, LastSeen: &since, EnrolledAt: &enrolled, Desired: s.Desired, Current: s.Current, Generation: s.Generation, DesiredGen: s.DesiredGeneration,
		Reach: true, Message: s.Message, Kubernetes: "v1.36.3", Agent: "1.0.0", Node: "box-a", Servers: 3, TimeZone: "Europe/Oslo", Variables: map[string]any{"lanes": 4, "currency": "NOK", "shopName": h.outside("Oslo S")},
	}
	for i, box := range []string{"box-a", "box-b", "box-c"} {
		d.Nodes = append(d.Nodes, dashboard.Node{Name: box, Ready: i < s.Boxes-s.BoxesDown, Role: "server", Since: &since, CPU: "4", Memory: "7.6Gi", UsedCPU: "0.6", UsedMemory: "2.1Gi", Pods: (7 - i) / 3})
	}
	for _, app := range []string{"ledger", "pos", "screens"} {
		a := dashboard.SiteApp{Name: app, State: "healthy", Actual: digest(app + "21"), Desired: digest(app + "21"), Objects: 9, Since: &since}
		if text, own := strings.CutPrefix(s.Message, app+": "); own {
			a.State, a.Text = "degraded", text
			if s.RolledBack {
				a.State, a.Actual = "rolledBack", digest(app+"20")
			}
			a.Why = s.Message
		}
		d.Apps = append(d.Apps, a)
	}
	h.showHold(d)
	showVolumes(d, s)
	return d, nil
}

// App implements dashboard.Backend.
func (h *Hub) App(_ context.Context, name string) (*dashboard.AppDetail, []dashboard.AppAt, error) {
	h.mu.Lock()
	i := slices.IndexFunc(h.apps, func(a dashboard.App) bool { return a.Name == name })
	h.mu.Unlock()
	if i < 0 {
		return nil, nil, dashboard.ErrNotFound
	}
	var at []dashboard.AppAt
	now := time.Now()
	for i := range h.apps[0].Total {
		s := Site(i, now)
		one := dashboard.AppAt{Site: s.Name, Bundle: digest("pos21"), State: "healthy"}
		if s.Current != "r-000042" {
			one.Bundle = digest("pos20")
		}
		if text, own := strings.CutPrefix(s.Message, name+": "); own {
			one.State, one.Text = "degraded", text
			if s.RolledBack {
				one.State = "rolledBack"
			}
		}
		at = append(at, one)
	}
	return &dashboard.AppDetail{App: h.apps[i], Path: "apps/" + name}, at, nil
}

// Changes implements dashboard.Backend.
func (h *Hub) Changes(_ context.Context, _, release string) (*dashboard.Changes, error) {
	i := slices.IndexFunc(h.releases, func(r dashboard.Release) bool { return r.Name == release })
	if i < 0 {
		return nil, dashboard.ErrNotFound
	}
	c := &dashboard.Changes{Release: h.releases[i], Files: []dashboard.Change{
		{Path: "apps/pos/deployment.yaml", What: "changed", Added: 2, Removed: 1, Lines: []string{"@ line 14", "     spec:", "       containers:", "       - name: pos", "-        image: registry.example/pos:4.11.2", "+        image: registry.example/pos:4.12.0", h.outside("+        args: [--receipts=qr]"), "         ports:", "         - containerPort: 8080"}},
		{Path: "apps/pos/NOTES.md", What: "added", Added: 1, Lines: []string{"@ line 1", "+Receipts carry a QR code now."}},
	}}
	if i+1 < len(h.releases) {
		c.Before = h.releases[i+1].Name
	}
	return c, nil
}

// Steer implements dashboard.Backend.
func (h *Hub) Steer(_ context.Context, token, rollout string, wish dashboard.Wish) error {
	if token == South {
		return dashboard.ErrForbidden
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.rollouts, func(r dashboard.Rollout) bool { return r.Name == rollout })
	if i < 0 {
		return dashboard.ErrNotFound
	}
	h.steered = append(h.steered, wish)
	r := &h.rollouts[i]
	r.Reason = wish.Reason
	switch wish.Step {
	case dashboard.StepHold:
		r.State, r.Hold, r.Message = dashboard.StateHeld, true, "held by ann"
	case dashboard.StepResume:
		r.State, r.Hold, r.Message = dashboard.StateBaking, false, "wave 2 of 4 is baking"
	case dashboard.StepPromote:
		r.State, r.Wave, r.Message = dashboard.StateRunning, r.Wave+1, "wave 3 of 4: sites change"
	case dashboard.StepUndo:
		r.State, r.Undo, r.Message = dashboard.StateUndone, wish.To, "all sites go back to "+wish.To
	}
	h.publish()
	return nil
}

// Get implements dashboard.SessionStore.
func (h *Hub) Get(_ context.Context, name string) ([]byte, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	body, ok := h.sessions[name]
	if !ok {
		return nil, dashboard.ErrNotFound
	}
	return body, nil
}

// Put implements dashboard.SessionStore.
func (h *Hub) Put(_ context.Context, name string, body []byte) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sessions[name] = body
	return nil
}

// Delete implements dashboard.SessionStore.
func (h *Hub) Delete(_ context.Context, name string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.sessions, name)
	return nil
}

// All implements dashboard.SessionStore.
func (h *Hub) All(context.Context) (all [][]byte, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, body := range h.sessions {
		all = append(all, body)
	}
	return all, nil
}
