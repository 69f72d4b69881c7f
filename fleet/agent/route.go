package agent

import (
	"crypto/tls"

	"github.com/atollhq/atoll/fleet/link/enrol"
)

// trust is how the hub is verified now.
func (c Config) trust(id enrol.Identity) (*tls.Config, error) {
	roots := c.hubOf(id).Roots
	if c.ExtraRoots == nil {
		return id.Trust(roots)
	}
	return id.TrustAlso(roots, c.ExtraRoots())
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
