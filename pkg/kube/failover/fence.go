package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/atollhq/atoll/pkg/atomicfile"
	"github.com/atollhq/atoll/pkg/remedy"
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
}

// Freezer stops all processes of a pod and lets them go on; Cgroups is one.
type Freezer interface {
	Usable() error // nil when pods can be frozen on this machine
	Freeze(pod types.UID) error
	Thaw(pod types.UID) error
	Kill(pod types.UID) error // leaves it frozen
	Frozen() ([]types.UID, error)
}

// Fence keeps the promise of one node. It runs on every node, servers first of all.
type Fence struct {
	cfg FenceConfig
	log *slog.Logger

	mu     sync.Mutex
	frozen int
	spared bool // cut off, but nothing is paused: the promise was taken back
}

// NewFence makes the component.
func NewFence(cfg FenceConfig, log *slog.Logger) *Fence {
	return &Fence{cfg: cfg, log: log.With("component", "fence")}
}

// Name implements run.Component.
func (*Fence) Name() string { return "fence" }

// Problems returns what a person should know.
func (f *Fence) Problems() []error {
	f.mu.Lock()
	defer f.mu.Unlock()
	const try = "switch the other servers on, or repair the network of this node; if they are lost for good, run `atoll member recover --last-survivor --yes --restart` here"
	switch {
	case f.frozen > 0:
		return []error{remedy.Wrap(fmt.Errorf("%d pods of StatefulSets are paused: the other servers were lost at once, so they may be well and run these pods; all other pods of this node go on", f.frozen), try)}
	case f.spared:
		return []error{remedy.Wrap(errors.New("the other servers are out of reach; all pods of this node go on, because the others were too few before to run them elsewhere"), try)}
	}
	return nil
}

// Run implements run.Component.
func (f *Fence) Run(ctx context.Context, ready func()) error {
	ready()
	if err := f.cfg.Freezer.Usable(); err != nil {
		f.log.Warn("this node cannot fence itself, so its StatefulSet pods stay with it when it is silent", "err", err)
		<-ctx.Done()
		return nil
	}
	w := &watch{Fence: f, last: time.Now(), answers: make(chan time.Time, 1)}
	if f.cfg.Released != "" {
		_, err := os.Stat(f.cfg.Released)
		w.released = err == nil
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		w.ask(ctx, &wg)
		w.round(ctx)
		select {
		case <-ctx.Done():
			return nil
		case sent := <-w.answers:
			w.contact(ctx, sent)
		case <-ticker.C:
		}
	}
}

// watch is what the goroutine of Run knows. Times are monotonic.
type watch struct {
	*Fence
	last     time.Time // the last question that was answered was sent then
	since    time.Time // answers have come without a break since then; zero: they do not
	asked    time.Time
	asking   bool
	promised bool
	released bool // the promise is taken back: the group has said so, and so says the file
	cut      bool
	answers  chan time.Time // of the question under way: when it was sent, or zero when it failed
}

func (w *watch) ask(ctx context.Context, wg *sync.WaitGroup) {
	if w.asking || time.Since(w.asked) < contactEvery {
		return
	}
	w.asking, w.asked = true, time.Now()
	wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, 2*contactEvery)
		defer cancel()
		sent := time.Now()
		if w.cfg.Contact(ctx) != nil {
			sent = time.Time{}
		}
		w.answers <- sent // has room: one question at a time
	})
}

func (w *watch) contact(ctx context.Context, sent time.Time) {
	w.asking = false
	if sent.IsZero() {
		w.since = time.Time{}
		return
	}
	if w.last = sent; w.since.IsZero() {
		w.since = sent
	}
	var err error
	switch alone := w.cfg.Alone != nil && w.cfg.Released != "" && w.cfg.Alone(); {
	case alone && !w.released:
		err = w.release(ctx)
	case !alone && !w.promised:
		err = w.promise(ctx)
	}
	if err != nil && ctx.Err() == nil {
		w.log.Debug("the promise of this node is as before", "err", err)
	}
}

// promise tells the Controllers of all servers. It holds here before anybody hears of it.
func (w *watch) promise(ctx context.Context) error {
	if w.released {
		if err := os.Remove(w.cfg.Released); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := atomicfile.SyncDir(filepath.Dir(w.cfg.Released)); err != nil {
			return err
		}
		w.released = false
	}
	if err := w.annotate(ctx, FreezeAfter.String()); err != nil {
		return err
	}
	w.promised = true
	return nil
}

// release takes the promise back. It holds here until the group has agreed: whoever has a majority later knows that nothing of this
// node may be moved.
func (w *watch) release(ctx context.Context) error {
	w.promised = false // nobody knows what becomes of a write that fails
	if err := w.annotate(ctx, nil); err != nil {
		return err
	}
	if err := atomicfile.Write(w.cfg.Released, []byte("what runs here stays here\n"), 0o600); err != nil {
		return err
	}
	w.released = true
	return nil
}

// annotate sets the promise in the Node object; nil removes it.
func (w *watch) annotate(ctx context.Context, promise any) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": map[string]any{PromiseAnnotation: promise}}})
	if err != nil {
		return err
	}
	_, err = w.cfg.Client.CoreV1().Nodes().Patch(ctx, w.cfg.Node, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}

func (w *watch) round(ctx context.Context) {
	switch {
	case time.Since(w.last) >= FreezeAfter && w.released:
		if !w.cut {
			w.log.Warn("this node has lost contact; its pods go on, because the others are no majority without it")
		}
		w.cut = true
		w.note(0)
	case time.Since(w.last) >= FreezeAfter:
		if !w.cut {
			w.log.Warn("this node is cut off: pods that may run elsewhere are paused")
		}
		w.cut = true
		w.freeze()
	case !w.since.IsZero() && time.Since(w.since) >= thawAfter:
		w.cut = false
		w.thaw(ctx)
	}
}

// freeze stops everything that may run elsewhere; again and again, because a pod may start meanwhile.
func (w *watch) freeze() {
	pods, err := w.cfg.Movable(w.cfg.Node)
	if err != nil {
		w.log.Warn("pods to pause are not known", "err", err)
		return
	}
	frozen := 0
	for _, uid := range pods {
		if err := w.cfg.Freezer.Freeze(uid); err != nil {
			w.log.Warn("pod is not paused", "uid", uid, "err", err)
			continue
		}
		frozen++
	}
	w.note(frozen)
}

// thaw lets those go on that are still this node's by what the API says now. The others must not run again: the kubelet, which
// would give them half a minute to end in good order, only clears up.
func (w *watch) thaw(ctx context.Context) {
	frozen, err := w.cfg.Freezer.Frozen()
	if err != nil || len(frozen) == 0 {
		w.note(0)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	list, err := w.cfg.Client.CoreV1().Pods(metav1.NamespaceAll).List(ctx, metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", w.cfg.Node).String()})
	if err != nil {
		return // next time
	}
	ours := map[types.UID]bool{}
	for _, p := range list.Items {
		ours[p.UID] = p.Spec.NodeName == w.cfg.Node && p.DeletionTimestamp == nil
	}
	left := 0
	for _, uid := range frozen {
		if !ours[uid] {
			w.log.Info("pod runs elsewhere by now, ending it here", "uid", uid)
			if err := w.cfg.Freezer.Kill(uid); err != nil {
				w.log.Warn("pod is not ended, it stays paused", "uid", uid, "err", err)
			}
			left++
			continue
		}
		if err := w.cfg.Freezer.Thaw(uid); err != nil {
			w.log.Warn("pod cannot go on", "uid", uid, "err", err)
			left++
		} else {
			w.log.Info("pod goes on", "uid", uid)
		}
	}
	w.note(left)
}

func (w *watch) note(frozen int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.frozen, w.spared = frozen, w.cut && w.released
}

// Movable returns a function that lists the pods of a node that the site may run elsewhere under the same identity: those of
// StatefulSets whose volumes do not tie them to the node. The listers may be cut off from the API; what they knew last counts.
func Movable(pods corelisters.PodLister, claims corelisters.PersistentVolumeClaimLister, volumes corelisters.PersistentVolumeLister) func(node string) ([]types.UID, error) {
	return func(node string) ([]types.UID, error) {
		all, err := pods.List(labels.Everything())
		if err != nil {
			return nil, err
		}
		found := map[types.UID]bool{}
		for _, p := range all {
			if p.Spec.NodeName == node && ofStatefulSet(p) && p.Annotations[KeepAnnotation] != "keep" && !tied(p, claims, volumes) {
				found[p.UID] = true
			}
		}
		return slices.Sorted(maps.Keys(found)), nil
	}
}

func ofStatefulSet(p *corev1.Pod) bool {
	owner := metav1.GetControllerOf(p)
	return owner != nil && owner.Kind == "StatefulSet"
}

// tied tells whether a volume of the pod exists on some nodes only, such as local storage: the site cannot start it elsewhere.
func tied(p *corev1.Pod, claims corelisters.PersistentVolumeClaimLister, volumes corelisters.PersistentVolumeLister) bool {
	for _, v := range p.Spec.Volumes {
		if v.PersistentVolumeClaim == nil {
			continue
		}
		claim, err := claims.PersistentVolumeClaims(p.Namespace).Get(v.PersistentVolumeClaim.ClaimName)
		if err != nil {
			continue
		}
		volume, err := volumes.Get(claim.Spec.VolumeName)
		if err == nil && volume.Spec.NodeAffinity != nil && volume.Spec.NodeAffinity.Required != nil && oneNode(volume.Spec.NodeAffinity.Required) {
			return true
		}
	}
	return false
}

// oneNode tells whether a selector names a single host, as those of local volumes do. A zone has several.
func oneNode(s *corev1.NodeSelector) bool {
	for _, term := range s.NodeSelectorTerms {
		names := slices.ContainsFunc(append(slices.Clone(term.MatchExpressions), term.MatchFields...), func(r corev1.NodeSelectorRequirement) bool {
			return r.Operator == corev1.NodeSelectorOpIn && len(r.Values) == 1 && (r.Key == corev1.LabelHostname || r.Key == "metadata.name")
		})
		if !names {
			return false
		}
	}
	return len(s.NodeSelectorTerms) == 1
}
