package flow

import (
	"sync"
	"time"
)

const (
	summaryEvery = 10 * time.Minute
	maxEntries   = 20_000
)

// Ledger audits connections without a line for each: apps connect many times a second. The first connection and the first
// refusal of a caller to a target are recorded at once, and everything is counted in a summary every ten minutes. It
// runs no timer while it is empty.
type Ledger struct {
	record func(event string, caller Caller, facts ...any)

	mu      sync.Mutex
	entries map[ledgerKey]*tally
	timer   *time.Timer
}

type ledgerKey struct {
	caller Caller
	target Target // zero for all that did not fit
}

type tally struct {
	opened, refused int
	to, from        int64 // bytes to and from the Service
}

// NewLedger returns a ledger that writes the events service.open, service.refused and service.summary.
func NewLedger(record func(event string, caller Caller, facts ...any)) *Ledger {
	return &Ledger{record: record}
}

// Opened notes a connection.
func (l *Ledger) Opened(caller Caller, t Target, session string) {
	if l.count(caller, t, func(n *tally) bool { n.opened++; return n.opened == 1 }) {
		l.record("service.open", caller, append(t.facts(), "session", session)...)
	}
}

// Refused notes a connection that did not come about.
func (l *Ledger) Refused(caller Caller, t Target, session string, why error) {
	if l.count(caller, t, func(n *tally) bool { n.refused++; return n.refused == 1 }) {
		l.record("service.refused", caller, append(t.facts(), "session", session, "why", why.Error())...)
	}
}

// Closed notes the traffic of a connection.
func (l *Ledger) Closed(caller Caller, t Target, bytesToService, bytesFromService int64) {
	l.count(caller, t, func(n *tally) bool {
		n.to += bytesToService
		n.from += bytesFromService
		return false
	})
}

func (l *Ledger) count(caller Caller, t Target, change func(*tally) (first bool)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.entries == nil {
		l.entries, l.timer = map[ledgerKey]*tally{}, time.AfterFunc(summaryEvery, l.Flush)
	}
	key := ledgerKey{caller, t}
	if l.entries[key] == nil && len(l.entries) >= maxEntries {
		key.target = Target{}
	}
	if l.entries[key] == nil {
		l.entries[key] = &tally{}
	}
	return change(l.entries[key])
}

// Flush writes the summaries now. Call it before the log closes.
func (l *Ledger) Flush() {
	l.mu.Lock()
	entries := l.entries
	if l.entries = nil; entries != nil {
		l.timer.Stop()
	}
	l.mu.Unlock()
	for key, n := range entries {
		l.record("service.summary", key.caller, append(key.target.facts(), "opened", n.opened, "refused", n.refused,
			"bytesToService", n.to, "bytesFromService", n.from)...)
	}
}

func (t Target) facts() []any {
	if t == (Target{}) {
		return []any{"service", "others"}
	}
	return []any{"site", t.Site, "service", t.Namespace + "/" + t.Service, "port", t.Port}
}
