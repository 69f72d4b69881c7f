package failover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/failover/podfreezer"
)

// KeepAnnotation with the value "keep" on a pod says that it goes on while its node is cut off, although it may run elsewhere, too.
const KeepAnnotation = "atoll.dev/when-cut-off"

const (
	contactEvery = time.Second
	// clockSlack covers clocks that run at different rates.
	clockSlack = 50 * time.Millisecond
)

// FenceConfig is what a Fence needs.
type FenceConfig struct {
	Node   string
	Client kubernetes.Interface
	// Contact returns nil when a majority of the datastore group has heard of this node after the call was made: a linearizable read.
	Contact func(ctx context.Context) error
	// Alone tells that the other servers are no majority without this node, by what is known of them: some are dead already, or there are
	// none. Then nobody could give this node's pods away, and it takes its promise back. Nil: they always are one.
	Alone func() bool
	// Released is a file that is there while the promise is taken back, so that a node that starts again without contact knows it. Empty: it
	// is never taken back.
	Released string
	// Movable lists pods on a node that the site may run elsewhere under the same identity: see Movable.
	Movable func(node string) ([]types.UID, error)
	Freezer Freezer
	// Quick reports whether the site wants quick failover, and all its servers know it. Nil: never.
	Quick func() bool
}

// Freezer stops all processes of a pod and lets them go on; Cgroups is one.
type Freezer interface {
	Usable() error // nil when pods can be frozen on this machine
	Freeze(pod types.UID) error
	Thaw(pod types.UID) error
	Kill(pod types.UID) error // leaves it frozen
	Frozen() ([]types.UID, error)
}

// Cgroups freezes pods by their control group. Its field Root is the kubelet's, and /sys/fs/cgroup when empty.
type Cgroups = podfreezer.Cgroups

// Fence keeps the promise of one node. It runs on every node, servers first of all.
type Fence struct {
	cfg FenceConfig
	log *slog.Logger

	tightened chan struct{} // tells enforce of a shorter promise

	mu sync.Mutex // also orders freezing and thawing
	fenceState
}

// fenceState is what the goroutines of a Fence share. Times are monotonic.
type fenceState struct {
	contact time.Time // the last question that the datastore's leader has answered was sent then
	beat    time.Time // likewise for heartbeats and a majority of the voters
	steady  time.Time // since then no gap in the heartbeats has been long enough for a takeover

	obeyed   time.Duration // the promise that this node goes by; 0 unless the Fence runs
	released bool          // the promise is taken back: the group has said so, and so says the file

	cutAt  time.Time // zero while the pods run
	backAt time.Time // zero unless the leases are renewed again, and the pods still frozen
	frozen int
	// doubt is set while frozen pods may have successors, so that only the API can say which of them go on.
	doubt  bool
	doubts int // counts each new reason for it
}

// NewFence makes the component.
func NewFence(cfg FenceConfig, log *slog.Logger) *Fence {
	return &Fence{cfg: cfg, log: log.With("component", "fence"), tightened: make(chan struct{}, 1)}
}

// Name implements run.Component.
func (*Fence) Name() string { return "fence" }

// Problems returns what a person should know.
func (f *Fence) Problems() []error {
	f.mu.Lock()
	defer f.mu.Unlock()
	const try = "check this server's cable, and that the other servers run; `atoll status` on one of them says more"
	switch {
	case f.frozen > 0:
		return []error{remedy.Wrap(fmt.Errorf("%d pods of StatefulSets or with replicated volumes are paused: the other servers were lost at once, so they may be well and run these pods; all other pods of this node go on", f.frozen), try)}
	case !f.cutAt.IsZero() && f.released:
		return []error{remedy.Wrap(errors.New("the other servers are out of reach; all pods of this node go on, because the others were too few before to run them elsewhere"), try)}
	}
	return nil
}

// Run implements run.Component.
func (f *Fence) Run(ctx context.Context, ready func()) error {
	ready()
	if err := f.cfg.Freezer.Usable(); err != nil {
		f.log.Warn("this node cannot fence itself, so its stateful pods stay with it when it is silent", "err", err)
		<-ctx.Done()
		return nil
	}
	_, err := os.Stat(f.cfg.Released)
	f.mu.Lock()
	f.fenceState = fenceState{contact: time.Now(), obeyed: patient.promise, released: err == nil, doubt: true}
	f.mu.Unlock()
	// Only this goroutine waits for the API, so that a slow request delays neither a question nor a freeze.
	var wg sync.WaitGroup
	defer wg.Wait()
	answered := make(chan struct{}, 1)
	wg.Go(func() { f.ask(ctx, answered) })
	wg.Go(func() { f.watch(ctx) })
	p := promiser{Fence: f}
	for loop.WaitUntil(ctx, answered, nil) {
		if err := errors.Join(p.reconcile(ctx), f.resume(ctx)); err != nil && ctx.Err() == nil {
			f.log.Debug("the promise and the paused pods of this node are as before", "err", err)
		}
	}
	p.relax(context.WithoutCancel(ctx))
	return nil
}

// ask sends questions to the majority. They overlap, so that a lost one costs an interval and not its timeout.
func (f *Fence) ask(ctx context.Context, answered chan struct{}) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for range loop.NowAndEvery(ctx, contactEvery) {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 4*contactEvery)
			defer cancel()
			if sent := time.Now(); f.cfg.Contact(ctx) == nil {
				f.renew(&f.contact, sent)
				loop.Wake(answered)
			}
		})
	}
}

// Renew is heartbeat.Config.Renew.
func (f *Fence) Renew(sent time.Time) { f.renew(&f.beat, sent) }

func (f *Fence) renew(lease *time.Time, sent time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.obeyed == 0 || !sent.After(*lease) {
		return
	}
	f.enforce() // after a stall of this process, the answer may overtake the timer
	if lease == &f.beat && f.beatsBroken() {
		f.steady = time.Now()
	}
	*lease = sent
	f.enforce()
}

// beatsBroken reports whether the voters may have missed this server's heartbeats for long enough to give it up.
func (s *fenceState) beatsBroken() bool {
	return time.Since(s.beat) >= quick.promise+quick.margin-clockSlack
}

// Steady reports whether the site wants quick failover, and this server's heartbeats have been answered for a minute.
func (f *Fence) Steady() bool {
	s := f.snapshot()
	return f.cfg.Quick != nil && f.cfg.Quick() && s.isSteady()
}

// Heard reports whether a majority of the voters has answered this server's heartbeats just now.
func (f *Fence) Heard() bool {
	s := f.snapshot()
	return !s.beatsBroken()
}

func (s *fenceState) isSteady() bool { return !s.beatsBroken() && time.Since(s.steady) >= steadyAfter }

// watch keeps the promise, on a timer of its own.
func (f *Fence) watch(ctx context.Context) {
	for {
		f.mu.Lock()
		left := f.enforce()
		f.mu.Unlock()
		if left <= 0 {
			left = time.Second // a pod may start meanwhile
		}
		if !loop.WaitUntil(ctx, f.tightened, time.After(left)) {
			return
		}
	}
}

// enforce freezes the pods once a lease has run out. If it is renewed before anybody can have given the server up, they
// go on at once. It returns how long they may run without a renewal. The caller holds mu.
func (f *Fence) enforce() (left time.Duration) {
	left = patient.promise - time.Since(f.contact)
	doubt := left <= 0
	if f.obeyed == quick.promise {
		left, doubt = min(left, quick.promise-time.Since(f.beat)), doubt || f.beatsBroken()
	}
	if doubt {
		f.doubt = true
		f.doubts++
	}
	switch {
	case left <= 0:
		f.cutOff()
	case f.cutAt.IsZero():
	case !f.doubt:
		frozen, err := f.cfg.Freezer.Frozen()
		f.doubt = err != nil || f.thaw(frozen) != nil
	case f.backAt.IsZero():
		f.backAt = time.Now()
	}
	return left
}

func (f *Fence) cutOff() {
	if !f.released {
		f.freeze()
	}
	if f.backAt = (time.Time{}); !f.cutAt.IsZero() {
		return
	}
	if f.cutAt = time.Now(); f.released {
		f.log.Warn("this node has lost contact; its pods go on, because the others are no majority without it")
	} else {
		f.log.Warn("this node is cut off: pods that may run elsewhere are paused", "pods", f.frozen, "after", f.obeyed)
	}
}

// thaw lets pods go on. The caller holds mu.
func (f *Fence) thaw(pods []types.UID) error {
	for _, uid := range pods {
		if err := f.cfg.Freezer.Thaw(uid); err != nil {
			f.log.Warn("pod cannot go on", "uid", uid, "err", err)
			return err
		}
		f.log.Info("pod goes on", "uid", uid)
	}
	if !f.cutAt.IsZero() {
		f.log.Info("this node is in contact again", "paused", time.Since(f.cutAt).Round(time.Millisecond))
	}
	f.cutAt, f.backAt, f.frozen = time.Time{}, time.Time{}, 0
	return nil
}

// freeze stops everything that may run elsewhere. The caller holds mu.
func (f *Fence) freeze() {
	pods, err := f.cfg.Movable(f.cfg.Node)
	if err != nil {
		f.log.Warn("pods to pause are not known", "err", err)
		return
	}
	f.frozen = 0
	for _, uid := range pods {
		if err := f.cfg.Freezer.Freeze(uid); err != nil {
			f.log.Warn("pod is not paused", "uid", uid, "err", err)
			continue
		}
		f.frozen++
	}
}
