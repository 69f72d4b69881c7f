package enrol

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// TokenPin returns the pin that a new token carries.
func (s *Service) TokenPin() string { return Pin(s.tokenRoots()) }

// PinnedRoots fetches the hub's CAs in PEM, and returns them only if they match the pin. No secret is sent.
func (c Client) PinnedRoots(ctx context.Context, pin string) ([]byte, error) {
	blind := &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true} //nolint:gosec // what comes is compared with the pin, and nothing is sent
	answer, _, err := c.callWith(ctx, blind, http.MethodGet, wire.PathTrust, nil)
	if err == nil && Pin(answer.Roots) != pin { // a hub that is replacing its CA has two answers
		answer, _, err = c.callWith(ctx, blind, http.MethodGet, wire.PathTrust+"?"+queryPin+"="+url.QueryEscape(pin), nil)
	}
	if err != nil {
		return nil, fmt.Errorf("ask %s who it is: %w", c.URL, err)
	}
	if Pin(answer.Roots) != pin {
		return nil, remedy.Wrap(fmt.Errorf("%s is not the hub for which the token was made", c.URL), "check the address, and make a new token if the hub has a new authority")
	}
	return answer.Roots, nil
}
