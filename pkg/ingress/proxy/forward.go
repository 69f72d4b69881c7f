package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// maxAttempts is the number of endpoints that one request may try.
const maxAttempts = 3

// forward sends the request to one of the rule's backends.
func (x *exchange) forward() {
	defer x.proxy.clients.requests.Add(-1)
	if !x.countRequest() {
		x.fail(http.StatusServiceUnavailable)
		return
	}
	if status := x.choose(); status != 0 {
		x.fail(status)
		return
	}
	ctx, cancel := context.WithCancelCause(x.request.Context())
	defer cancel(nil)
	x.watchdog.cancel = cancel
	defer x.watchdog.enter(phaseDone, 0)
	if d := x.rule.Timeouts.Request; d > 0 {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeoutCause(ctx, d, errBackendTimeout)
		defer stop()
	}
	// An h2c upgrade would open a tunnel whose requests no rule sees. Ignoring it is allowed, and Java's client asks for it.
	if strings.Contains(strings.ToLower(x.request.Header.Get("Upgrade")), "h2c") {
		x.request.Header.Del("Upgrade")
	}
	if o := x.rule.overflow; o != nil && x.mayOverflow() {
		defer x.admit(ctx, o).Add(-1)
	}
	if x.endpoint == nil && !x.awaitSuccessor(ctx) {
		x.fail(http.StatusServiceUnavailable)
		return
	}
	reverse := httputil.ReverseProxy{
		Rewrite: x.rewriteRequest, Transport: x, ModifyResponse: x.rewriteResponse, ErrorHandler: x.forwardFailed,
		BufferPool: &x.proxy.upstream.buffers, ErrorLog: x.proxy.upstream.errorLog,
	}
	request := x.request.WithContext(ctx)
	if x.body != nil {
		// ReverseProxy closes the body that it is given, and closing the server's would wait for a stalled client.
		x.body.limitBytes = x.rule.MaxBodyBytes
		request.Body = x.body
	}
	reverse.ServeHTTP(x.w, request)
	x.whole = true
}

// countRequest adds one to the requests in flight, and reports whether they are within the limit.
func (x *exchange) countRequest() bool {
	if x.proxy.clients.requests.Add(1) <= int64(x.proxy.Limits.Requests) {
		return true
	}
	x.proxy.log.Warn("request limit reached", "rule", x.rule.Name)
	x.w.Header().Set("Retry-After", "1")
	return false
}

// choose sets the path, the backend and the first endpoint if there is one, or returns the status to answer with.
func (x *exchange) choose() (status int) {
	var ok bool
	if x.outPath, ok = x.rule.rewrite(x.path, x.rule.RewritePath); !ok {
		return http.StatusBadRequest
	}
	if x.backend, x.pinnedTo = x.rule.balancer.pinned(x.request, x.rule.Affinity); x.pinnedTo != nil {
		x.endpoint = x.pinnedTo
		return 0
	}
	if x.backend = x.rule.balancer.pick(); x.backend == nil || x.backend.Invalid {
		return http.StatusInternalServerError
	}
	x.endpoint = x.backend.next(nil)
	return 0
}

func (x *exchange) rewriteRequest(r *httputil.ProxyRequest) {
	out := r.Out
	setPath(out.URL, x.outPath)
	out.URL.RawQuery = r.In.URL.RawQuery // ReverseProxy drops what Go cannot parse, such as semicolons
	out.URL.User = nil
	h := out.Header
	delete(h, "Expect") // the server answers it when the body is first read
	x.setForwardingHeaders(h)
	x.setIdentity(h)
	editHeaders(h, x.rule.RequestHeaders)
	editHeaders(h, x.backend.RequestHeaders)
	out.Host = cmp.Or(x.rule.RewriteHost, h.Get("Host"), out.Host)
	preventReplay(h)
}

// preventReplay keeps http.Transport from repeating a POST without a body because of an idempotency key, which the
// backend may ignore. The transport looks only for the canonical spelling, and backends accept any.
func preventReplay(h http.Header) {
	for _, name := range [...]string{"Idempotency-Key", "X-Idempotency-Key"} {
		if values, ok := h[name]; ok {
			delete(h, name)
			h[strings.ToLower(name)] = values
		}
	}
}

func (x *exchange) setForwardingHeaders(h http.Header) {
	for name := range h {
		if isForwardingHeader(name) {
			delete(h, name)
		}
	}
	values := []string{x.origin.clientText, x.origin.clientText, x.request.Host, x.origin.scheme(), x.origin.portText}
	for i, name := range [...]string{"X-Forwarded-For", "X-Real-Ip", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port"} {
		h[name] = values[i : i+1 : i+1] // one allocation for all five
	}
	x.setCertificateHeaders(h)
}

// isForwardingHeader reports the headers that backends trust a proxy for. CGI, PHP and WSGI read "_" as "-".
func isForwardingHeader(name string) bool {
	if len(name) < 2 || name[0] != 'X' {
		return false
	}
	const prefix = "X-Forwarded-"
	name = strings.ReplaceAll(name, "_", "-")
	return (len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix)) || strings.EqualFold(name, "X-Real-Ip")
}

// RoundTrip implements http.RoundTripper for the ReverseProxy: it tries endpoints until one answers.
func (x *exchange) RoundTrip(out *http.Request) (*http.Response, error) {
	transport, scheme := x.proxy.upstream.transport(x.backend.Protocol, out.Header["Upgrade"] != nil)
	out.URL.Scheme, out.URL.Host = scheme, x.endpoint.address
	if x.imported != nil {
		return x.sendToImport(out)
	}
	ctx := out.Context()
	options := dialOptions{timeout: x.rule.Timeouts.Connect, began: time.Now()}
	if x.pinnedTo == nil {
		options.rivals = x.backend.endpoints
	}
	var tried []*endpoint
	for {
		x.awaitBackend(x.body == nil)
		response, err := transport.RoundTrip(out.WithContext(context.WithValue(ctx, dialOptionsKey{}, options)))
		if err == nil {
			x.backend.service.answered()
		}
		if err == nil || ctx.Err() != nil || !x.retryable(err) {
			return response, err
		}
		tried, options.rivals = append(tried, x.endpoint), nil
		_, unsent := errors.AsType[connectError](err)
		if lost, ok := errors.AsType[overtaken](err); ok && len(tried) < maxAttempts {
			x.endpoint = lost.by
		} else if next := x.backend.next(tried); next != nil && len(tried) < maxAttempts {
			x.endpoint = next
		} else if unsent && x.awaitSuccessor(ctx) {
			tried, options.began = nil, time.Now()
		} else {
			return nil, err
		}
		out = out.Clone(ctx) // the transport may still be reading the last request
		out.URL.Host = x.endpoint.address
	}
}

// retryable reports whether another attempt cannot make a backend act twice, for example book a sale twice.
func (x *exchange) retryable(err error) bool {
	if x.body != nil && x.body.started.Load() {
		return false
	}
	_, unsent := errors.AsType[connectError](err)
	return unsent || x.repeatable()
}

// repeatable reports whether the request has no body and no effect.
func (x *exchange) repeatable() bool {
	method := x.request.Method
	return x.body == nil && (method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions)
}

// awaitBackend starts the timeout for the response header if the request is complete, and otherwise the timeout for the
// backend to take more of the body.
func (x *exchange) awaitBackend(complete bool) {
	if complete {
		x.watchdog.enter(phaseRequest, timeout(x.rule.Timeouts.Read, defaultReadTimeout))
	} else {
		x.watchdog.enter(phaseRequest, timeout(x.rule.Timeouts.Send, defaultSendTimeout))
	}
}

func (x *exchange) rewriteResponse(response *http.Response) error {
	// http.Transport accepts both. The server would panic on the first, and ReverseProxy would leak the connection of
	// the second.
	switch status := response.StatusCode; {
	case status < http.StatusContinue:
		return fmt.Errorf("the backend answered with status %d", status)
	case status == http.StatusSwitchingProtocols && response.Request.Header["Upgrade"] == nil:
		return errors.New("the backend switched protocols although the request did not ask for it")
	}
	x.watchdog.enter(phaseResponse, 0)
	x.backendResponded(response)
	h := response.Header
	editHeaders(h, x.rule.ResponseHeaders)
	editHeaders(h, x.backend.ResponseHeaders)
	if a := x.rule.Affinity; a != nil && x.endpoint != x.pinnedTo {
		h.Add("Set-Cookie", affinityCookie(a, x.endpoint, x.origin.secure).String())
	}
	x.addAuthCookies(h, response.StatusCode)
	if response.StatusCode == http.StatusSwitchingProtocols {
		return nil
	}
	x.finishHeader(h)
	if h["Content-Type"] == nil {
		x.w.Header()["Content-Type"] = nil // otherwise the server guesses a type
	}
	if x.rule.Timeouts.Read > 0 || x.request.ProtoMajor > 1 {
		response.Body = &responseBody{response.Body, x}
	}
	return nil
}

func affinityCookie(a *route.Affinity, e *endpoint, secure bool) *http.Cookie {
	return &http.Cookie{
		Name: a.Cookie, Value: e.id, Path: cmp.Or(a.Path, "/"), MaxAge: max(int(a.MaxAge.Seconds()), 0),
		HttpOnly: true, Secure: secure,
	}
}

// forwardFailed answers a request for which no response header has been sent.
func (x *exchange) forwardFailed(_ http.ResponseWriter, r *http.Request, err error) {
	if x.body != nil && x.body.status.Load() != 0 {
		x.fail(int(x.body.status.Load()))
		return
	}
	status := http.StatusBadGateway
	if errors.Is(context.Cause(r.Context()), errBackendTimeout) {
		status, err = http.StatusGatewayTimeout, errBackendTimeout
	} else if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		status = http.StatusGatewayTimeout
	}
	if x.request.Context().Err() == nil { // a client that gives up is no fault of the backend
		x.proxy.log.Warn("request failed", "status", status, "rule", x.rule.Name, "backend", x.backend.Name,
			"endpoint", x.endpoint.address, "err", err)
	}
	x.fail(status)
}
