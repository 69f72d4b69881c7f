package podguard

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/host/diskqueue"
	"github.com/atollhq/atoll/pkg/trade/podowner"
)

const (
	// slowFlush is where a sale, which needs several flushes, takes a second.
	slowFlush = 250 * time.Millisecond
	// namedAfter lets a short burst of a pod that must not be slowed pass without a report.
	namedAfter = 5 * time.Second
	// longestRelief is how long a disk may take to drain what was queued before the limits applied.
	longestRelief = 30 * time.Second
	// reliefLingers outlasts a fitness check that has met the end of the backlog.
	reliefLingers = 3 * time.Second
)

// disk is one disk as the guard sees it.
type disk interface {
	Name() string
	Counters() diskqueue.Counters
	flush()
	// written returns the bytes that each pod has submitted to this disk.
	written() map[types.UID]int64
	// limit bounds a pod's writes to this disk. 0 ends the limit.
	limit(pod types.UID, bytesPerSecond int64) error
}

// watch is the guard's state for one disk.
type watch struct {
	*Guard
	disk      disk
	flushes   flusher
	counters  diskqueue.Counters
	written   map[types.UID]int64 // nil unless the disk was busy at the last look
	limits    limits
	slowSince time.Time
}

// watchDisk reads one counter each second. Only a busy disk is flushed, and has its pods measured.
func (g *Guard) watchDisk(ctx context.Context, d disk) {
	w := &watch{Guard: g, disk: d, flushes: flusher{disk: d}, counters: d.Counters()}
	for pod := range d.written() { // a limit outlasts a crash of atoll
		_ = d.limit(pod, 0)
	}
	defer w.apply(limits{})
	for range loop.Every(ctx, time.Second) {
		w.look(ctx)
	}
}

func (w *watch) look(ctx context.Context) {
	from, before := w.counters, w.written
	w.counters, w.written = w.disk.Counters(), nil
	traffic := w.counters.Since(from)
	busy := traffic.Utilisation >= 0.5
	if busy {
		w.written = w.disk.written()
	}
	if !busy || !w.flushes.slow(ctx) {
		w.slowSince = time.Time{}
		w.apply(w.limits.eased())
		return
	}
	if w.slowSince.IsZero() {
		w.slowSince = time.Now()
	}
	written := rates{}
	for pod, bytes := range before {
		written[pod] = int64(float64(max(w.written[pod]-bytes, 0)) / w.counters.At.Sub(from.At).Seconds())
	}
	w.apply(w.limits.tightened(traffic.BytesPerSecond, w.blame(saturating(traffic.BytesPerSecond, written))))
	if len(w.limits.pods) > 0 && traffic.BytesPerSecond >= leastBytesPerSecond && time.Since(w.slowSince) < longestRelief {
		w.relievingAt.Store(new(time.Now()))
	}
}

// blame returns those of the busiest pods that may be slowed, and names the others.
func (w *watch) blame(busiest rates) (blamed []types.UID) {
	for _, pod := range w.allPods() {
		if busiest[pod.UID] == 0 || !w.runsHere(pod) {
			continue
		}
		// No sale waits for a Job, whatever it mounts.
		if kind, _ := podowner.Of(pod); kind == "Job" || w.whySpared(pod) == "" {
			blamed = append(blamed, pod.UID)
			w.announce(pod)
		} else if time.Since(w.slowSince) >= namedAfter {
			w.record(pod, offence{deed: "saturated the disk", spared: w.whySpared(pod)})
		}
	}
	return blamed
}

func (w *watch) announce(pod *corev1.Pod) {
	if w.limits.pods[pod.UID] == 0 {
		w.event(pod, corev1.EventTypeNormal, "WritesSlowed", "Writes to disk "+w.disk.Name()+" are slowed until commits are quick again")
	}
}

// apply writes every limit again, which also reaches the containers that have started meanwhile.
func (w *watch) apply(next limits) {
	for pod := range w.limits.pods {
		if next.pods[pod] == 0 {
			_ = w.disk.limit(pod, 0) // the pod may have ended
		}
	}
	for pod, limit := range next.pods {
		err := w.disk.limit(pod, limit)
		if err != nil {
			delete(next.pods, pod)
			go w.cfg.Log.Warn("cannot slow a pod that saturates a disk", "pod", pod, "disk", w.disk.Name(), "err", err) // the log may be on that disk
		}
	}
	w.limits = next
}

// Relieving reports whether a disk is slow for the writes of a pod that has just been slowed.
func (g *Guard) Relieving() bool {
	at := g.relievingAt.Load()
	return at != nil && time.Since(*at) < reliefLingers
}

// flusher has at most one flush in flight, since a flush on a hung disk cannot be cancelled.
type flusher struct {
	disk    disk
	pending chan struct{}
}

// slow reports, within slowFlush, whether flushes take longer than that.
func (f *flusher) slow(ctx context.Context) bool {
	if f.pending != nil {
		select {
		case <-f.pending:
		default:
			return true
		}
	}
	done := make(chan struct{})
	f.pending = done
	go func() {
		defer close(done)
		f.disk.flush()
	}()
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(slowFlush):
		return true
	}
	return false
}

func (g *Guard) whySpared(pod *corev1.Pod) string {
	// A server's disk serves the whole site, through the datastore and the copies of volumes.
	protectsTrade := g.cfg.Needed.Synced() && slices.ContainsFunc(g.allPods(), func(p *corev1.Pod) bool {
		return (g.cfg.Server || p.Spec.NodeName == g.cfg.Node) && !finished(p) && g.cfg.Needed.Of(p) == need.Needed
	})
	return whySpared(pod, g.cfg.Needed.Of(pod), protectsTrade)
}
