package hub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/access"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/remedy"
)

func (p *parts) rolloutRoutes(mux *http.ServeMux) {
	mux.Handle("GET /v1/fleet/why", p.forward.ToLeader(p.gate.Require("get", "sites/apps", p.serveWhy)))
}

func (p *parts) serveWhy(w http.ResponseWriter, r *http.Request, who user.Info) {
	site, app := r.URL.Query().Get("site"), r.URL.Query().Get("app")
	if err := p.gate.MaySite(who, access.View, site); err != nil {
		httpjson.WriteProblem(w, http.StatusForbidden, err)
		return
	}
	q, err := p.ask(r.Context(), site)
	if errors.Is(err, sites.ErrNotFound) {
		httpjson.WriteProblem(w, http.StatusNotFound, remedy.Wrap(fmt.Errorf("there is no site %q", site), "see atoll fleet site list"))
		return
	}
	if err == nil && app != "" && !q.has(app) {
		q.none, err = p.whyNone(r.Context(), q, app)
	}
	switch {
	case errors.Is(err, errNoApp):
		httpjson.WriteProblem(w, http.StatusNotFound, err)
	case err != nil:
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
	default:
		httpjson.Write(w, http.StatusOK, p.rollouts.why(q, app))
	}
}

// question is what is known of a site when somebody asks why it is not on the newest release.
type question struct {
	seat   *sites.Seat
	row    *api.Site
	said   []wire.AppStatus
	newest *api.Release // nil when it is not known yet
	none   string       // why it does not have the app that is asked about; empty when it does, or will
}

// ask reads what is known of a site. Errors: sites.ErrNotFound.
func (p *parts) ask(ctx context.Context, site string) (*question, error) {
	row, err := p.sites.Get(ctx, site)
	if err != nil {
		return nil, err
	}
	said, err := p.sites.Apps(ctx, site)
	if err != nil {
		return nil, err
	}
	return p.askOf(ctx, row, said)
}

func (p *parts) askOf(ctx context.Context, row *api.Site, said []wire.AppStatus) (*question, error) {
	q := &question{row: row, said: said}
	if err := p.sites.EachSeat(ctx, map[string]bool{row.Name: true}, func(s *sites.Seat) { q.seat = s }); err != nil {
		return nil, err
	}
	if q.seat == nil {
		return nil, sites.ErrNotFound // gone a moment ago
	}
	q.newest, _ = p.objects.Release(ctx, p.rollouts.newest())
	return q, nil
}

// newest is the release whose rollouts go on; empty when there is none.
func (w *rollouts) newest() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.active) == 0 {
		return ""
	}
	return w.active[0].spec.Release
}

// has tells whether the site was told to run an app, or still does.
func (q *question) has(app string) bool {
	return q.told(app) != "" || slices.ContainsFunc(q.said, func(a wire.AppStatus) bool { return a.Name == app })
}

// told is the bundle of an app that the site was told to run; empty when none.
func (q *question) told(app string) wire.Digest {
	for _, a := range q.seat.Apps {
		if a.App == app {
			return a.Bundle
		}
	}
	return ""
}

var errNoApp = errors.New("there is no such app")

// whyNone says why a site does not have an app; nothing when the newest release brings it. Errors: errNoApp.
func (p *parts) whyNone(ctx context.Context, q *question, app string) (string, error) {
	var apps []*repo.App
	name := p.rollouts.newest()
	if name != "" {
		fleet, err := p.releases.fleetOf(ctx, name)
		if err != nil {
			return "", err
		}
		apps = fleet.Apps
	}
	cohorts, err := p.releases.cohortsAt(ctx, name)
	if err != nil {
		return "", err
	}
	return whyNone(apps, q.seat, cohorts.Of(q.seat.Site, q.seat.Labels), app)
}

func whyNone(apps []*repo.App, s *sites.Seat, cohorts []string, app string) (string, error) {
	var names []string
	for _, a := range apps {
		switch {
		case a.Name != app:
			names = append(names, a.Name)
		case a.Wants(s.Labels, cohorts):
			return "", nil
		default:
			return fmt.Sprintf("it does not get %s: no target of the app chooses the site", app), nil
		}
	}
	err := fmt.Errorf("%w as %q", errNoApp, app)
	if near := config.Nearest(app, names); near != "" {
		return "", remedy.Wrap(err, "did you mean --app %s?", near)
	}
	return "", remedy.Wrap(err, "see atoll fleet app list")
}

// why says in one line why a site, or one app of it, is not on the newest release.
func (w *rollouts) why(q *question, app string) Why {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := Why{Site: q.seat.Site, App: app, Desired: q.seat.ReleaseOf(app), Current: q.row.Status.Current, Why: "there is no release yet"}
	if len(w.active) > 0 {
		out.Newest = w.active[0].spec.Release
	}
	// Of a site the first of its rollouts that has not brought it to the end; the last is that of all other apps.
	for i, r := range w.active {
		if app != "" && !r.covers(app) {
			continue
		}
		a := answer{question: q, r: r, app: app}
		if app == "" && i < len(w.active)-1 && (a.verdict() == rollout.Healthy || a.untouched()) {
			continue
		}
		out.Rollout, out.Why = r.name, a.text()
		for _, name := range slices.Sorted(maps.Keys(q.seat.Unfit)) {
			switch app {
			case name:
				out.Why = q.seat.Unfit[name]
			case "":
				out.Why = name + ": " + q.seat.Unfit[name] + "; besides, " + out.Why
			}
		}
		if app == "" {
			out.Why += a.otherFailures()
		}
		break
	}
	return out
}

// otherFailures lists the failing apps of the site that the answer has not named yet, whichever rollout brought them.
func (a *answer) otherFailures() (text string) {
	for _, st := range slices.SortedFunc(slices.Values(a.said), func(x, y wire.AppStatus) int { return cmp.Compare(x.Name, y.Name) }) {
		_, unfit := a.seat.Unfit[st.Name]
		if v := a.verdictOf(st.Name); st.Name != a.named && !unfit && v != rollout.Healthy && v != rollout.Changing {
			text += "; also " + a.describe(&st)
		}
	}
	return text
}

// describe says how an app that is not healthy is doing.
func (a *answer) describe(st *wire.AppStatus) string {
	switch {
	case a.told(st.Name) == "":
		return because(st.Name+" is to go, and is still there", st.Text)
	case st.Text != "":
		return st.Name + ": " + st.Text
	}
	return st.Name + " " + cmp.Or(inWords[st.State], string(st.State))
}

// answer is about a site and one rollout: of all that this brings, or of one app.
type answer struct {
	*question
	r   *rolling
	app string

	named string // the app whose problem the text describes
}

func (a *answer) target() string {
	if a.app != "" {
		return a.r.targetOf(a.app)
	}
	return a.r.target()
}

// isTold tells whether the site was told what the rollout brings.
func (a *answer) isTold() bool {
	if a.app != "" {
		return a.seat.ReleaseOf(a.app) == a.target()
	}
	return a.r.toldBy(a.seat.Release, a.seat.Apart)
}

// verdict is how the site does with it: an app by itself, whatever others of the rollout do.
func (a *answer) verdict() rollout.Verdict {
	if a.app == "" {
		return a.r.verdict(a.seat)
	}
	if !a.isTold() {
		return rollout.Changing
	}
	v := a.verdictOf(a.app)
	if v == rollout.Healthy && a.seat.Accepted != a.seat.Generation {
		return rollout.Changing
	}
	return v
}

// verdictOf is how an app does with what the site was told last, by whichever release.
func (a *answer) verdictOf(app string) rollout.Verdict {
	wanted := a.told(app)
	for _, st := range a.said {
		if st.Name == app {
			return stateOf(sites.AppState{App: app, Bundle: st.Bundle, Wanted: st.Wanted, State: st.State}, wanted != "" && st.Wanted == wanted)
		}
	}
	if wanted == "" {
		return rollout.Healthy // it is gone, as it should
	}
	return rollout.Changing
}

// untouched tells whether the rollout has nothing to change at the site, as far as is known.
func (a *answer) untouched() bool {
	if a.r.policy.Undo || a.app != "" && a.told(a.app) == "" || a.seat.Release == "" && len(a.seat.Apart) == 0 {
		return false
	}
	if a.app != "" && a.r.changed != nil && !a.r.changed[a.app] {
		return true // at no site
	}
	if _, member := a.r.wave[a.seat.Site]; member || a.newest == nil {
		return false
	}
	now := bundlesOf(a.newest)
	return !slices.ContainsFunc(a.seat.Apps, func(t sites.ToldApp) bool {
		return a.r.covers(t.App) && (a.app == "" || a.app == t.App) && !now.has(t.App, []string{string(t.Bundle)})
	})
}

func (a *answer) text() string {
	s, r := a.seat, a.r
	switch {
	case a.none != "":
		return a.none
	case s.Suspend:
		return "the site is suspended: it keeps what it has"
	case s.Pin != "":
		return "the site is pinned to " + s.Pin
	case s.Phase == api.PhaseRevoked:
		return "the site is revoked"
	case !a.isTold():
		return a.untold()
	case a.verdict() != rollout.Healthy:
		return a.trouble()
	case r.policy.Undo:
		return because(fmt.Sprintf("it runs %s, for %s is undone", a.target(), r.name), r.spec.Reason)
	}
	return "it runs " + a.target()
}

func because(text, reason string) string {
	if reason == "" {
		return text
	}
	return text + ": " + reason
}

// away says that the site cannot be reached; nothing when it can.
func (a *answer) away() string {
	switch {
	case a.seat.Phase == api.PhaseConnected:
		return ""
	case a.seat.Phase == api.PhasePending:
		return "it has never connected"
	case a.seat.Since.IsZero():
		return "it cannot be reached"
	}
	return "it cannot be reached since " + a.seat.Since.UTC().Format(time.RFC3339)
}

// untold says why the site was not told what the rollout brings.
func (a *answer) untold() string {
	r, state := a.r, a.r.status.State
	if a.app != "" && a.untouched() {
		same := fmt.Sprintf("%s is the same in %s as in %s, which it was told", a.app, r.spec.Release, a.seat.ReleaseOf(a.app))
		if a.verdictOf(a.app) != rollout.Healthy {
			return a.trouble() + "; " + same
		}
		return same
	}
	message := statusTo(r).Message
	switch {
	case r.policy.Undo:
		return fmt.Sprintf("%s is undone, and it is about to be told %s", r.name, a.target())
	case state == rollout.Halted || state == rollout.Held:
		if strings.HasPrefix(message, "halted") || strings.HasPrefix(message, "held") {
			return r.name + " is " + message
		}
		return r.name + ": " + message
	case r.policy.Hold: // after it went to all
		return because(fmt.Sprintf("%s is held by %s", r.name, cmp.Or(r.by, "the hub")), r.spec.Reason)
	}
	turn := a.turn()
	switch away := a.away(); {
	case away == "":
		return cmp.Or(turn, "it waits for its turn"+atOnce(r))
	case turn != "":
		return away + "; " + turn
	default:
		return away + "; it gets " + a.target() + " once it is connected"
	}
}

// turn says why the rollout has not come to the site; nothing when it has.
func (a *answer) turn() string {
	r := a.r
	wave, member := r.wave[a.seat.Site]
	switch {
	case member && wave > r.status.Wave:
		return fmt.Sprintf("it is in wave %s, and %s", waveName(r, wave), r.status.Message)
	case member || r.status.State == rollout.Done:
		return ""
	case a.newest != nil && !a.row.CreationTimestamp.Time.Before(a.newest.CreationTimestamp.Time):
		return fmt.Sprintf("it came after %s began, and gets it when all waves have passed", r.name)
	case a.untouched():
		return fmt.Sprintf("%s changes nothing here; the site is told so when all waves have passed", r.name)
	}
	return fmt.Sprintf("it is in no wave of %s, and gets it when all have passed", r.name)
}

func atOnce(r *rolling) string {
	if most := r.policy.Waves[r.status.Wave].AtOnce; most > 0 {
		return fmt.Sprintf(": %d change at a time", most)
	}
	return ""
}

func waveName(r *rolling, i int) string {
	return cmp.Or(r.policy.Waves[min(i, len(r.policy.Waves)-1)].Name, fmt.Sprint(i+1))
}

// inWords says the states of apps that are not healthy and say nothing more.
var inWords = map[wire.State]string{
	wire.StateProgressing: "is applied and becoming healthy",
	wire.StateWaiting:     "waits for an app that it depends on",
	wire.StatePending:     "is not applied yet",
	wire.StateHeld:        "is held by a guard",
	wire.StateRolledBack:  "has gone back to its last good version",
	wire.StateDegraded:    "is applied and not healthy",
	wire.StateFailed:      "cannot be applied",
}

// trouble says what keeps the site from having what it was told.
func (a *answer) trouble() string {
	away := a.away()
	if worst := a.worst(); worst != nil {
		text := a.describe(worst)
		a.named = worst.Name
		if away != "" {
			text += "; " + away
		}
		return text
	}
	told := a.seat.ReleaseOf(a.app)
	switch {
	case away != "":
		return fmt.Sprintf("it was told %s, and %s", told, away)
	case a.seat.Accepted != a.seat.Generation:
		return fmt.Sprintf("it was told %s at %s and fetches it", told, a.seat.ToldAt.UTC().Format(time.RFC3339))
	}
	return fmt.Sprintf("it brings %s in place", told)
}

// worst is what the site says of the app that does worst with what it was told; nil when it has said nothing bad of that.
func (a *answer) worst() (worst *wire.AppStatus) {
	rank := rollout.Healthy
	for i := range a.said {
		st := &a.said[i]
		if a.app != "" && st.Name != a.app || a.app == "" && !a.r.judges(st.Name) {
			continue
		}
		if told := a.told(st.Name); told != "" && told != st.Wanted {
			continue // it speaks of what it was told before
		}
		if v := a.verdictOf(st.Name); v != rollout.Healthy && (worst == nil || worse(rank, v) != rank) {
			worst, rank = st, v
		}
	}
	return worst
}

// of tells how far the rollouts of the newest release are.
func (w *rollouts) of(newest string) (out []Rollout) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.active {
		if r.spec.Release == newest { // a newer one may have just been made
			out = append(out, Rollout{Name: r.name, State: string(r.status.State), Message: r.status.Message, Left: r.status.Totals.Waiting + r.status.Totals.Changing})
		}
	}
	return out
}

func (p *parts) explainer(ctx context.Context, site *api.Site, said []wire.AppStatus) (func(app string) string, error) {
	q, err := p.askOf(ctx, site, said)
	return func(app string) string { return p.rollouts.why(q, app).Why }, err
}
