package proxy

import (
	"cmp"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// exchange is one request on its way through the proxy.
type exchange struct {
	target
	w      http.ResponseWriter
	proxy  *Proxy
	conn   *clientConn
	router *router
	origin origin
	rule   *rule
	body   *requestBody // nil if the request has none

	user       string          // of basic authentication, whether or not the password is right
	authAnswer http.Header     // of the authentication service
	identity   *clientIdentity // nil unless the rule asks for a certificate

	// Set for a request that is forwarded.
	backend  *backend
	endpoint *endpoint
	pinnedTo *endpoint        // by the request's affinity cookie
	imported *http.ClientConn // to another site, for a request that overflows
	outPath  string
	watchdog watchdog

	heldUntil *time.Time // the end of the wait for a successor, once that has begun
	progress
}

// ServeHTTP implements http.Handler.
func (l *listener) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := &exchange{w: w, proxy: l.proxy, conn: r.Context().Value(connKey{}).(*clientConn), router: l.router.Load()}
	x.request, x.host = r, hostName(r.Host)
	x.beginCounting()
	x.origin = x.router.originOf(r, x.conn)
	if r.ContentLength != 0 {
		x.body = newRequestBody(x)
		defer x.body.finish()
	}
	defer x.finishCounting()
	if status := x.route(); status != 0 {
		x.fail(status)
		return
	}
	if x.rule.AccessLog && l.proxy.AccessLog != nil {
		defer x.record()()
	}
	switch rule := x.rule; {
	case !x.checkCertificate():
	case !sourceAllowed(&rule.Rule, x.origin.client):
		x.fail(http.StatusForbidden)
	case rule.CORS != nil && isPreflight(r):
		answerPreflight(rule.CORS, r, w.Header())
		x.answer(http.StatusNoContent, "")
	case rule.Status != 0:
		x.fail(rule.Status)
	case rule.Redirect != nil:
		x.redirect(rule.Redirect)
	case !x.authenticate():
	case rule.Respond != nil:
		w.Header().Set("Content-Type", rule.Respond.ContentType)
		editHeaders(w.Header(), rule.ResponseHeaders)
		x.answer(http.StatusOK, rule.Respond.Body)
	case rule.MaxBodyBytes > 0 && r.ContentLength > rule.MaxBodyBytes:
		x.fail(http.StatusRequestEntityTooLarge)
	default:
		x.forward()
	}
}

// route finds the request's rule, or returns the status to answer with.
func (x *exchange) route() (status int) {
	if x.request.Method == http.MethodConnect {
		return http.StatusMethodNotAllowed
	}
	var ok bool
	if x.path, ok = parsePath(x.request.URL); !ok {
		return http.StatusBadRequest
	}
	if x.router.secure != (x.conn.tls != nil) { // the listener changed its protocol while the connection was open
		x.w.Header().Set("Connection", "close")
		return http.StatusMisdirectedRequest
	}
	host := x.router.hosts.find(x.host)
	if x.router.strictSNI && host != nil && host != x.router.hosts.find(hostName(x.conn.tls.ConnectionState().ServerName)) {
		return http.StatusMisdirectedRequest
	}
	if x.rule = host.match(&x.target); x.rule == nil {
		return http.StatusNotFound
	}
	x.applyForwardedScheme()
	return 0
}

func sourceAllowed(rule *route.Rule, client netip.Addr) bool {
	mayAuthenticate := rule.Auth != nil && rule.Auth.Any
	return !inRanges(rule.DenySources, client) && (len(rule.AllowSources) == 0 || mayAuthenticate || inRanges(rule.AllowSources, client))
}

func inRanges(ranges []netip.Prefix, client netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(client) })
}

func (x *exchange) redirect(spec *route.Redirect) {
	location := spec.URL
	if location == "" {
		path, ok := x.rule.rewrite(x.path, spec.Path)
		host := cmp.Or(strings.Trim(spec.Host, "[]"), x.host)
		if !ok || host == "" {
			x.fail(http.StatusBadRequest)
			return
		}
		u := url.URL{Scheme: cmp.Or(spec.Scheme, x.origin.scheme()), RawQuery: x.request.URL.RawQuery}
		port := cmp.Or(spec.Port, wellKnownPort(spec.Scheme), x.origin.port)
		u.Host = net.JoinHostPort(host, strconv.Itoa(int(port)))
		if port == wellKnownPort(u.Scheme) {
			u.Host = u.Host[:strings.LastIndexByte(u.Host, ':')]
		}
		setPath(&u, path)
		location = u.String()
	}
	x.w.Header().Set("Location", location)
	editHeaders(x.w.Header(), x.rule.ResponseHeaders)
	x.answer(spec.Status, "")
}

func wellKnownPort(scheme string) uint16 {
	switch scheme {
	case "http":
		return 80
	case "https":
		return 443
	}
	return 0
}

// fail answers with an error of the proxy's own. The body names no backend and no cause, because clients may be strangers.
func (x *exchange) fail(status int) {
	x.w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	x.answer(status, strconv.Itoa(status)+" "+http.StatusText(status)+"\n")
}

// answer sends a response that does not come from a backend.
func (x *exchange) answer(status int, body string) {
	if x.whole = true; status >= http.StatusInternalServerError && x.request.Context().Err() != nil {
		x.responded(traffic.CodeAbandoned)
	} else {
		x.responded(status)
	}
	x.finishHeader(x.w.Header())
	x.addAuthCookies(x.w.Header(), status)
	if status != http.StatusNoContent {
		x.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	}
	x.boundStreamWrite(true)
	x.w.WriteHeader(status)
	_, _ = io.WriteString(x.w, body)
}

// finishHeader adds what every response needs, except one that switches protocols.
func (x *exchange) finishHeader(h http.Header) {
	if x.rule != nil && x.rule.CORS != nil && !isPreflight(x.request) {
		addCORS(x.rule.CORS, x.request, h)
	}
	// An HTTP/1 connection cannot be reused before the request body has ended. For HTTP/2, net/http turns the header into
	// a GOAWAY.
	ending := x.conn.listener.draining.Load() || x.proxy.shedding.Load() > 0
	if ending || (x.request.ProtoMajor == 1 && x.body != nil && !x.body.ended.Load()) {
		x.conn.dismissed.Store(true)
		h.Set("Connection", "close")
	}
}

// boundStreamWrite starts or stops the timeout for an HTTP/2 client that withholds flow-control credit. Such a client
// blocks a response without blocking the socket, so the deadline of clientConn.Write does not apply.
func (x *exchange) boundStreamWrite(on bool) {
	if x.request.ProtoMajor == 1 {
		return
	}
	var deadline time.Time
	if on {
		deadline = time.Now().Add(x.proxy.Limits.ClientTimeout)
	}
	_ = http.NewResponseController(x.w).SetWriteDeadline(deadline)
}

func editHeaders(h http.Header, edits route.HeaderEdits) {
	for _, name := range edits.Remove {
		h.Del(name)
	}
	for _, field := range edits.Set {
		h.Set(field.Name, field.Value)
	}
	for _, field := range edits.Add {
		h.Add(field.Name, field.Value)
	}
}
