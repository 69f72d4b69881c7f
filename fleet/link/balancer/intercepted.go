package balancer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/atollhq/atoll/internal/remedy"
)

// ErrIntercepted means that a captive portal, a proxy or a web filter has answered in the hub's place.
var ErrIntercepted = errors.New("something other than the hub answers")

const exemptNodes = "if the network has a captive portal or a web filter, sign in there, or have the nodes exempted; " +
	"otherwise check --hub and the hub's certificate. The site reconnects by itself"

func intercepted(err error, try string) error {
	return remedy.Wrap(fmt.Errorf("%w: %w", ErrIntercepted, err), "%s", try)
}

// foreignHandshake leaves out an unknown CA, which package proof explains.
func foreignHandshake(err error) bool {
	return errors.As(err, new(x509.HostnameError)) || errors.As(err, new(tls.RecordHeaderError)) || errors.Is(err, http.ErrSchemeMismatch)
}

// foreignStatus reports whether the hub never sends this status to a site without a problem document.
func foreignStatus(status int) bool {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusProxyAuthRequired,
		http.StatusUnavailableForLegalReasons, http.StatusNetworkAuthenticationRequired:
		return true
	}
	return status >= http.StatusOK && status < http.StatusBadRequest
}

// CheckStatus judges a response that is not one of the hub's documents. Errors: ErrIntercepted.
func CheckStatus(status int) error {
	if !foreignStatus(status) {
		return nil
	}
	return intercepted(fmt.Errorf("a page with the status %d %s", status, http.StatusText(status)), exemptNodes)
}

// CheckTunnel has the contract of http.Transport.OnProxyConnectResponse. Errors: ErrIntercepted.
func CheckTunnel(_ context.Context, proxy *url.URL, _ *http.Request, answer *http.Response) error {
	if answer.StatusCode == http.StatusOK || !foreignStatus(answer.StatusCode) {
		return nil // the transport reports a proxy that cannot reach the hub
	}
	return intercepted(fmt.Errorf("the proxy %s sends %d %s", proxy.Host, answer.StatusCode, http.StatusText(answer.StatusCode)),
		"check the proxy's user and password, and have the proxy allow the hub's host and port")
}
