// Package tradereport brings a site's verdict on whether it can trade to the hub: in the leader's reports, or from each
// server by itself while the site has no working leader.
package tradereport

import (
	"context"
	"reflect"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// rewordEvery limits the reports that change only the text, which may count minutes or bytes.
const rewordEvery = 30 * time.Second

// Watch follows the verdict on the leader, and remembers what the hub has of it. The zero value is ready.
type Watch struct {
	mu        sync.Mutex
	now, sent wire.Trade
	sentAt    time.Time
}

// Run asks for the verdict until pause returns false, and calls changed when Unsent has one. ask may be nil.
func (w *Watch) Run(ctx context.Context, ask func(context.Context) wire.Trade, pause func(context.Context) bool, changed func()) {
	for ask != nil {
		now := ask(ctx)
		if ctx.Err() != nil {
			return
		}
		w.mu.Lock()
		w.now = now
		w.mu.Unlock()
		if w.Unsent() != nil {
			changed()
		}
		if !pause(ctx) {
			return
		}
	}
}

// Unsent returns the verdict if the hub should get it now.
func (w *Watch) Unsent() *wire.Trade {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.now.State == "" || reflect.DeepEqual(w.now, w.sent) || (sameCause(w.now, w.sent) && time.Since(w.sentAt) < rewordEvery) {
		return nil
	}
	return new(w.now)
}

// Confirm notes what the hub has received. sent may be nil.
func (w *Watch) Confirm(sent *wire.Trade) {
	if sent == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sent, w.sentAt = *sent, time.Now()
}

// Resend forgets what the hub has.
func (w *Watch) Resend() { w.Confirm(&wire.Trade{}) }

func sameCause(a, b wire.Trade) bool {
	sameStep := a.Search == b.Search && (a.Search == "" || a.Remedy == b.Remedy) // the remedy says what a search waits for
	return a.State == b.State && a.Cause == b.Cause && a.Checks == b.Checks && sameStep
}

// Now returns the last verdict, which has no state before the first.
func (w *Watch) Now() wire.Trade {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}
