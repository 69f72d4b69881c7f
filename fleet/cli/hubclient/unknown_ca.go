package hubclient

import (
	"crypto/x509"
	"errors"
	"net/http"

	"github.com/atollhq/atoll/internal/remedy"
)

// explainCA gives a remedy to the error that every earlier login gets after a rekey of the hub. As a transport, it also
// covers the requests for API objects.
type explainCA struct {
	next http.RoundTripper
	host string
}

// RoundTrip implements http.RoundTripper.
func (e explainCA) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := e.next.RoundTrip(r)
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		err = remedy.Wrap(err,
			"if the hub's keys were replaced, get the new CA's hash from its administrator, and run `atoll fleet login --ca-hash HASH %s`", e.host)
	}
	return response, err
}

// WrappedRoundTripper lets client-go find the underlying transport, to cancel requests and close connections.
func (e explainCA) WrappedRoundTripper() http.RoundTripper { return e.next }
