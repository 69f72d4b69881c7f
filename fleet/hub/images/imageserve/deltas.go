package imageserve

import (
	"context"
	"errors"
	"io"
	"maps"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/images/imagestore"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	recordFormat versioned.Format = 1

	maxQueued   = 256
	offerWait   = 2 * time.Second // enough for a small layer, which then needs no second request
	makeTimeout = time.Hour
	// failurePause is how long sites get the whole layer after a delta could not be made, for example on a full disk.
	failurePause = 10 * time.Minute
)

var errPending = errors.New("the hub is making a delta")

// pair names two layers by their digests in the manifests.
type pair struct{ base, target digest.Digest }

// record is the stored outcome for a pair. Both the record and the delta are derived from the target, and so are
// collected with it. The delta is stored first.
type record struct {
	Offer *wire.DeltaOffer `json:"offer"` // nil: a delta would save too little
}

func recordName(base digest.Digest) string { return "delta1-from-" + base.Encoded() + ".json" }
func dataName(delta wire.Digest) string    { return "delta1-" + delta.Hex() }

type job struct {
	pair
	reference string
}

// deltas queues the pairs that sites ask for. Two replicas that are asked at the same time may both make a delta; the
// results are equal.
type deltas struct {
	cfg   Config
	queue chan job

	mu      sync.Mutex
	pending map[pair]chan struct{} // closed when the job has ended
	failed  map[pair]time.Time
}

func newDeltas(cfg Config) *deltas {
	return &deltas{cfg: cfg, queue: make(chan job, maxQueued), pending: map[pair]chan struct{}{}, failed: map[pair]time.Time{}}
}

// offer returns nil if the site should fetch the whole layer, and errPending if it should ask again.
func (d *deltas) offer(ctx context.Context, reference string, p pair) (*wire.DeltaOffer, error) {
	for wait := time.After(offerWait); ; {
		if stored, ok := d.load(ctx, p); ok {
			return stored.Offer, nil
		}
		done, failed := d.enqueue(job{pair: p, reference: reference})
		if failed {
			return nil, nil
		}
		select {
		case <-done:
		case <-wait:
			return nil, errPending
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// load reports false for a record that is missing, damaged or without its delta: the pair is then made again.
func (d *deltas) load(ctx context.Context, p pair) (stored record, ok bool) {
	blob, err := d.cfg.Derived.OpenDerived(ctx, p.target, recordName(p.base))
	if err != nil {
		return stored, false
	}
	data, err := io.ReadAll(io.LimitReader(blob, wire.MaxHello))
	if errors.Join(err, blob.Close()) != nil {
		return stored, false
	}
	if recordFormat.Check("delta record", data) != nil {
		return record{}, true // a newer hub wrote the record, which stays as it is
	}
	if wire.Unmarshal(data, &stored) != nil {
		return stored, false
	}
	if stored.Offer == nil {
		return stored, true
	}
	var delta imagestore.Blob
	if delta, err = d.cfg.Derived.OpenDerived(ctx, p.target, dataName(stored.Offer.Digest)); err != nil {
		return stored, false
	}
	defer func() { _ = delta.Close() }()
	return stored, delta.Size() == stored.Offer.Size
}

// enqueue returns a nil channel while the queue is full.
func (d *deltas) enqueue(j job) (done <-chan struct{}, failed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if at, ok := d.failed[j.pair]; ok && time.Since(at) < failurePause {
		return nil, true
	}
	if d.pending[j.pair] == nil {
		select {
		case d.queue <- j:
			d.pending[j.pair] = make(chan struct{})
		default:
		}
	}
	return d.pending[j.pair], false
}

func (d *deltas) run(ctx context.Context) {
	for {
		select {
		case j := <-d.queue:
			err := d.work(ctx, j)
			d.finish(j.pair, err != nil && ctx.Err() == nil)
		case <-ctx.Done():
			return
		}
	}
}

func (d *deltas) work(ctx context.Context, j job) error {
	limited, cancel := context.WithTimeout(ctx, makeTimeout)
	defer cancel()
	if _, ok := d.load(limited, j.pair); ok {
		return nil // made by another replica, or just before the job was queued
	}
	began := time.Now()
	offer, err := d.store(limited, j)
	switch {
	case ctx.Err() != nil:
	case err != nil:
		d.cfg.Log.Warn("no delta made, sites get the whole layer", "image", j.reference, "layer", j.target, "base", j.base, "err", err)
	case offer == nil:
		d.cfg.Log.Info("a delta would save too little", "image", j.reference, "layer", j.target, "base", j.base)
	default:
		d.cfg.Log.Info("delta made", "image", j.reference, "layer", j.target, "base", j.base, "bytes", offer.Size,
			"took", time.Since(began).Round(time.Millisecond))
	}
	return err
}

func (d *deltas) finish(p pair, failed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.failed, func(_ pair, at time.Time) bool { return time.Since(at) >= failurePause })
	if failed {
		d.failed[p] = time.Now()
	}
	close(d.pending[p])
	delete(d.pending, p)
}
