package hub

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/internal/prose"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
)

// course is a rollout before it is made: apps whose strategy is equal, and the sites for which they are something new.
type course struct {
	strategy repo.Strategy
	apps     []string // nil: all others
	members  []string
	wave     map[string]int
	changed  map[string]bool
	stopped  *rolling            // the rollout that brought the same content and was stopped: this one begins as that one ended
	from     *rolling            // the rollout that was in the middle of bringing the same content: this one goes on where that one was
	again    *rolling            // the one that was bringing it in other waves: this one begins anew
	failed   map[string][]string // apps, by site, that had failed there with the same content before
	more     int                 // sites that it is for beside those of from
	ahead    int                 // sites, of the whole release, that have something newer than they were told
	unsure   int                 // and those that may have: they have not come back since the hub was restored
}

// name is that of the object.
func (c *course) name(release string) string {
	if c.apps == nil {
		return release
	}
	return release + "-" + c.apps[0]
}

// membership is the row that says which sites a rollout is for: members in the order in which they are told, and how many each wave has.
type membership struct {
	Members []string `json:"members"`
	Waves   []int    `json:"waves"`
	Changed []string `json:"changed"`
	// Failed are apps, by site, that had already failed there with the very bundle that the rollout brings. That is known, and no fault of the rollout.
	Failed map[string][]string `json:"failed,omitempty"`
	// Begin is how far the rollout before it was, which it goes on from; nil when it begins anew.
	Begin *api.RolloutStatus `json:"begin,omitempty"`
	// From names that rollout and those that it went on from itself, the last first; also when it begins anew, because its waves are others.
	From []string `json:"from,omitempty"`
}

// courses finds the rollouts of a release. The last is that of all apps that have no other: there is always one, even if it has nothing to do.
func (r *releases) courses(ctx context.Context, fleet *repo.Fleet, made *render.Result, cohorts Cohorts, seed string) ([]*course, error) {
	past, err := r.past(ctx, seed)
	if err != nil {
		return nil, err
	}
	open, err := r.unfinished(ctx, past, fleet, made)
	if err != nil {
		return nil, fmt.Errorf("find out what is on its way: %w", err)
	}
	news, err := r.news(ctx, made, cohorts, open)
	if err != nil {
		return nil, err
	}
	stopped, err := r.stopped(ctx, past, made, news, open.keeps)
	if err != nil {
		return nil, fmt.Errorf("find out what was halted: %w", err)
	}
	gone, err := r.gone(ctx, past, fleet, open, news)
	if err != nil {
		return nil, fmt.Errorf("find out how apps go: %w", err)
	}
	rest := &course{strategy: fleet.Strategy}
	all, of := open.courses(fleet, stopped, gone)
	found := map[*course][]rollout.Candidate{}
	for _, site := range news {
		for _, app := range site.apps {
			c := cmp.Or(of[app], rest)
			if n := len(found[c]); n == 0 || found[c][n-1].Name != site.Name {
				found[c] = append(found[c], site.Candidate)
			}
			if slices.Contains(site.untried, app) {
				found[c][len(found[c])-1].Untried = true
			}
			if c.changed == nil {
				c.changed = map[string]bool{}
			}
			c.changed[app] = true
		}
		for _, app := range site.failed {
			if stopped[app] == nil && (open.same[app] != nil || slices.Contains(site.has, app)) {
				continue // it counts in the rollout that goes on, or that begins anew with it
			}
			c := cmp.Or(of[app], rest)
			if c.failed == nil {
				c.failed = map[string][]string{}
			}
			c.failed[site.Name] = append(c.failed[site.Name], app)
		}
	}
	// What begins anew is judged by those too that try it out, although nothing is new for them: else their waves would be empty, and pass.
	for _, site := range news {
		for _, app := range site.has {
			c := cmp.Or(of[app], rest)
			if c.from != nil || !c.changed[app] || slices.ContainsFunc(site.apps, func(app string) bool { return cmp.Or(of[app], rest) == c }) {
				continue
			}
			if n := len(found[c]); found[c][n-1].Name != site.Name {
				site.Has = true
				found[c] = append(found[c], site.Candidate)
			}
		}
	}
	// Without anything to do, the apps are as well off with all others; but not to be approved with them while they are stopped, or on their way.
	all = slices.DeleteFunc(all, func(c *course) bool { return len(found[c]) == 0 && c.stopped == nil && c.from == nil })
	if i := slices.IndexFunc(all, func(c *course) bool {
		return c.from != nil && c.from.spec.Apps == nil && c.strategy.Same(fleet.Strategy)
	}); i >= 0 && len(found[rest]) == 0 {
		rest = all[i] // nothing else is new: what was on its way for all goes on so
		rest.apps, all = nil, slices.Delete(all, i, i+1)
	}
	all = append(all, rest)
	for _, site := range news {
		switch {
		case site.ahead && site.Away:
			rest.unsure++
		case site.ahead:
			rest.ahead++
		}
	}
	for _, c := range all {
		if c.from != nil {
			// Labels, cohorts or targets may have changed: whom it is for since then gets it last, and not all at once when it is done.
			c.members, c.wave = rollout.Widen(c.from.members, c.from.wave, len(c.strategy.AllWaves())-1, found[c])
			c.failed, c.more = c.from.failed, len(c.members)-len(c.from.members)
			continue
		}
		choices, err := choicesOf(c.strategy)
		if err != nil {
			return nil, err
		}
		c.members, c.wave = rollout.Assign(choices, found[c], seed)
		c.again = open.again(c)
	}
	return all, nil
}

// siteNews is a site, the apps that are something new for it, of those the ones that no site tries as they are for it, those that have failed there as they
// are, and those that it has of what did not go to all.
type siteNews struct {
	rollout.Candidate
	apps, untried, failed, has []string
	ahead                      bool
}

// news finds the sites for which a release is something new, and notes which contents of open are not what sites were told of them.
func (r *releases) news(ctx context.Context, made *render.Result, cohorts Cohorts, open *unfinished) ([]siteNews, error) {
	var out []siteNews
	err := r.p.sites.EachSeat(ctx, nil, func(s *sites.Seat) {
		at, declared := made.Sites[s.Site]
		if !declared || s.Pin != "" || s.Suspend || s.Phase == api.PhaseRevoked {
			return
		}
		if d := open.now.Site(s.Site); d != nil {
			s.Labels = d.Labels // while a push is checked, the site has those of before
		}
		other, failed := differences(s, at), failedWith(s, at)
		tries, has := open.note(s, other)
		if len(other)+len(failed)+len(has) > 0 {
			out = append(out, siteNews{rollout.Candidate{Name: s.Site, Labels: s.Labels, Cohorts: cohorts.Of(s.Site, s.Labels), Away: s.Phase != api.PhaseConnected, Tries: tries}, other, open.untried(s, at), failed, has, isAhead(s)})
		}
	})
	return out, err
}

// failedWith lists the apps that have failed at a site with the very bundle and values that it is to get. It does not try them again.
func failedWith(s *sites.Seat, at []render.AppAt) []string {
	var out []string
	own := ownValues(s)
	for _, st := range s.States {
		switch stateOf(st, true) {
		case rollout.RolledBack, rollout.Failed, rollout.Failing:
			if s.Unfit[st.App] == "" && slices.ContainsFunc(at, func(a render.AppAt) bool {
				return a.App == st.App && a.Digest == st.Wanted && valuesOf(a) == string(own[a.App])
			}) {
				out = append(out, st.App)
			}
		}
	}
	return out
}

// isAhead tells whether a site has something newer than it was told: the hub was restored from a backup, and does not know what that is.
func isAhead(s *sites.Seat) bool { return s.Accepted > s.Generation }

// differences lists the apps that are something new for a site: all, for one that is ahead.
func differences(s *sites.Seat, at []render.AppAt) []string {
	own, ahead := ownValues(s), isAhead(s)
	told := map[string]wire.Digest{}
	if ahead {
		for _, st := range s.States {
			told[st.App] = st.Wanted
		}
	}
	for _, a := range s.Apps {
		told[a.App] = a.Bundle
	}
	var other []string
	for _, a := range at {
		had := told[a.App]
		delete(told, a.App)
		if a.Unfit != "" || a.Digest == "" {
			continue // it keeps what it has
		}
		if ahead || had != a.Digest || string(own[a.App]) != valuesOf(a) {
			other = append(other, a.App)
		}
	}
	return slices.AppendSeq(other, maps.Keys(told))
}

// ownValues are those of a site's variables as it was told them, by app.
func ownValues(s *sites.Seat) (own map[string]json.RawMessage) {
	_ = json.Unmarshal([]byte(s.Own), &own) // empty for a site that was told nothing
	return own
}

// valuesOf are those that a site is to be told of an app, in the same words.
func valuesOf(a render.AppAt) string {
	if len(a.Variables) == 0 {
		return ""
	}
	data, _ := json.Marshal(a.Variables) // text, numbers and truth values
	return string(data)
}

func choicesOf(s repo.Strategy) ([]rollout.Choice, error) {
	var out []rollout.Choice
	for _, w := range s.AllWaves() {
		c := rollout.Choice{Cohort: w.Cohort, Percent: w.Percent, Count: w.Count}
		if w.Sites != "" {
			selector, err := labels.Parse(w.Sites)
			if err != nil {
				return nil, fmt.Errorf("wave %s: %w", w.Name, err)
			}
			c.Sites = selector
		}
		out = append(out, c)
	}
	return out, nil
}

// makeRollouts makes the objects of a release, that of all other apps last: with it they are all there. It is called with mu held.
func (r *releases) makeRollouts(ctx context.Context, client *objects.Client, rel *api.Release, fleet *repo.Fleet, made *render.Result) error {
	cohorts, err := r.cohortsAt(ctx, rel.Name)
	if err != nil {
		return err
	}
	all, err := r.courses(ctx, fleet, made, cohorts, rel.Name)
	if err != nil {
		return fmt.Errorf("plan the rollout of %s: %w", rel.Name, err)
	}
	for _, c := range all {
		m := membership{Members: c.members, Waves: make([]int, len(c.strategy.AllWaves())), Changed: slices.Sorted(maps.Keys(c.changed)), Failed: c.failed, Begin: c.begin()}
		if before := cmp.Or(c.from, c.again); before != nil {
			m.From = append([]string{before.name}, before.from...)
		}
		for _, wave := range c.wave {
			m.Waves[min(wave, len(m.Waves)-1)]++
		}
		body, err := json.Marshal(m)
		if err != nil {
			return err
		}
		err = r.p.sites.ChangeObject(ctx, sites.KindWaves, c.name(rel.Name), func([]byte) ([]byte, error) { return body, nil })
		if err != nil {
			return fmt.Errorf("keep the waves of %s: %w", c.name(rel.Name), err)
		}
		content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(c.object(rel.Name))
		if err != nil {
			return err
		}
		delete(content, "status")
		_, err = client.Resource(objects.Rollouts).Create(ctx, &unstructured.Unstructured{Object: content}, metav1.CreateOptions{FieldManager: objects.FieldManager})
		if err != nil && !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("make rollout %s: %w", c.name(rel.Name), err)
		}
	}
	r.ready = rel.Name
	r.p.rollouts.again()
	return nil
}

// rollOut makes the rollouts of the newest release, if a crash has kept it from having them.
func (r *releases) rollOut(ctx context.Context, client *objects.Client, source *api.Source) error {
	if r.ready == r.last || r.last == "" {
		return nil
	}
	_, err := client.Resource(objects.Rollouts).Get(ctx, r.last, metav1.GetOptions{})
	if err == nil {
		r.ready = r.last
		return nil
	}
	if !apierrors.IsNotFound(err) {
		return fmt.Errorf("look at rollout %s: %w", r.last, err)
	}
	rel := r.known[r.last]
	fleet, made, err := r.renderAll(ctx, source, rel)
	if err != nil {
		return err
	}
	r.rendered[r.last] = made.Sites
	return r.makeRollouts(ctx, client, &rel, fleet, made)
}

// renderAll renders a release for all sites.
func (r *releases) renderAll(ctx context.Context, source *api.Source, rel api.Release) (*repo.Fleet, *render.Result, error) {
	commit := rel.Spec.Commit
	tree, err := r.trees.Tree(ctx, source, commit)
	if err != nil {
		return nil, nil, fmt.Errorf("open commit %s: %w", prose.ShortCommit(commit), err)
	}
	fleet, findings := repo.Load(tree)
	if err := findings.Err(); err != nil {
		return nil, nil, fmt.Errorf("read commit %s: %w", prose.ShortCommit(commit), err)
	}
	if err := r.dropUnreleased(ctx, rel.Name, fleet); err != nil {
		return nil, nil, err
	}
	to, err := r.targets(ctx, nil)
	if err != nil {
		return nil, nil, err
	}
	made, err := r.renderReleased(ctx, rel.Name, fleet, to)
	if err == nil {
		err = missingApps(made)
	}
	return fleet, made, err
}

func (c *course) object(release string) *api.Rollout {
	s := c.strategy
	out := &api.Rollout{
		TypeMeta:   metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Rollout"},
		ObjectMeta: metav1.ObjectMeta{Name: c.name(release), Labels: map[string]string{labelMade: release}},
		Spec: api.RolloutSpec{
			Release: release, Apps: c.apps, AtOnce: s.AtOnce,
			Halt: api.HaltRule{FailedPercent: s.Halt.FailedPercent, Failures: s.Halt.Failures, MinSites: s.Halt.MinSites},
		},
	}
	if c.from != nil {
		out.Spec.Promote = c.from.spec.Promote
	}
	if c.stopped != nil {
		out.Spec.Reason = whyStopped(c.stopped)
		if c.stopped.policy.Undo {
			out.Spec.Undo = c.stopped.spec.Undo
		} else {
			out.Spec.Hold = true
		}
	}
	if s.Deadline > 0 {
		out.Spec.ProgressDeadline = &metav1.Duration{Duration: s.Deadline}
	}
	if s.Immediate() {
		return out
	}
	for _, w := range s.AllWaves() {
		one := api.Wave{Name: w.Name, Cohort: w.Cohort, Percent: w.Percent, Count: w.Count, AtOnce: w.AtOnce, Approval: w.Approval}
		if w.Sites != "" {
			if selector, err := api.ParseSelector(w.Sites); err == nil {
				one.Selector = selector
			}
		}
		if w.Bake > 0 {
			one.Bake = &metav1.Duration{Duration: w.Bake}
		}
		out.Spec.Waves = append(out.Spec.Waves, one)
	}
	return out
}

// loadMembers reads which sites a rollout is for.
func (w *rollouts) loadMembers(ctx context.Context, r *rolling) error {
	body, err := w.p.sites.Object(ctx, sites.KindWaves, r.name)
	if errors.Is(err, sites.ErrNotFound) {
		r.wave = map[string]int{}
		return nil // all sites are late
	}
	var m membership
	if err == nil {
		err = json.Unmarshal(body, &m)
	}
	if err != nil {
		return fmt.Errorf("read the waves of rollout %s: %w", r.name, err)
	}
	if m.Begin != nil && r.status.State == "" {
		r.status = statusFrom(*m.Begin)
	}
	r.failed, r.from = m.Failed, m.From
	r.members, r.wave, r.changed = m.Members, make(map[string]int, len(m.Members)), map[string]bool{}
	for _, app := range m.Changed {
		r.changed[app] = true
	}
	at := 0
	for wave, n := range m.Waves {
		end := min(at+n, len(m.Members))
		for _, name := range m.Members[at:end] {
			r.wave[name] = wave
		}
		at = end
	}
	return nil
}

// emptyWaves warns of waves that choose sites and find none: the name of a cohort or a label may be wrong, and nobody would try the release out.
func (c *course) emptyWaves(apps string) (warnings []string) {
	taken := slices.Collect(maps.Values(c.wave))
	for i, w := range c.strategy.AllWaves() {
		if w.Cohort+w.Sites != "" && !slices.Contains(taken, i) {
			waits := ""
			if w.Approval && slices.ContainsFunc(taken, func(wave int) bool { return wave > i }) {
				waits = ", and waits for your approval"
			}
			warnings = append(warnings, fmt.Sprintf("wave %s takes no site%s: none of %s gets anything new of %s", cmp.Or(w.Name, fmt.Sprint(i+1)), waits, cmp.Or(w.Cohort, w.Sites), apps))
		}
	}
	return warnings
}

// mostNamed is how many apps the plan names of a rollout.
const mostNamed = 4

// printWaves writes the waves of a plan, and what stays as it is.
func printWaves(out io.Writer, all []*course) {
	for _, c := range all {
		if c.ahead > 0 {
			fmt.Fprintf(out, "\nwarning: %d sites have what was released after the backup that this hub was restored from. This release takes its place: push that again first, if it was good\n", c.ahead)
		}
		if c.unsure > 0 {
			fmt.Fprintf(out, "\nwarning: %d sites cannot be reached, and may have what was released after the backup that this hub was restored from. They get this release in its waves; to see first what they have, wait until they are back\n", c.unsure)
		}
	}
	for _, c := range all {
		if c.stopped == nil {
			continue
		}
		for _, app := range c.apps {
			fmt.Fprintf(out, "\n%s stays at %s: %s\n", app, cmp.Or(c.stopped.spec.Undo, c.stopped.previous, "what sites have"), whyStopped(c.stopped))
		}
	}
	for _, c := range all {
		if c.from != nil {
			fmt.Fprintf(out, "\n%s goes on as in %s: %s\n", strings.Join(slices.Sorted(maps.Keys(c.changed)), ", "), c.from.name, cmp.Or(c.from.status.Message, "it has just begun"))
			if c.more > 0 {
				fmt.Fprintf(out, "it is now for %d more sites, which get it in the last wave\n", c.more)
			}
		}
	}
	busy := slices.DeleteFunc(slices.Clone(all), func(c *course) bool { return len(c.members) == 0 || c.stopped != nil || c.from != nil })
	if len(busy) == 0 {
		return
	}
	fmt.Fprintln(out)
	tw := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "WAVE\tSITES\tAT ONCE\tTHEN\tAPPS")
	var empty []string
	for _, c := range busy {
		apps := strings.Join(slices.Sorted(maps.Keys(c.changed)), ", ")
		if len(c.changed) > mostNamed {
			apps = fmt.Sprintf("%d apps", len(c.changed))
		}
		count := map[int]int{}
		for _, wave := range c.wave {
			count[wave]++
		}
		for i, w := range c.strategy.AllWaves() {
			atOnce := cmp.Or(w.AtOnce, c.strategy.AtOnce)
			text := "all"
			if atOnce > 0 {
				text = fmt.Sprint(atOnce)
			}
			var then []string
			if w.Bake > 0 {
				then = append(then, "bake "+w.Bake.String())
			}
			if w.Approval {
				then = append(then, "approval")
			}
			fmt.Fprintf(tw, "%s\t%d\t%s\t%s\t%s\n", cmp.Or(w.Name, fmt.Sprint(i+1)), count[i], text, cmp.Or(strings.Join(then, ", "), "-"), apps)
		}
		if h := c.strategy.Halt; h.FailedPercent > 0 {
			fmt.Fprintf(tw, "\t\t\t\thalts at %d %% failed\n", h.FailedPercent)
		}
		empty = append(empty, c.emptyWaves(apps)...)
	}
	_ = tw.Flush() // what cannot be written is not read either
	for _, text := range empty {
		fmt.Fprintf(out, "warning: %s\n", text)
	}
}
