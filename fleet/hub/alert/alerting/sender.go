package alerting

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/alert/notify"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/internal/remedy"
)

// deliverFor bounds a round, so that a long queue does not keep a sender from seeing new alerts.
const deliverFor = 2 * time.Second

// resolveEvery is how often resolutions are repeated, and so how late one takes effect that Alertmanager first ignored.
const resolveEvery = 15 * time.Second

// work is a Receiver with the alerts that fire for it.
type work struct {
	receiver *api.Receiver
	views    []alert.View
}

// outboxRecord is the stored state of one Receiver.
type outboxRecord struct {
	Receiver   types.UID `json:"receiver"`
	Generation int64     `json:"generation"` // of the spec that the outcomes are about
	alert.Outbox
	Resolutions alert.Resolutions `json:"resolutions,omitempty"` // only of an Alertmanager
	Problem     string            `json:"problem,omitempty"`
	// Misconfigured means that Problem came before any request, so that it ends without one.
	Misconfigured bool `json:"misconfigured,omitempty"`
}

// sender delivers to one Receiver in its own goroutine, so that a slow one delays no other.
type sender struct {
	cfg    Config
	log    *slog.Logger
	stop   context.CancelFunc
	done   chan struct{}
	work   chan work
	tested atomic.Pointer[error] // the outcome of the last test, until a round takes it

	stored    *row
	record    outboxRecord
	checkedAt time.Time
}

func startSender(ctx context.Context, wg *sync.WaitGroup, cfg Config, r *api.Receiver) *sender {
	s := &sender{cfg: cfg, log: cfg.Log.With("receiver", r.Name), done: make(chan struct{}), work: make(chan work, 1)}
	s.stored = &row{sites: cfg.Sites, kind: kindOutbox, name: string(r.UID), log: s.log}
	s.record.Receiver = r.UID
	ctx, s.stop = context.WithCancel(ctx)
	wg.Go(func() {
		defer close(s.done)
		for running := load(ctx, s.stored, &s.record); running; {
			select {
			case <-ctx.Done():
				running = false
			case w := <-s.work:
				s.round(ctx, w)
			}
		}
	})
	return s
}

// offer replaces the work that the sender has not taken yet. Only one goroutine calls it.
func (s *sender) offer(w work) {
	select {
	case <-s.work:
	default:
	}
	s.work <- w
}

func (s *sender) round(ctx context.Context, w work) {
	r, record, now := w.receiver, &s.record, time.Now()
	if record.Generation != r.Generation {
		s.reset()
		record.Generation, record.DeliveredAt, s.checkedAt = r.Generation, time.Time{}, time.Time{}
	}
	if err := s.tested.Swap(nil); err != nil {
		s.note(*err, 0, false)
	}
	s.stored.dirty = record.Plan(string(r.UID), w.views, now) || s.stored.dirty
	due := len(record.Queue) > 0 || (record.Failures > 0 && (record.Misconfigured || r.Spec.Alertmanager != nil)) ||
		now.Sub(s.checkedAt) >= notify.RefreshEvery || (len(record.Resolutions) > 0 && now.Sub(s.checkedAt) >= resolveEvery)
	due = due && !now.Before(record.RetryAt)
	// The queue is stored first, so that a message has the same ID after a crash. Among replicas that write is also a
	// fence: a leader that was frozen and replaced cannot write, and must not send what it remembers.
	replicated := s.cfg.Sites.Shared()
	s.stored.dirty = s.stored.dirty || (due && replicated)
	s.stored.save(ctx, record)
	if replicated && s.stored.failing {
		return
	}
	if due {
		s.checkedAt = now
		s.deliver(ctx, r)
		s.stored.save(ctx, record)
	}
	if status := s.status(); ctx.Err() == nil && !objects.SameJSON(status, r.Status) {
		err := s.cfg.Objects.ApplyStatus(ctx, objects.Receivers, r.Name, "alerts", status)
		if err != nil && !apierrors.IsNotFound(err) {
			s.log.Debug("the receiver's status is behind", "err", err) // the next round tries again
		}
	}
}

func (s *sender) deliver(ctx context.Context, r *api.Receiver) {
	record := &s.record
	d, err := destinationOf(ctx, s.cfg, r)
	switch {
	case ctx.Err() != nil:
		return
	case err != nil:
		s.note(err, 0, false)
		record.Misconfigured = true
		return
	case record.Misconfigured:
		s.reset()
	}
	if r.Spec.Alertmanager != nil {
		messages := slices.Collect(maps.Values(record.Announced))
		for i := range messages {
			messages[i].Escalated = false // the queue's copy ends the warning, once
		}
		// The last message about an alert counts, so an alert that fires again overrides its resolution.
		err := d.PostAlertmanager(ctx, slices.Concat([]alert.Message(record.Resolutions), messages, record.Queue), time.Now())
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			record.Resolutions = record.Resolutions.After(record.Queue, time.Now())
		}
		s.note(err, len(record.Queue), false)
		return
	}
	record.Resolutions = nil // the Receiver may have been an Alertmanager before
	for began := time.Now(); err == nil && len(record.Queue) > 0 && time.Since(began) < deliverFor; {
		if err = d.PostWebhook(ctx, record.Queue[0], time.Now()); ctx.Err() != nil {
			return
		}
		s.note(err, 1, notify.Rejected(err))
	}
}

// note records the outcome of an attempt to deliver that many messages.
func (s *sender) note(err error, messages int, rejected bool) {
	record, now := &s.record, time.Now()
	s.stored.dirty = s.stored.dirty || err != nil || messages > 0 || record.Failures > 0 || record.DeliveredAt.IsZero()
	record.Misconfigured = false
	if err == nil {
		if record.Failures > 0 {
			s.log.Info("alerts are delivered again", "failures", record.Failures)
		}
		record.Delivered(messages, now)
		record.Problem = ""
		return
	}
	if record.Failures == 0 {
		s.log.Warn("alerts are not delivered", "err", err)
	}
	record.Failed(rejected, now)
	if record.Problem = notify.Explain(err); remedy.Of(err) != "" {
		record.Problem += "; try: " + remedy.Of(err)
	}
}

// reset forgets failures that say nothing about the present configuration.
func (s *sender) reset() {
	r := &s.record
	r.Failures, r.FailingSince, r.RetryAt, r.Problem, r.Misconfigured = 0, time.Time{}, time.Time{}, "", false
	s.stored.dirty = true
}

func (s *sender) status() api.ReceiverStatus {
	r := &s.record
	status := api.ReceiverStatus{State: api.ReceiverUntested, Message: r.Problem, Failures: r.Failures, Queued: len(r.Queue), Dropped: r.Dropped}
	if !r.DeliveredAt.IsZero() {
		status.State, status.DeliveredAt = api.ReceiverReady, &metav1.Time{Time: r.DeliveredAt}
	}
	if r.Failures > 0 {
		status.State, status.FailingSince = api.ReceiverFailing, &metav1.Time{Time: r.FailingSince}
	}
	return status
}
