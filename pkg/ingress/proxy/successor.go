package proxy

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/network/lantcp"
)

// successorPoll is how often a waiting request looks for an endpoint.
const successorPoll = 50 * time.Millisecond

// service is what the backends of one name share, from one table to the next. When it loses its last working pod,
// requests wait for a successor. One that has never had a pod, or has had none for a while, fails them at once.
type service struct {
	current atomic.Pointer[backend] // of the newest table
	// lost is when the last endpoint left the table or could not be reached. It is nil from a response until then.
	lost atomic.Pointer[time.Time]
}

func (c *compiler) backend(spec route.Backend) *backend {
	b := newBackend(spec, c.endpoint)
	if b.service = c.services[spec.Name]; b.service != nil || spec.Invalid {
		return b
	}
	if b.service = c.previousServices[spec.Name]; b.service == nil {
		b.service = &service{}
		b.service.lost.Store(new(time.Time))
	}
	c.services[spec.Name] = b.service
	if before := b.service.current.Swap(b); before != nil && len(before.endpoints) > 0 && len(b.endpoints) == 0 {
		b.service.lost.Store(new(time.Now()))
	}
	return b
}

func (s *service) answered() {
	if s.lost.Load() != nil {
		s.lost.Store(nil)
	}
}

// awaitSuccessor reports whether it has found the request an endpoint. No byte of the request may have been sent.
// A trade check does not wait, since it must see the outage.
func (x *exchange) awaitSuccessor(ctx context.Context) bool {
	s := x.backend.service
	if x.request.UserAgent() == serviceimport.TradeCheckAgent {
		return false
	}
	s.lost.CompareAndSwap(nil, new(time.Now()))
	if lost := s.lost.Load(); x.heldUntil == nil {
		if lost == nil { // another request has just been answered
			lost = new(time.Now())
		}
		x.heldUntil = new(lost.Add(x.proxy.Limits.Successor))
	}
	// The server notices no hang-up while a body is unread, and a sale that its till has given up must not be booked.
	for time.Now().Before(*x.heldUntil) && retry.Sleep(ctx, successorPoll) && !lantcp.Inspect(x.conn.Conn).Ended {
		current := s.current.Load()
		if e := current.next(nil); e != nil && e.available() {
			x.backend, x.endpoint = &backend{Backend: x.backend.Backend, endpoints: current.endpoints, service: s}, e
			return true
		}
	}
	return false
}
