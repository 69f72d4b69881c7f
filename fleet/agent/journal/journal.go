// Package journal records a site's timeline in the site's datastore until the hub has confirmed it.
//
// The leader compares what it observes with the snapshot in the key history/head, and writes only when they differ. Each
// write adds a key below history/events/ and then replaces the head, so a power cut between the two repeats an event and
// loses none. gaps.go covers the times without a leader.
package journal

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	keyHead                    = "history/head"
	keyEvents                  = "history/events/"
	format    versioned.Format = 1

	// maxBatches bounds what waits for the hub: about a megabyte.
	maxBatches     = 5000
	maxBatchEvents = wire.MaxHistoryEvents / 2
	writeWithin    = 10 * time.Second
)

// KV is the site's datastore; see agent.KV.
type KV interface {
	Get(ctx context.Context, key string) (value []byte, revision int64, err error)
	Put(ctx context.Context, key string, value []byte, revision int64) (ok bool, err error)
	Delete(ctx context.Context, key string) error
	List(ctx context.Context, prefix string) (keys []string, err error)
}

// Config is what a Journal needs for one leader's term.
type Config struct {
	KV    KV
	Dir   string // of the server's tradereport.Witness
	Node  string
	Epoch uint64
	// Observe shows the site to a snapshot, and returns the events.
	Observe func(s *timeline.Snapshot, now time.Time) []wire.Event
	// Servers returns how many servers the site has, or 0 while that is not known.
	Servers func() int
	Every   time.Duration
	// Gather is how long the other servers get to hand in their gaps.
	Gather time.Duration
	// Changed is called when Unsent has news.
	Changed func()
	Log     *slog.Logger
}

type head struct {
	timeline.Snapshot
	// Since is when the unbroken record of verdicts begins.
	Since time.Time `json:"since"`
	// Gap is set until a time without a leader has been filled in.
	Gap bool `json:"gap,omitempty"`
}

type batch struct {
	Events []wire.Event `json:"events"`
}

// Journal is the timeline of one leader's term.
type Journal struct {
	cfg     Config
	began   time.Time
	written int       // batches of this term
	last    time.Time // of the last observation

	mu      sync.Mutex
	loaded  bool
	head    head
	pending []string // keys, oldest first
	vouched bool     // the hub has CompleteSince on this connection
}

// New returns a journal, and starts nothing.
func New(cfg Config) *Journal { return &Journal{cfg: cfg, began: time.Now()} }

// Run records until ctx ends.
func (j *Journal) Run(ctx context.Context) {
	var loaded, failing bool
	for range loop.NowAndEvery(ctx, j.cfg.Every) {
		step, cancel := context.WithTimeout(ctx, writeWithin)
		var err error
		if !loaded {
			err = j.load(step)
			loaded = err == nil
		}
		if loaded {
			err = j.record(step)
		}
		cancel()
		if err != nil && !failing && ctx.Err() == nil {
			j.cfg.Log.Warn("the site's timeline is not recorded", "err", err)
		}
		failing = err != nil
	}
}

func (j *Journal) load(ctx context.Context) error {
	var h head
	if err := get(ctx, j.cfg.KV, keyHead, &h); err != nil {
		return err
	}
	pending, err := j.cfg.KV.List(ctx, keyEvents)
	if err != nil {
		return err
	}
	slices.Sort(pending)
	gap := h.Since.IsZero() || h.Gap || recentGap(j.cfg.Dir, j.began) != nil
	if gap {
		// The verdict is recorded again, to end the last one of the gap. A new journal has no gap to fill in.
		h.Verdict, h.Gap = wire.Event{}, !h.Since.IsZero()
		if !h.Gap {
			h.Since = j.began.UTC()
		}
		if err := put(ctx, j.cfg.KV, keyHead, h); err != nil {
			return err
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.loaded, j.head, j.pending = true, h, pending
	j.cfg.Changed()
	return nil
}

func (j *Journal) record(ctx context.Context) error {
	j.mu.Lock()
	next, overflow := j.head, j.pending[:max(0, len(j.pending)-maxBatches)]
	j.mu.Unlock()
	// Events stay in order when the clock is set back.
	if now := time.Now().UTC().Truncate(time.Millisecond); now.After(j.last) {
		j.last = now
	} else {
		j.last = j.last.Add(time.Millisecond)
	}
	events := j.cfg.Observe(&next.Snapshot, j.last)
	filled := false
	if next.Gap {
		verdicts, err := j.fillGap(ctx, &next)
		if err != nil {
			return err
		}
		events, filled = append(verdicts, events...), !next.Gap
	}
	if len(events) == 0 && !filled {
		return nil
	}
	if len(overflow) > 0 {
		if err := j.dropOldest(ctx, overflow, &next); err != nil {
			return err
		}
	}
	var keys []string
	for some := range slices.Chunk(events, maxBatchEvents) {
		key := fmt.Sprintf("%s%020d-%010d", keyEvents, j.cfg.Epoch, j.written+len(keys))
		if err := put(ctx, j.cfg.KV, key, batch{some}); err != nil {
			return err
		}
		keys = append(keys, key)
	}
	if err := put(ctx, j.cfg.KV, keyHead, next); err != nil {
		return err
	}
	j.written += len(keys)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.head, j.pending = next, append(j.pending, keys...)
	j.cfg.Changed()
	return nil
}

// dropOldest makes room during a long cut of the uplink. The hub then counts the dropped time as unknown.
func (j *Journal) dropOldest(ctx context.Context, keys []string, h *head) error {
	var b batch
	if err := get(ctx, j.cfg.KV, keys[len(keys)-1], &b); err != nil {
		return err
	}
	if n := len(b.Events); n > 0 && b.Events[n-1].Time.After(h.Since) {
		h.Since = b.Events[n-1].Time
	}
	return j.remove(ctx, keys)
}

func (j *Journal) remove(ctx context.Context, keys []string) error {
	for _, key := range keys {
		if err := j.cfg.KV.Delete(ctx, key); err != nil {
			return err
		}
		j.mu.Lock()
		if i := slices.Index(j.pending, key); i >= 0 {
			j.pending = slices.Concat(j.pending[:i], j.pending[i+1:])
		}
		j.mu.Unlock()
	}
	return nil
}

// Unsent is the journal's part of one report.
type Unsent struct {
	wire.History
	keys []string
}

// News reports whether a report is due for this part alone.
func (u *Unsent) News() bool { return len(u.keys) > 0 || !u.CompleteSince.IsZero() }

// Unsent returns the oldest events that the hub has not confirmed. A datastore that does not answer delays them, and
// not the rest of the report.
func (j *Journal) Unsent(ctx context.Context) (u Unsent) {
	j.mu.Lock()
	h, pending, vouch := j.head, j.pending, j.loaded && !j.vouched && !j.head.Gap
	j.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, writeWithin)
	defer cancel()
	for _, key := range pending {
		var b batch
		if len(u.Events) >= maxBatchEvents || get(ctx, j.cfg.KV, key, &b) != nil {
			return u
		}
		u.Events, u.keys = append(u.Events, b.Events...), append(u.keys, key)
	}
	if vouch && h.Verdict.State != "" {
		// The verdict is repeated for a hub that was restored from a backup, or to which the site has moved.
		u.Events, u.CompleteSince = append(u.Events, h.Verdict), h.Since
	}
	return u
}

// Confirm forgets what the hub has stored.
func (j *Journal) Confirm(ctx context.Context, u Unsent) {
	ctx, cancel := context.WithTimeout(ctx, writeWithin)
	defer cancel()
	err := j.remove(ctx, u.keys)
	if err != nil {
		j.cfg.Log.Debug("events of the timeline will be sent again", "err", err)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.vouched = j.vouched || !u.CompleteSince.IsZero()
	if err == nil && len(u.keys) > 0 && (len(j.pending) > 0 || !j.vouched) {
		j.cfg.Changed()
	}
}

// Reconnected makes the journal vouch for the time in which the site was offline.
func (j *Journal) Reconnected() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.vouched = false
}

// get leaves v as it is if the key is missing.
func get(ctx context.Context, kv KV, key string, v any) error {
	data, _, err := kv.Get(ctx, key)
	if err != nil || data == nil {
		return err
	}
	if err := format.Check(key, data); err != nil {
		return err
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("read %s: %w", key, err)
	}
	return nil
}

func put(ctx context.Context, kv KV, key string, v any) error {
	data, err := format.Marshal(v)
	if err == nil {
		_, err = kv.Put(ctx, key, data, -1)
	}
	return err
}
