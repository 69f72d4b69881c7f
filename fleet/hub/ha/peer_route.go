package ha

import (
	"context"
	"net/http"
)

// Replica returns the URL of another replica and a transport to it. The URL is empty if there is no such replica.
func (f *Forwarder) Replica(ctx context.Context, id string) (url string, rt http.RoundTripper, err error) {
	if f.Elector == nil {
		return "", nil, nil
	}
	transport, err := f.peerTransport()
	if err != nil {
		return "", nil, err
	}
	return f.Elector.peerURL(ctx, id), transport, nil
}
