// Package trail keeps the audit events that matter to people in the sites database, where the dashboard can search them.
//
// The file audit-fleet.log stays the complete record, but each replica has its own. Events reach the database a moment
// after they happen: a crash can lose the last of them, and a long database outage leaves an event that counts the loss.
package trail

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/auditapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	kind   sites.Kind       = "audit"
	format versioned.Format = 1

	keepFor      = 400 * 24 * time.Hour
	keepEvents   = 100_000
	maxQueued    = 10_000
	maxFactBytes = 1000
	batch        = 500
	// maxScanned limits the events that one search reads, when the viewer may see few of them.
	maxScanned = 20 * batch
	// gatherFor lets a burst of events share one transaction.
	gatherFor = 200 * time.Millisecond
)

// Trail is the audit trail of one replica.
type Trail struct {
	store *sites.Store
	log   *slog.Logger
	wake  chan struct{}

	mu      sync.Mutex
	queue   []sites.LogEntry
	dropped int
}

// New returns a trail that queues events until it runs.
func New(store *sites.Store, log *slog.Logger) *Trail {
	return &Trail{store: store, log: log, wake: make(chan struct{}, 1)}
}

func idAt(t time.Time) string { return fmt.Sprintf("%019d", t.UnixNano()) }

// Record queues an event. It never waits for the database, because callers may be inside a transaction.
func (t *Trail) Record(event, user string, facts ...any) {
	e := auditapi.Event{Event: event, User: user, Facts: map[string]string{}}
	for i := 0; i+1 < len(facts); i += 2 {
		if value := fmt.Sprint(facts[i+1]); value != "" {
			e.Facts[fmt.Sprint(facts[i])] = prose.Truncate(value, maxFactBytes)
		}
	}
	if routine(e) {
		return
	}
	delete(e.Facts, "query") // the arguments of kubectl exec may hold secrets
	t.mu.Lock()
	if len(t.queue) < maxQueued {
		t.queue = append(t.queue, encode(e))
	} else {
		t.dropped++
	}
	t.mu.Unlock()
	loop.Wake(t.wake)
}

// routine events change nothing, and a program can cause enough of them to push all others out.
func routine(e auditapi.Event) bool {
	return slices.Contains([]string{"image.pull", "image.refused", "git.refused", "reach.refused", "reach.close", "session.refused"}, e.Event) ||
		(e.Event == "session.close" && e.Facts["kind"] == "tunnel") || strings.HasPrefix(e.Event, "service.") ||
		(e.Event == "reach" && (e.Facts["verb"] == http.MethodGet || e.Facts["verb"] == http.MethodHead))
}

func encode(e auditapi.Event) sites.LogEntry {
	e.Time = time.Now().UTC()
	e.ID = idAt(e.Time) + "-" + rand.Text()[:6]
	body, _ := format.Marshal(e) // strings and a time always encode
	return sites.LogEntry{Name: e.ID, Body: body}
}

// Run writes queued events and removes old ones until ctx ends.
func (t *Trail) Run(ctx context.Context, ready func()) error {
	ready()
	trim := time.NewTicker(time.Hour)
	defer trim.Stop()
	var due <-chan time.Time
	failing := false
	for {
		select {
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second) // the hub is stopping
			defer cancel()
			if err := t.flush(last); err != nil {
				t.log.Warn("the last audit events are only in audit-fleet.log", "err", err)
			}
			return nil
		case <-t.wake:
			if due == nil {
				due = time.After(gatherFor)
			}
		case <-due:
			err := t.flush(ctx)
			if err != nil && !failing && ctx.Err() == nil {
				t.log.Warn("audit events wait for the database", "err", err)
			}
			if due, failing = nil, err != nil; failing {
				due = time.After(5 * time.Second)
			}
		case now := <-trim.C:
			if err := t.store.TrimObjects(ctx, kind, idAt(now.Add(-keepFor)), keepEvents); err != nil && ctx.Err() == nil {
				t.log.Warn("old audit events stay in the database for now", "err", err)
			}
		}
	}
}

func (t *Trail) flush(ctx context.Context) error {
	for {
		t.mu.Lock()
		if t.dropped > 0 && len(t.queue) < maxQueued {
			t.queue = append(t.queue, encode(auditapi.Event{Event: "audit.gap", Facts: map[string]string{"events": fmt.Sprint(t.dropped)}}))
			t.dropped = 0
		}
		next := t.queue[:min(len(t.queue), batch)]
		t.mu.Unlock()
		if len(next) == 0 {
			return nil
		}
		if err := t.store.AppendObjects(ctx, kind, next); err != nil {
			return err
		}
		t.mu.Lock()
		t.queue = t.queue[len(next):]
		t.mu.Unlock()
	}
}

// Search returns one page of events, newest first.
func (t *Trail) Search(ctx context.Context, q auditapi.Query) (auditapi.Page, error) {
	page := auditapi.Page{Events: []auditapi.Event{}, Continue: "~"} // which sorts after every ID
	if q.Before != "" {
		page.Continue = q.Before
	}
	quoted, _ := json.Marshal(q.Text) // as the text appears in a stored event
	text := strings.TrimSuffix(string(quoted[1:]), `"`)
	for scanned := 0; scanned < maxScanned; scanned += batch {
		entries, err := t.store.ObjectsBefore(ctx, kind, page.Continue, text, batch)
		if err != nil {
			return auditapi.Page{}, fmt.Errorf("read the audit trail: %w", err)
		}
		for _, entry := range entries {
			var e auditapi.Event
			if err := format.Check("an audit event", entry.Body); err != nil {
				return auditapi.Page{}, err
			}
			if err := json.Unmarshal(entry.Body, &e); err != nil {
				return auditapi.Page{}, fmt.Errorf("read audit event %s: %w", entry.Name, err)
			}
			if q.Keep(&e) {
				if len(page.Events) == q.Limit {
					return page, nil
				}
				page.Events = append(page.Events, e)
			}
			page.Continue = entry.Name
		}
		if len(entries) < batch {
			page.Continue = ""
			break
		}
	}
	return page, nil
}
