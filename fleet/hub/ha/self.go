package ha

import "net/http"

// Transport returns a transport whose identity headers this hub and its replicas trust.
func (f *Forwarder) Transport() (http.RoundTripper, error) { return f.peerTransport() }
