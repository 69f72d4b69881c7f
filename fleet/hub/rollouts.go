package hub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/objects"
	"github.com/atollhq/atoll/fleet/rollout"
	"github.com/atollhq/atoll/fleet/sites"
)

// rollouts carries out what package rollout decides. The rollouts of the newest release are the ones that go on; older ones are history, which
// says what was approved.
//
// What it needs after a crash is in the objects (what people want, which wave, until when it bakes), in the rows of sites (what each was told and
// said) and in one row for each rollout (which sites it is for). In memory is a copy of that, which follows the feed of changes.
type rollouts struct {
	p     *parts
	wakes chan struct{}

	dirtyMu sync.Mutex
	dirty   map[string]bool
	reload  bool // everything, the objects too

	mu      sync.Mutex
	history []*rolling // by release, the newest first; the rollout of all other apps of a release after those of single ones
	active  []*rolling // those of the newest release
	seats   map[string]*seat
	legacy  string // the newest release that is older than all rollouts: a hub of before gave each to all sites
	loaded  bool
	looks   duration // looks at everything, with what was read and written
	decided duration // of those, deciding alone
}

// duration counts how often something was done, and how long it took.
type duration struct {
	count        int64
	sum, longest time.Duration
}

func (d *duration) add(t time.Duration) {
	d.count++
	d.sum += t
	d.longest = max(d.longest, t)
}

// rolling is a rollout in memory.
type rolling struct {
	name     string
	number   int64
	spec     api.RolloutSpec
	policy   rollout.Policy
	status   rollout.Status
	previous string
	by       string

	named   map[string]bool   // apps that other rollouts of the release bring; for the one of all others
	back    map[string]string // apps that go back to another release than the others when it is undone
	members []string          // in the order in which they are told
	wave    map[string]int
	changed map[string]bool     // apps of which some member gets another bundle or other values
	failed  map[string][]string // apps that had failed before, by site
	from    []string            // rollouts that brought the same and that this one goes on from, the last first

	written   string // status as it was written last
	writtenAt time.Time
}

// seat is a site in memory: how it does with each of the active rollouts.
type seat struct {
	release   string
	apart     map[string]string
	reachable bool
	since     time.Time
	held      bool
	unheard   bool // it has not said that it knows what it was told last
	ahead     bool // it is there, and has something newer than it was told: the hub was restored from a backup
	toldAt    time.Time
	asked     bool    // that it be told what is approved
	stands    []stand // by index of active
}

type stand struct {
	told    bool
	busy    bool // with what it was told before
	verdict rollout.Verdict
	judging bool
	other   bool      // it has no app that the rollout brings
	given   time.Time // rollout.Site.Given
}

func newRollouts(p *parts) *rollouts {
	return &rollouts{p: p, wakes: make(chan struct{}, 1), dirty: map[string]bool{}, seats: map[string]*seat{}}
}

// touch asks for a look at sites.
func (w *rollouts) touch(names ...string) {
	w.dirtyMu.Lock()
	for _, n := range names {
		w.dirty[n] = true
	}
	w.dirtyMu.Unlock()
	w.wake()
}

// again asks for everything to be read again: there is another release.
func (w *rollouts) again() {
	w.dirtyMu.Lock()
	w.reload = true
	w.dirtyMu.Unlock()
	w.wake()
}

func (w *rollouts) wake() {
	select {
	case w.wakes <- struct{}{}:
	default:
	}
}

const (
	// lookApart is the shortest time between two looks: what comes at once is decided on at once.
	lookApart  = 200 * time.Millisecond
	lookAtMost = 30 * time.Second
	// restMost bounds the pause after a look that took long: a person who holds a rollout does not wait for it.
	restMost = time.Second
)

// run follows sites and rollouts until ctx ends.
func (w *rollouts) run(ctx context.Context, ready func()) error {
	client := w.p.objects
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w.mu.Lock() // what was approved while another hub led is not known until it is read
	w.history, w.active, w.seats, w.loaded = nil, nil, map[string]*seat{}, false
	w.mu.Unlock()
	factory := dynamicinformer.NewDynamicSharedInformerFactory(client, 0)
	informer := factory.ForResource(objects.Rollouts).Informer()
	// Only to be woken: what counts is read when it is needed, so that it is never older than what was written.
	if _, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		UpdateFunc: func(before, after any) {
			if generationOf(before) != generationOf(after) {
				w.wake()
			}
		},
		DeleteFunc: func(any) { w.again() },
	}); err != nil {
		return err
	}
	factory.Start(ctx.Done())
	defer factory.Shutdown()
	w.again()
	wg.Go(func() { w.follow(ctx) })
	ready()
	pause := lookApart
	for {
		began := time.Now()
		next, err := w.look(ctx, client)
		took := time.Since(began)
		w.mu.Lock()
		w.looks.add(took)
		w.mu.Unlock()
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			w.p.log.Warn("rollouts are behind", "err", err)
			pause = min(2*pause, 10*time.Second)
			next = time.Now().Add(pause)
		default:
			pause = lookApart
		}
		if !w.await(ctx, max(pause, min(took, restMost)), next) {
			return nil
		}
	}
}

// await waits at least a while, and then until something happens or it is time.
func (w *rollouts) await(ctx context.Context, least time.Duration, next time.Time) bool {
	if !sleep(ctx, least) {
		return false
	}
	wait := lookAtMost
	if !next.IsZero() {
		wait = min(max(time.Until(next), 0), lookAtMost)
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-w.wakes:
	case <-timer.C:
	}
	return true
}

func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func generationOf(o any) int64 {
	if u, ok := o.(*unstructured.Unstructured); ok {
		return u.GetGeneration()
	}
	return 0
}

// follow notes which sites have changed.
func (w *rollouts) follow(ctx context.Context) {
	for ctx.Err() == nil {
		changes, err := w.p.sites.Watch(w.p.sites.Seen())
		if err != nil {
			sleep(ctx, time.Second)
			continue
		}
		w.again() // what happened before
		w.followOne(ctx, changes)
		changes.Stop()
	}
}

func (w *rollouts) followOne(ctx context.Context, changes *sites.Watcher) {
	for {
		select {
		case <-ctx.Done():
			return
		case e, ok := <-changes.Events():
			if !ok {
				return
			}
			w.touch(e.Site.Name)
		}
	}
}

// look is one look at everything: it reads what has changed, decides, and acts.
func (w *rollouts) look(ctx context.Context, client *objects.Client) (next time.Time, err error) {
	w.dirtyMu.Lock()
	dirty, reload := w.dirty, w.reload
	w.dirty, w.reload = map[string]bool{}, false
	w.dirtyMu.Unlock()
	defer func() {
		if err != nil { // it is looked at again
			w.dirtyMu.Lock()
			maps.Copy(w.dirty, dirty)
			w.reload = w.reload || reload
			w.dirtyMu.Unlock()
		}
	}()
	if reload {
		if err := w.load(ctx, client); err != nil {
			return next, err
		}
		dirty = nil
	}
	if reload || len(dirty) > 0 {
		if err := w.refresh(ctx, dirty); err != nil {
			return next, err
		}
	}
	w.mu.Lock()
	active := slices.Clone(w.active)
	w.mu.Unlock()
	var errs []error
	for i, r := range active {
		at, err := w.step(ctx, client, i, r)
		errs = append(errs, err)
		if !at.IsZero() && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	w.welcome()
	return next, errors.Join(errs...)
}

// read reads all rollouts, the newest first. Those of a release that is not done with making them are left out.
func (w *rollouts) read(ctx context.Context, client *objects.Client) ([]*rolling, error) {
	list, err := client.Resource(objects.Rollouts).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("read the rollouts: %w", err)
	}
	var history []*rolling
	newest := int64(0)
	named := map[int64]map[string]bool{} // by release
	for i := range list.Items {
		r, err := rollingOf(&list.Items[i])
		if err != nil {
			return nil, err
		}
		if r == nil {
			continue // somebody's own: it is of no release that there is
		}
		r.policy = w.policyOf(r)
		if named[r.number] == nil {
			named[r.number] = map[string]bool{}
		}
		r.named = named[r.number]
		for _, app := range r.spec.Apps {
			r.named[app] = true
		}
		history = append(history, r)
		if r.spec.Apps == nil { // the last that is made of those of a release
			newest = max(newest, r.number)
		}
	}
	history = slices.DeleteFunc(history, func(r *rolling) bool { return r.number > newest })
	slices.SortFunc(history, func(a, b *rolling) int {
		return cmp.Or(cmp.Compare(b.number, a.number), cmp.Compare(len(b.spec.Apps), len(a.spec.Apps)), cmp.Compare(a.name, b.name))
	})
	return history, nil
}

// load reads all rollouts, and for which sites the active ones are.
func (w *rollouts) load(ctx context.Context, client *objects.Client) error {
	history, err := w.read(ctx, client)
	if err != nil {
		return err
	}
	var active []*rolling
	newest, oldest := int64(0), int64(0)
	if len(history) > 0 {
		newest, oldest = history[0].number, history[len(history)-1].number
	}
	for _, r := range history {
		if r.number == newest {
			active = append(active, r)
			if err := w.loadMembers(ctx, r); err != nil {
				return err
			}
		}
	}
	legacy := w.p.releases.newestBefore(oldest)
	w.mu.Lock()
	w.history, w.active, w.legacy, w.loaded = history, active, legacy, true
	for _, r := range slices.Backward(history) { // from the oldest: what was approved before is known by then
		r.back = w.backOf(r)
	}
	for _, r := range active {
		if r.previous == "" {
			r.previous = w.approvedBefore(r)
		}
	}
	w.mu.Unlock()
	for _, r := range history {
		if r.number < newest && !r.status.State.Final() {
			w.supersede(ctx, client, r, newest)
		}
	}
	w.forget(ctx, client, history, newest)
	return nil
}

// needed are the releases whose rollouts say what is approved.
func (w *rollouts) needed() map[string]bool {
	out := map[string]bool{w.approvedOf("", 0): true}
	for _, r := range w.history {
		for _, app := range r.spec.Apps {
			out[w.approvedOf(app, 0)] = true
		}
	}
	return out
}

// keepRollouts is of how many releases, the newest, rollouts are kept; and those that say what is approved.
const keepRollouts = 100

// forget removes rollouts that nobody asks for any more. What it does not get done is left for the next time.
func (w *rollouts) forget(ctx context.Context, client *objects.Client, history []*rolling, newest int64) {
	if len(history) == 0 || history[len(history)-1].number > newest-keepRollouts {
		return
	}
	w.mu.Lock()
	needed := w.needed()
	w.mu.Unlock()
	for _, r := range history {
		if r.number > newest-keepRollouts || needed[r.spec.Release] {
			continue
		}
		err := w.p.sites.DeleteObject(ctx, sites.KindWaves, r.name)
		if err == nil || errors.Is(err, sites.ErrNotFound) {
			err = client.Resource(objects.Rollouts).Delete(ctx, r.name, metav1.DeleteOptions{})
		}
		if err != nil && ctx.Err() == nil {
			w.p.log.Debug("an old rollout stays for now", "rollout", r.name, "err", err)
		}
	}
}

// supersede notes that an older rollout is over.
func (w *rollouts) supersede(ctx context.Context, client *objects.Client, r *rolling, newest int64) {
	r.status.State, r.status.Since = rollout.Superseded, time.Now()
	r.status.Message = fmt.Sprintf("%s has taken over", releaseNameOf(newest))
	if err := w.write(ctx, client, r, true); err != nil && ctx.Err() == nil {
		w.p.log.Warn("a rollout is not noted as superseded", "rollout", r.name, "err", err)
	}
}

func releaseNameOf(number int64) string { return fmt.Sprintf("r-%06d", number) }

func numberOf(release string) (n int64, ok bool) {
	_, err := fmt.Sscanf(release, "r-%d", &n)
	return n, err == nil && releaseNameOf(n) == release
}

// rollingOf reads an object; nil when it is none of the hub's.
func rollingOf(o *unstructured.Unstructured) (*rolling, error) {
	var object api.Rollout
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &object); err != nil {
		return nil, fmt.Errorf("read rollout %s: %w", o.GetName(), err)
	}
	number, ok := numberOf(object.Spec.Release)
	if !ok || object.Labels[labelMade] == "" {
		return nil, nil //nolint:nilnil // there is nothing wrong with it
	}
	r := &rolling{name: object.Name, number: number, spec: object.Spec, status: statusFrom(object.Status), previous: object.Status.Previous, by: object.Annotations[noteBy]}
	r.policy = policyOf(object.Spec, r.status.State)
	return r, nil
}

// labelMade marks rollouts that the hub made; its value is the release.
const labelMade = "fleet.atoll.dev/release"

// covers tells whether the rollout brings an app.
func (r *rolling) covers(app string) bool {
	if r.spec.Apps == nil {
		return !r.named[app]
	}
	return slices.Contains(r.spec.Apps, app)
}

// target is the release that sites of the rollout are to have.
func (r *rolling) target() string {
	if r.policy.Undo {
		return r.spec.Undo
	}
	return r.spec.Release
}

// targetOf is the release of one app. To go back to a release is to go back to what was approved when it was the newest, not to what was halted in it.
func (r *rolling) targetOf(app string) string {
	if at, ok := r.back[app]; ok {
		return at
	}
	return r.target()
}

// refresh reads sites again: those that are dirty, or all.
func (w *rollouts) refresh(ctx context.Context, dirty map[string]bool) error {
	seats := map[string]*seat{}
	w.mu.Lock()
	active := slices.Clone(w.active)
	w.mu.Unlock()
	err := w.p.sites.EachSeat(ctx, dirty, func(s *sites.Seat) { seats[s.Site] = seatOf(s, active) })
	if err != nil {
		return fmt.Errorf("read the sites: %w", err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if dirty == nil {
		w.seats = seats
		return nil
	}
	for name := range dirty {
		if s := seats[name]; s != nil {
			w.seats[name] = s
		} else {
			delete(w.seats, name)
		}
	}
	return nil
}

func seatOf(s *sites.Seat, active []*rolling) *seat {
	out := &seat{
		release: s.Release, apart: s.Apart, reachable: s.Phase == api.PhaseConnected, since: s.Since,
		held: s.Suspend || s.Pin != "" || s.Phase == api.PhaseRevoked, unheard: s.Accepted < s.Generation, ahead: isAhead(s) && s.Phase == api.PhaseConnected, toldAt: s.ToldAt, stands: make([]stand, len(active)),
	}
	for i, r := range active {
		r := r.asKnownTo(s)
		told := r.toldBy(s.Release, s.Apart)
		out.stands[i] = stand{told, !told && r.busy(s), r.verdict(s), r.judging(s), !r.isAbout(s), r.given(s)}
	}
	return out
}

// toldBy tells whether a site that was told these releases was told the rollout's.
func (r *rolling) toldBy(release string, apart map[string]string) bool {
	at := want{release: release, apart: apart}
	if r.spec.Apps != nil {
		return !slices.ContainsFunc(r.spec.Apps, func(app string) bool { return at.of(app) != r.targetOf(app) })
	}
	if release != r.target() {
		return false
	}
	for _, apps := range []map[string]string{apart, r.back} {
		for app := range apps {
			if r.covers(app) && at.of(app) != r.targetOf(app) {
				return false
			}
		}
	}
	return true
}

// after is what a site was told once it was told this rollout too.
func (r *rolling) after(release string, apart map[string]string) (string, map[string]string) {
	out := map[string]string{}
	if r.spec.Apps == nil {
		for app := range r.named {
			if was := (want{release: release, apart: apart}).of(app); was != r.target() {
				out[app] = was
			}
		}
		for app, to := range r.back {
			if r.covers(app) {
				out[app] = to
			}
		}
		return r.target(), out
	}
	maps.Copy(out, apart)
	for _, app := range r.spec.Apps {
		if out[app] = r.targetOf(app); out[app] == release {
			delete(out, app)
		}
	}
	return release, out
}
