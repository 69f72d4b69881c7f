package proxy

import "net/netip"

// Lags reports whether other endpoints are preferred to the one at address.
func (p *Proxy) Lags(address netip.AddrPort) bool { return p.upstream.endpoint(address).lagging.Load() }

// InFlight returns the number of requests that are being forwarded.
func (p *Proxy) InFlight() int64 { return p.clients.requests.Load() }
