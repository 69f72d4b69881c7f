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

// FreezeAfter is what a node promises: without contact to the majority for so long, it freezes pods that may run elsewhere.
const FreezeAfter = 12 * time.Second

// KeepAnnotation with the value "keep" on a pod says that it goes on while its node is cut off, although it may run elsewhere, too.
const KeepAnnotation = "atoll.dev/when-cut-off"

const (
	contactEvery = 2 * time.Second
	thawAfter    = 5 * time.Second // of contact; longer than a write of the Controller takes that was decided before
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
	state
}

// state is what the goroutines of a Fence share. Times are monotonic.
type state struct {
	last      time.Time     // the last question that was answered was sent then
	since     time.Time     // answers have come without a break since then
	obeyed    time.Duration // the promise that this node goes by
	released  bool          // the promise is taken back: the group has said so, and so says the file
	cutAt     time.Time     // zero once the pods have been resumed
	lapses    int           // counts each time that the promise was found to have run out
	leftovers bool          // frozen pods may remain, of an earlier process or killed ones
	frozen    int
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
	f.state = state{last: time.Now(), obeyed: FreezeAfter, released: err == nil, leftovers: true}
	f.mu.Unlock()
	// Only this goroutine waits for the API, so that a slow request delays neither a question nor a freeze.
	var wg sync.WaitGroup
	defer wg.Wait()
	answered := make(chan struct{}, 1)
	wg.Go(func() { f.ask(ctx, answered) })
	wg.Go(func() { f.enforce(ctx) })
	p := promiser{Fence: f}
	for loop.WaitUntil(ctx, answered, nil) {
		if err := errors.Join(f.resume(ctx), p.reconcile(ctx)); err != nil && ctx.Err() == nil {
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
	for {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 2*contactEvery)
			defer cancel()
			if sent := time.Now(); f.cfg.Contact(ctx) == nil {
				f.noteAnswer(sent)
				loop.Wake(answered)
			}
		})
		every := contactEvery
		if f.quick() {
			every = quickContactEvery
		}
		if !loop.WaitUntil(ctx, nil, time.After(every)) {
			return
		}
	}
}

func (f *Fence) noteAnswer(sent time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.freezeIfDue() // after a stall of this process, the answer may overtake the timer
	if f.since.IsZero() || time.Since(f.last) >= min(f.obeyed, f.longestGap()) {
		f.since = time.Now()
	}
	if sent.After(f.last) {
		f.last = sent
	}
}

// longestGap is the time without an answer that still counts as unbroken contact.
func (f *Fence) longestGap() time.Duration {
	if f.quick() {
		return quickFreezeAfter
	}
	return 3 * contactEvery
}

// enforce keeps the promise, on a timer of its own.
func (f *Fence) enforce(ctx context.Context) {
	for {
		f.mu.Lock()
		left := f.freezeIfDue()
		f.mu.Unlock()
		if left <= 0 {
			left = time.Second // a pod may start meanwhile
		}
		if !loop.WaitUntil(ctx, f.tightened, time.After(left)) {
			return
		}
	}
}

// freezeIfDue returns how long the pods may still run without another answer. The caller holds mu.
func (f *Fence) freezeIfDue() (left time.Duration) {
	if left = f.obeyed - time.Since(f.last); left > 0 {
		return left
	}
	if !f.released {
		f.freeze()
	}
	if f.lapses++; f.cutAt.IsZero() {
		if f.cutAt = time.Now(); f.released {
			f.log.Warn("this node has lost contact; its pods go on, because the others are no majority without it")
		} else {
			f.log.Warn("this node is cut off: pods that may run elsewhere are paused", "pods", f.frozen, "after", f.obeyed)
		}
	}
	return left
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
