package proxy

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// origin is a request's client, and the scheme and port that the client used. Behind a trusted proxy they differ from
// those of the connection.
type origin struct {
	client     netip.Addr
	clientText string
	secure     bool
	port       uint16
	portText   string
}

func (o origin) scheme() string {
	if o.secure {
		return "https"
	}
	return "http"
}

// originOf works for each request, because a front proxy sends the requests of many clients on one connection.
func (r *router) originOf(request *http.Request, conn *clientConn) origin {
	o := origin{client: conn.client, clientText: conn.clientText, secure: r.secure, port: r.publicPort, portText: r.publicPortText}
	if !inRanges(r.trustedProxies, conn.client) {
		return o
	}
	o.client = forwardedClient(request.Header["X-Forwarded-For"], conn.client, r.trustedProxies)
	o.clientText = o.client.String()
	scheme := forwardedScheme(request.Header["X-Forwarded-Proto"])
	if scheme == "" {
		return o
	}
	// Many proxies pass on a client's own X-Forwarded-Port, so the port comes from the Host header.
	o.secure, o.port = scheme == "https", wellKnownPort(scheme)
	port, err := strconv.ParseUint((&url.URL{Host: request.Host}).Port(), 10, 16)
	if err == nil && port != 0 {
		o.port = uint16(port)
	}
	o.portText = strconv.Itoa(int(o.port))
	return o
}

// forwardedClient reads X-Forwarded-For from the right, up to the first address that is not a trusted proxy. The client
// may have written everything to the left of that address, and to the left of an entry that is not an address.
func forwardedClient(lines []string, peer netip.Addr, trusted []netip.Prefix) netip.Addr {
	client := peer
	for _, entry := range slices.Backward(strings.Split(strings.Join(lines, ","), ",")) {
		address := parseForwardedAddress(strings.TrimSpace(entry))
		if !address.IsValid() || !inRanges(trusted, client) {
			break
		}
		client = address
	}
	return client
}

// parseForwardedAddress accepts a port, which some load balancers add. The result is not valid for any other text.
func parseForwardedAddress(text string) netip.Addr {
	address, err := netip.ParseAddr(text)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(text)
		address = withPort.Addr()
	}
	return address.Unmap().WithZone("")
}

// forwardedScheme returns "http", "https" or "". Only the last entry is certain to come from the trusted proxy.
func forwardedScheme(lines []string) string {
	list := strings.Join(lines, ",")
	scheme := strings.ToLower(strings.TrimSpace(list[strings.LastIndexByte(list, ',')+1:]))
	if scheme == "ws" || scheme == "wss" { // Traefik sends these for the handshake of a WebSocket
		scheme = "http" + scheme[len("ws"):]
	}
	if wellKnownPort(scheme) == 0 {
		return ""
	}
	return scheme
}

// pairRouters makes HTTP on port 80 and HTTPS on port 443 of one address each other's counterpart. routers has the
// order of listeners, with nil for a listener that is not served.
func pairRouters(listeners []route.Listener, routers []*router) {
	plain, secure := map[netip.Addr]*router{}, map[netip.Addr]*router{}
	for i, r := range routers {
		switch {
		case r == nil:
		case r.secure && r.publicPort == wellKnownPort("https"):
			secure[listeners[i].Address] = r
		case !r.secure && r.publicPort == wellKnownPort("http"):
			plain[listeners[i].Address] = r
		}
	}
	for address, r := range plain {
		if other := secure[address]; other != nil {
			r.counterpart, other.counterpart = other, r
		}
	}
}

// applyForwardedScheme makes a redirect to HTTPS depend on the client's scheme and not on the front proxy's.
//
// A client that has used HTTPS gets the rule that the redirect leads to. Skipping the redirect would be wrong, because
// only that rule has all restrictions, such as the demand for a client certificate.
func (x *exchange) applyForwardedScheme() {
	other := x.router.counterpart
	if x.origin.secure == x.router.secure || other == nil {
		return
	}
	otherRule := other.hosts.find(x.host).match(&x.target)
	plainRule := x.rule
	if x.router.secure {
		plainRule = otherRule
	}
	if otherRule != nil && x.onlyRedirectsToHTTPS(plainRule.Redirect) {
		x.router, x.rule = other, otherRule
	}
}

func (x *exchange) onlyRedirectsToHTTPS(r *route.Redirect) bool {
	return r != nil && r.URL == "" && r.Scheme == "https" && r.Path == nil &&
		(r.Host == "" || r.Host == x.host) && (r.Port == 0 || r.Port == wellKnownPort("https"))
}
