// Package balancer adds remedies to the errors that a load balancer, a proxy or a captive portal causes between a site
// and the hub.
package balancer

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
)

// ErrOldTLS does not pass until somebody reconfigures the load balancer.
var ErrOldTLS = errors.New("the server at the hub's address does not offer TLS 1.3")

// ErrNoWebSocket means that the request for the channel reached the hub without its Upgrade header.
var ErrNoWebSocket = errors.New("WebSockets do not reach the hub")

// ExplainDial explains a request that got no response. Errors: ErrOldTLS, ErrIntercepted.
func ExplainDial(err error) error {
	if foreignHandshake(err) {
		return intercepted(err, exemptNodes)
	}
	// crypto/tls has no type for the server's alert, nor for an answer with an older version.
	if text := err.Error(); !strings.Contains(text, "tls: ") || !strings.Contains(text, "protocol version") {
		return err
	}
	return remedy.Wrap(fmt.Errorf("%w: %w", ErrOldTLS, err),
		"enable TLS 1.3 on the load balancer or proxy in front of the hub (nginx: ssl_protocols TLSv1.3); "+
			"if the site's network has a captive portal or inspects TLS, have the nodes exempted")
}

// ExplainStatus explains a response that is not one of the hub's problem documents.
func ExplainStatus(status int, err error) error {
	switch status {
	case http.StatusBadGateway:
		return remedy.Wrap(err, "check that the hub runs, and that its load balancer connects to it with TLS 1.3 "+
			"(nginx: proxy_ssl_protocols TLSv1.3)")
	case http.StatusUpgradeRequired:
		return remedy.Wrap(fmt.Errorf("%w: %w", ErrNoWebSocket, err), "let the site's proxy and the hub's load balancer pass WebSockets: "+
			"HTTP/1.1 with the headers Upgrade and Connection")
	}
	return err
}
