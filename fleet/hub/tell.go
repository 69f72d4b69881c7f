package hub

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/util/workqueue"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/sites"
)

// teller sees to it that the sites which are connected here know what they are to run, that their rows say that they are connected, and that the
// sessions of revoked and deleted ones end, whichever hub process changed what. It is level-triggered: an event, a write that failed and a site that
// did not answer all lead to the same comparison of a site's row with its session, again and again until both agree.
type teller struct {
	p    *parts
	work workqueue.TypedRateLimitingInterface[string] // sites to look at

	mu     sync.Mutex
	told   map[string]int64 // generation, by site: one that has heard of it needs no second word
	asking map[string]int   // requests that have arrived whole and wait for this hub, by site
}

const (
	pokeAtOnce   = 512             // nearly all of them wait for lines, not for this machine
	answerAtOnce = 64              // sites; enough to fill the transactions of the database
	pokeWithin   = 5 * time.Second // the first time; then more, for lines that are slow and not dead
	pokeMost     = 40 * time.Second
	lookAgain    = 5 * time.Minute // at most, after failures
)

func newTeller(p *parts) *teller {
	return &teller{p: p, told: map[string]int64{}, asking: map[string]int{}, work: workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[string](time.Second, lookAgain))}
}

// run looks at sites until ctx ends.
func (t *teller) run(ctx context.Context, ready func()) error {
	ready()
	context.AfterFunc(ctx, t.work.ShutDown)
	var looking sync.WaitGroup
	looking.Go(func() { t.lookAtAll(ctx) })
	defer looking.Wait()
	for ctx.Err() == nil {
		changes := t.p.sites.WatchNow()
		// What changed while nobody watched is found by looking at all.
		t.p.releases.sitesChanged()
		for _, s := range t.p.channel.Sessions() {
			t.work.Add(s.Site)
		}
		t.follow(ctx, changes)
		changes.Stop()
	}
	return nil
}

// follow notes which sites to look at. It waits for none of them, or the watcher would fall behind.
func (t *teller) follow(ctx context.Context, changes *sites.Watcher) {
	for {
		var e sites.Event
		var ok bool
		select {
		case <-ctx.Done():
			return
		case e, ok = <-changes.Events():
		}
		if !ok {
			return
		}
		t.p.counts.touch() // another hub may have taken the report
		name, st := e.Site.Name, e.Site.Status
		if !e.Deleted && (e.CapabilityChanged || labelsOrVariablesChanged(e)) {
			t.p.releases.sitesChanged(name)
		}
		if e.Deleted {
			t.p.releases.recountCohorts()
		}
		if (e.Deleted || st.Phase != api.PhaseConnected || st.DesiredGeneration != st.Generation) && t.p.channel.Online(name) {
			t.work.Add(name)
		}
	}
}

func (t *teller) lookAtAll(ctx context.Context) {
	var looks errgroup.Group
	looks.SetLimit(pokeAtOnce)
	defer looks.Wait() //nolint:errcheck // its functions return none
	for {
		name, over := t.work.Get()
		if over {
			return
		}
		t.awaitRoom(ctx, name)
		looks.Go(func() error {
			defer t.work.Done(name)
			err := t.look(ctx, name)
			if err == nil || ctx.Err() != nil {
				t.work.Forget(name)
				return nil
			}
			t.p.log.Debug("a site is looked at again", "site", name, "err", err)
			t.work.AddRateLimited(name)
			return nil
		})
	}
}

// answer counts a request of a site until done is called.
func (t *teller) answer(site string) (done func()) {
	count := func(n int) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.asking[site] += n; t.asking[site] == 0 {
			delete(t.asking, site)
		}
	}
	count(1)
	return func() { count(-1) }
}

func (t *teller) busy() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.asking) >= answerAtOnce
}

// awaitRoom lets the hub answer those who have heard of a release before more do. A poke costs a tenth of what follows it: without this
// thousands of requests wait in memory, run out of time, and come again. It does not wait long, so that sites which flood the hub stop no release.
func (t *teller) awaitRoom(ctx context.Context, name string) {
	row, there := t.p.sites.Remembered(name)
	if !there || row.Status.DesiredGeneration == row.Status.Generation || t.hasHeard(name, row.Status.DesiredGeneration) {
		return
	}
	for range 10 {
		if !t.busy() || !sleep(ctx, 5*time.Millisecond) {
			return
		}
	}
}

// look compares a site's row with its session here, and does what brings both together.
func (t *teller) look(ctx context.Context, name string) error {
	p := t.p
	row, there := p.sites.Remembered(name)
	if !p.channel.Online(name) {
		if there && row.Status.Hub == p.hub.id { // its end could not be noted
			return p.sites.Disconnected(ctx, name, p.hub.id)
		}
		return nil
	}
	if !there || row.Status.Phase == api.PhaseRevoked { // memory is a moment behind the database, and the site may have just enrolled again
		var err error
		row, err = p.sites.Get(ctx, name)
		switch {
		case errors.Is(err, sites.ErrNotFound):
			p.channel.Close(name, "the site was deleted")
			return nil
		case err != nil:
			return err
		case row.Status.Phase == api.PhaseRevoked:
			p.channel.Close(name, "the key of this site was revoked")
			return nil
		}
	}
	// One that is here, and whose row says otherwise, is poked too: it says hello, and its row is put right.
	st := row.Status
	noted := st.Phase == api.PhaseConnected && st.Hub == p.hub.id
	if noted && (st.DesiredGeneration == st.Generation || t.hasHeard(name, st.DesiredGeneration)) {
		return nil
	}
	err := t.poke(ctx, name, st.DesiredGeneration)
	if err == nil {
		t.heard(name, st.DesiredGeneration)
	}
	return err
}

func (t *teller) poke(ctx context.Context, site string, generation int64) error {
	ctx, cancel := context.WithTimeout(ctx, min(pokeMost, pokeWithin<<min(t.work.NumRequeues(site), 10)))
	defer cancel()
	return t.p.channel.Poke(ctx, site, generation)
}

// changed is told that a site has come or gone, and whether that could be noted.
func (t *teller) changed(site string, online bool, err error) {
	if !online {
		t.heard(site, 0)
	}
	if err != nil {
		t.work.AddRateLimited(site)
	}
}

func (t *teller) hasHeard(site string, generation int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.told[site] == generation
}

// heard notes what a site was told; 0 forgets it.
func (t *teller) heard(site string, generation int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if generation == 0 {
		delete(t.told, site)
		return
	}
	t.told[site] = generation
}
