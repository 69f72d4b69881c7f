package ha

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

const observeEvery = 500 * time.Millisecond

// ownTerm is a term in which this replica leads.
type ownTerm struct {
	ctx      context.Context //nolint:containedctx // ends with the term
	requests sync.WaitGroup  // that the replica serves as leader
}

func (e *Elector) setOwnTerm(term *ownTerm) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.own = term
}

// ownTerm returns nil unless this replica leads.
func (e *Elector) ownTerm() *ownTerm {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.own == nil || e.own.ctx.Err() != nil {
		return nil
	}
	return e.own
}

// serveAsLeader serves a request as part of this replica's term, or reports false if the replica does not lead.
func (e *Elector) serveAsLeader(next http.Handler, w http.ResponseWriter, r *http.Request) bool {
	e.mu.Lock()
	term := e.own
	if term == nil || term.ctx.Err() != nil {
		e.mu.Unlock()
		return false
	}
	term.requests.Add(1)
	e.mu.Unlock()
	defer term.requests.Done()

	// A leader that has just been cut off could answer a push's first request from memory, and would fail the second,
	// which cannot be repeated.
	if strings.HasSuffix(r.URL.Path, "/info/refs") && e.cfg.Sites.Healthy(term.ctx) != nil {
		return false
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	interrupted := make(chan struct{})
	stop := context.AfterFunc(term.ctx, func() {
		defer close(interrupted)
		cancel(errDeposed())
		// The replica cannot write until the handler returns, so a stalled client must not hold the handler up.
		connection, deadline := http.NewResponseController(w), time.Now().Add(time.Second)
		_ = connection.SetReadDeadline(deadline) // fails only on a connection that has ended
		_ = connection.SetWriteDeadline(deadline)
	})
	defer func() {
		if !stop() {
			<-interrupted // w must not be used after the handler has returned
		}
	}()
	next.ServeHTTP(w, r.WithContext(ctx))
	return true
}

func errDeposed() error {
	return remedy.Wrap(errors.New("this hub replica is no longer the leader"), "try again: another takes over")
}

// observedTerm is the term of another replica.
type observedTerm struct {
	peer
	ctx context.Context //nolint:containedctx // ends when the replica is no longer the announced leader
	end context.CancelFunc
}

// observedTerm returns nil unless another replica has announced itself as the leader. It may have died since.
func (e *Elector) observedTerm() *observedTerm {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.observed
}

// observeLeader follows the leader's row until ctx ends.
func (e *Elector) observeLeader(ctx context.Context) {
	defer e.observe(ctx, peer{})
	for range loop.NowAndEvery(ctx, observeEvery) {
		if leader, err := e.readLeader(ctx); err == nil {
			e.observe(ctx, leader)
		} else if e.cfg.Lease.Check() != nil { // this replica would not learn of a change
			e.observe(ctx, peer{})
		}
	}
}

func (e *Elector) readLeader(ctx context.Context) (leader peer, err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	body, err := e.cfg.Sites.Object(ctx, kindLead, "leader")
	if err != nil {
		return peer{}, err
	}
	err = json.Unmarshal(body, &leader)
	return leader, err
}

func (e *Elector) observe(ctx context.Context, leader peer) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.observed != nil {
		if e.observed.peer == leader {
			return
		}
		e.observed.end()
		e.observed = nil
	}
	if leader.URL != "" && leader.ID != e.cfg.ID {
		e.observed = &observedTerm{peer: leader}
		e.observed.ctx, e.observed.end = context.WithCancel(ctx)
	}
}
