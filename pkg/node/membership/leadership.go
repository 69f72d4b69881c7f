package membership

import (
	"context"
	"sync"
	"time"

	"github.com/atollhq/atoll/pkg/datastore"
)

// settleAfter is how long a server must lead before it starts work that only one server may do. By then a former leader
// without quorum has stepped down: Raft takes one to two election timeouts of a second.
const settleAfter = 2500 * time.Millisecond

// writersAfter is enough for work that only writes to the API. A former leader's writes fail until it has heard of its
// successor, and then it stops such work within a tenth of a second.
const writersAfter = 400 * time.Millisecond

// Leadership elects the server for singleton work by following the datastore's leader, so it needs no Lease writes.
type Leadership struct {
	store *datastore.Store

	mu    sync.Mutex
	term  uint64
	since time.Time
	sole  bool // it was the only voter when it began to lead
}

// NewLeadership follows the leader of store.
func NewLeadership(store *datastore.Store) *Leadership { return &Leadership{store: store} }

// Majority implements vip.Leadership. The address needs no stored state, so a slow disk must not delay its renewal.
type Majority struct{ Store *datastore.Store }

// Term implements vip.Leadership.
func (m Majority) Term() (term uint64, leading bool) { return m.Store.Leading() }

// Confirm implements vip.Leadership.
func (m Majority) Confirm(ctx context.Context) error { return m.Store.Contact(ctx) }

// Confirm returns nil once a majority has answered, and the local state is current.
func (l *Leadership) Confirm(ctx context.Context) error { return l.store.Confirm(ctx) }

// Leads reports whether this server believes that it is the leader.
func (l *Leadership) Leads() bool {
	_, leads := l.store.Leading()
	return leads
}

// Settled reports whether this server has led long enough that no other server still does. A sole voter need not wait.
func (l *Leadership) Settled() bool { return l.hasLed(settleAfter) }

// SoleWriter is Settled for Kubernetes' controllers, which must run by the time that a dead leader's pods are given up.
func (l *Leadership) SoleWriter() bool { return l.hasLed(writersAfter) }

func (l *Leadership) hasLed(length time.Duration) bool {
	term, leads := l.store.Leading()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !leads {
		l.since = time.Time{}
		return false
	}
	if l.since.IsZero() || l.term != term {
		l.term, l.since, l.sole = term, time.Now(), l.soleVoter()
	}
	return l.sole || time.Since(l.since) >= length
}

func (l *Leadership) soleVoter() bool {
	g := l.store.Status().Group
	return g.Voters == 1 && !g.Joint
}

// Quorum reports whether a majority of the members was heard recently. The result is meaningful on the leader only.
func (l *Leadership) Quorum() bool {
	g := l.store.Status().Group
	return g.Leader != 0 && g.Reachable >= g.Needed
}
