package agent

import (
	"crypto/tls"

	"github.com/atollhq/atoll/fleet/enrol"
)

// trust is how the hub is verified now.
func (c Config) trust(id enrol.Identity) (*tls.Config, error) {
	if c.ExtraRoots == nil {
		return id.Trust(c.Roots)
	}
	return id.TrustAlso(c.Roots, c.ExtraRoots())
}

// Reconnect drops the connection to the hub and dials again, because the proxy or the trusted CAs have changed.
func (a *Agent) Reconnect() {
	a.mu.Lock()
	line := a.channel
	a.mu.Unlock()
	if line != nil {
		line.Hangup()
		line.Retry()
	}
}
