package proxy

import "time"

const (
	// shedFor outlasts a move of the virtual IP.
	shedFor = 10 * time.Second
	// shedGrace lets busy clients learn of the end from a response. Closing at once would lose requests on the wire.
	shedGrace = time.Second
)

// Shed ends connections between their requests for a while. A connection that a client keeps while the virtual IP
// moves would be reset by the next holder, and fail the client's next request.
func (p *Proxy) Shed() {
	p.shedding.Add(1)
	time.AfterFunc(shedFor, func() { p.shedding.Add(-1) })
	time.AfterFunc(shedGrace, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, l := range p.listeners {
			for key := range l.conns.Range {
				if c := key.(*clientConn); c.idle.Load() && !c.dismissed.Load() {
					_ = c.Close() // the client opens another
				}
			}
		}
	})
}
