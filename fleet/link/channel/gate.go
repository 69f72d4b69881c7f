package channel

import (
	"net"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Gate returns a listener that takes only so many connections a second, and a second's worth at once. The others wait in the kernel's queue, or
// come again: when thousands of sites return together, greeting them costs all the processor, and what else the hub has to do, such as
// starting, must not stand still for it.
func Gate(l net.Listener, perSecond int) net.Listener {
	return &gate{Listener: l, limiter: rate.NewLimiter(rate.Limit(perSecond), perSecond), closed: make(chan struct{})}
}

type gate struct {
	net.Listener
	limiter *rate.Limiter
	once    sync.Once
	closed  chan struct{}
}

// Accept implements net.Listener.
func (g *gate) Accept() (net.Conn, error) {
	if wait := g.limiter.Reserve().Delay(); wait > 0 {
		select {
		case <-time.After(wait):
		case <-g.closed:
			return nil, net.ErrClosed
		}
	}
	return g.Listener.Accept()
}

// Close implements net.Listener.
func (g *gate) Close() error {
	g.once.Do(func() { close(g.closed) })
	return g.Listener.Close()
}
