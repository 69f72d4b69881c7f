package migrate

import (
	"context"
	"errors"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

const (
	renewEvery = 15 * time.Second
	// reopenTimeout is how long a migration answers for a site that does not trade again.
	reopenTimeout = 3 * time.Minute
)

// Turns is the site's turn, which keeps other operations away while an app is stopped, and excuses the outage.
type Turns interface {
	// Postponed says why no app may be stopped now, or returns "". An ordered migration also waits for the site's window.
	Postponed(ctx context.Context, ordered bool) string
	// Begin takes the turn or renews it. It fails while another operation has the turn.
	Begin(ctx context.Context) error
	End(ctx context.Context)
	// Closed reports whether the site cannot trade.
	Closed(ctx context.Context) bool
}

var errWithdrawn = errors.New("the migration is no longer wanted")

// admit says why the app of a claim must keep running, or returns nil.
func (m *Migrator) admit(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	if claim.Annotations[claims.MigrateTo] == "" {
		return errWithdrawn
	}
	if reason := m.Turns.Postponed(ctx, claim.Annotations[Ordered] != ""); reason != "" {
		return errors.New("the migration waits: " + reason)
	}
	return nil
}

// turn renews the site's turn during one attempt. After a failed attempt the turn lasts until the next one.
type turn struct {
	Turns
	cancel   context.CancelFunc // nil unless the turn is renewed
	renewing sync.WaitGroup
}

// keep renews the turn, or takes it as soon as it is free: an app that is stopped already waits for nothing.
func (t *turn) keep(ctx context.Context) {
	if t.cancel != nil {
		return
	}
	ctx, t.cancel = context.WithCancel(ctx)
	t.renewing.Go(func() {
		for ; ctx.Err() == nil; retry.Sleep(ctx, renewEvery) {
			_ = t.Begin(ctx) // tried again several times before the turn expires
		}
	})
}

func (t *turn) stopRenewing() {
	if t.cancel != nil {
		t.cancel()
		t.renewing.Wait()
	}
}

// release ends the turn once the site trades again.
func (t *turn) release(ctx context.Context) {
	if t.cancel == nil {
		return
	}
	for began := time.Now(); ctx.Err() == nil && time.Since(began) < reopenTimeout && t.Closed(ctx); {
		retry.Sleep(ctx, time.Second)
	}
	t.stopRenewing()
	t.End(ctx)
}
