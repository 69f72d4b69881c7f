// Package events writes Kubernetes' warning events into the log spool of the site's leader.
//
// An event's resourceVersion is a revision of the datastore, and rises when the event repeats. The highest one that has
// been spooled is kept in a Lease, where the next leader continues. The spool is written first, so a leader that dies
// between the two writes causes a repeat and not a gap. A site without warnings writes nothing.
package events

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// The rate allows about 5 MB a day before compression, a tenth of the default budget.
	burst, perMinute = 100, 10
	requestTimeout   = 10 * time.Second

	leaseName = "atoll-warning-events"
	markKey   = "telemetry.atoll.dev/spooled-revision"
)

// Config is what a Reader needs.
type Config struct {
	Client kubernetes.Interface // may list and watch events, and keep a Lease in kube-system
	// Wanted reports whether this server leads a site that ships logs.
	Wanted func() bool
	Store  func([]telemetry.Log) error
	// Every is the time between two writes to the spool. Zero means 5 s.
	Every time.Duration
}

// Reader is a run.Component. It watches nothing while it is not wanted.
type Reader struct {
	cfg     Config
	limit   *rate.Limiter
	dropped int       // not reported yet
	noted   time.Time // when drops were last reported
	problem atomic.Pointer[error]
}

// New returns a reader that does nothing until it runs.
func New(cfg Config) *Reader {
	cfg.Every = cmp.Or(cfg.Every, 5*time.Second)
	return &Reader{cfg: cfg, limit: rate.NewLimiter(perMinute/60.0, burst)}
}

// Name implements run.Component.
func (r *Reader) Name() string { return "telemetry-events" }

// Run implements run.Component.
func (r *Reader) Run(ctx context.Context, ready func()) error {
	ready()
	for range loop.NowAndEvery(ctx, r.cfg.Every) {
		if r.cfg.Wanted() {
			r.lead(ctx)
		}
	}
	return nil
}

// Problems is for `atoll status`.
func (r *Reader) Problems() []error {
	if err := r.problem.Load(); err != nil && *err != nil {
		return []error{remedy.Wrap(fmt.Errorf("telemetry: warning events wait: %w", *err), "see this node's other problems; events wait for an hour")}
	}
	return nil
}

// term is the time for which this server is wanted.
type term struct {
	*Reader
	informer       cache.SharedInformer
	loaded         bool
	spooled, saved uint64 // revisions
}

func (r *Reader) lead(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	defer r.problem.Store(nil)
	t := &term{Reader: r, informer: coreinformers.NewFilteredEventInformer(r.cfg.Client, metav1.NamespaceAll, 0, nil, func(o *metav1.ListOptions) {
		o.FieldSelector = "type=" + corev1.EventTypeWarning
	})}
	_ = t.informer.SetTransform(trim) // fails only after the start
	watching.Go(func() { t.informer.RunWithContext(ctx) })
	// The pause before the first pass lets the former leader save its mark.
	for retry.Sleep(ctx, r.cfg.Every) && r.cfg.Wanted() {
		r.problem.Store(new(t.pass(ctx)))
	}
}

func (t *term) pass(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if !cache.WaitForCacheSync(ctx.Done(), t.informer.HasSynced) {
		return fmt.Errorf("list events: %w", ctx.Err())
	}
	if !t.loaded {
		lease, err := t.cfg.Client.CoordinationV1().Leases(metav1.NamespaceSystem).Get(ctx, leaseName, metav1.GetOptions{})
		if err == nil {
			t.spooled = revision(lease.Annotations[markKey])
		} else if !apierrors.IsNotFound(err) {
			return fmt.Errorf("read how far they have been sent: %w", err)
		}
		t.loaded, t.saved = true, t.spooled
	}
	if err := t.spool(time.Now()); err != nil || t.saved == t.spooled {
		return err
	}
	if err := t.save(ctx); err != nil {
		return fmt.Errorf("record how far they have been sent: %w", err)
	}
	t.saved = t.spooled
	return nil
}

// revision returns 0 for what is no number, so that a damaged mark causes repeats and no gap.
func revision(text string) uint64 {
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return n
	}
	return 0
}

// spool stores the events above the mark, the oldest first, and drops those beyond the rate.
func (t *term) spool(now time.Time) error {
	var fresh []*corev1.Event
	for _, item := range t.informer.GetStore().List() {
		if e, ok := item.(*corev1.Event); ok && revision(e.ResourceVersion) > t.spooled && !spurious(e) {
			fresh = append(fresh, e)
		}
	}
	slices.SortFunc(fresh, func(a, b *corev1.Event) int {
		return cmp.Compare(revision(a.ResourceVersion), revision(b.ResourceVersion))
	})
	allowed := min(len(fresh), max(0, int(t.limit.TokensAt(now))))
	var logs []telemetry.Log
	for _, e := range fresh[:allowed] {
		logs = append(logs, logOf(e, now))
	}
	dropped, noted := t.dropped+len(fresh)-allowed, t.noted
	if dropped > 0 && now.Sub(noted) >= time.Minute {
		logs, dropped, noted = append(logs, droppedLog(dropped, now)), 0, now
	}
	if len(logs) > 0 {
		if err := t.cfg.Store(logs); err != nil {
			return fmt.Errorf("store them: %w", err)
		}
	}
	t.limit.AllowN(now, allowed)
	if t.dropped, t.noted = dropped, noted; len(fresh) > 0 {
		t.spooled = revision(fresh[len(fresh)-1].ResourceVersion)
	}
	return nil
}

func (t *term) save(ctx context.Context) error {
	leases := t.cfg.Client.CoordinationV1().Leases(metav1.NamespaceSystem)
	mark := map[string]string{markKey: strconv.FormatUint(t.spooled, 10)}
	lease, err := leases.Get(ctx, leaseName, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		_, err = leases.Create(ctx, &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: leaseName, Annotations: mark}}, metav1.CreateOptions{})
	case err == nil && revision(lease.Annotations[markKey]) < t.spooled: // another leader may have come further
		lease.Annotations = mark
		_, err = leases.Update(ctx, lease, metav1.UpdateOptions{})
	}
	return err
}
