package podguard

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// slowFlush is where a sale, which needs several flushes, takes longer than a customer waits.
	slowFlush = 500 * time.Millisecond
	// window lets a short burst pass, and ends well before the site would set a server with a slow disk aside.
	window = 5 * time.Second
)

// disk is the machine as the guard sees it.
type disk interface {
	// busyTime is how long the disk has had requests in flight. Reading it causes no I/O.
	busyTime() time.Duration
	flush()
	sample() sample
	kill(pod types.UID)
	discard(pod types.UID)
}

// watchDisk reads one counter each second. Only a busy disk is flushed, and only a slow one has its pods measured.
func (g *Guard) watchDisk(ctx context.Context, d disk) {
	flushes := flusher{disk: d}
	busy, at := d.busyTime(), time.Now()
	for range loop.Every(ctx, time.Second) {
		if 2*(d.busyTime()-busy) >= time.Since(at) {
			g.watchFlushes(ctx, d, &flushes)
		}
		busy, at = d.busyTime(), time.Now()
	}
}

// watchFlushes returns at the first flush that is not slow.
func (g *Guard) watchFlushes(ctx context.Context, d disk, flushes *flusher) {
	var from sample
	for flushes.slow(ctx) {
		switch {
		case from.at.IsZero():
			from = d.sample()
		case time.Since(from.at) >= window:
			to := d.sample()
			g.relieve(ctx, d, saturating(from, to))
			from = to
		}
	}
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
			return retry.Sleep(ctx, slowFlush)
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

// relieve stops the busiest pods that may be stopped, and names the others.
func (g *Guard) relieve(ctx context.Context, d disk, loads []load) {
	pods := g.allPods()
	for _, l := range loads {
		i := slices.IndexFunc(pods, func(pod *corev1.Pod) bool { return pod.UID == l.pod && g.runsHere(pod) })
		if i < 0 || g.cfg.Kubelet.Stopping(l.pod) {
			continue
		}
		pod, deed := pods[i], "saturated the disk"
		if why := g.whySpared(pod); why != "" {
			g.record(pod, offence{deed: deed, spared: why})
			continue
		}
		g.record(pod, offence{deed: deed}) // first, so that no replacement can slip through
		err := g.cfg.Kubelet.Evict(ctx, pod, 1, "The pod saturated the node's disk, which sales depend on.")
		if err != nil {
			g.cfg.Log.Warn("cannot evict a pod that saturates the disk", "pod", nameOf(pod), "err", err)
			continue
		}
		d.kill(pod.UID)       // the runtime may itself be waiting for the disk
		go d.discard(pod.UID) // may wait for the disk
	}
}

func (g *Guard) whySpared(pod *corev1.Pod) string {
	// A server's disk serves the whole site, through the datastore and the copies of volumes.
	protectsTrade := g.cfg.Needed.Synced() && slices.ContainsFunc(g.allPods(), func(p *corev1.Pod) bool {
		return (g.cfg.Server || p.Spec.NodeName == g.cfg.Node) && !finished(p) && g.cfg.Needed.Of(p) == need.Needed
	})
	return whySpared(pod, g.cfg.Needed.Of(pod), protectsTrade)
}
