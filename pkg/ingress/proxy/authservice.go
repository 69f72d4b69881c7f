package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// maxDiscardedBytes is how much of an answer's body is read in order to reuse the connection.
const maxDiscardedBytes = 16 << 10

// authService is the compiled form of a route.ExternalAuth.
type authService struct {
	balancer  *balancer
	transport func() (t http.RoundTripper, scheme string)
}

func (c *compiler) authService(auth *route.Auth) *authService {
	if auth == nil || auth.External == nil {
		return nil
	}
	spec, u := auth.External, c.upstream
	return &authService{newBalancer([]route.Backend{spec.Service}, c.backend), sync.OnceValues(func() (http.RoundTripper, string) {
		if spec.ServerName == "" {
			return u.transport(spec.Service.Protocol, false)
		}
		// The shared pool is keyed by address and holds unverified connections. This one empties by its idle timeout.
		t := u.https.Clone()
		t.TLSClientConfig = &tls.Config{ServerName: spec.ServerName, InsecureSkipVerify: !spec.Verify}
		t.Protocols.SetHTTP2(false)
		if spec.Verify {
			roots, err := x509.SystemCertPool()
			if err != nil {
				u.log.Warn("cannot read the system's CAs", "err", err)
				roots = x509.NewCertPool()
			}
			roots.AppendCertsFromPEM([]byte(spec.CAPEM))
			t.TLSClientConfig.RootCAs = roots
		}
		return t, "https"
	})}
}

// askAuthService returns zero, or the status with which to refuse the request.
func (x *exchange) askAuthService() (refusal int) {
	defer x.proxy.clients.requests.Add(-1)
	if !x.countRequest() {
		return http.StatusServiceUnavailable
	}
	ctx, cancel := context.WithTimeout(x.request.Context(), x.proxy.Limits.AuthTimeout)
	defer cancel()
	request, ok := x.authRequest()
	if !ok {
		return http.StatusBadRequest
	}
	response, err := x.rule.authService.send(ctx, request)
	if err == nil {
		_, _ = io.CopyN(io.Discard, response.Body, maxDiscardedBytes)
		_ = response.Body.Close()
		x.authAnswer = response.Header
		switch status := response.StatusCode; {
		case status/100 == 2:
			return 0
		case status == http.StatusUnauthorized, status == http.StatusForbidden:
			return status
		}
		err = fmt.Errorf("status %d is not 2xx, 401 or 403", response.StatusCode)
	}
	if x.request.Context().Err() == nil {
		x.proxy.log.Warn("authentication service failed", "rule", x.rule.Name, "service", x.rule.Auth.External.Service.Name, "err", err)
	}
	return http.StatusInternalServerError
}

func (s *authService) send(ctx context.Context, request *http.Request) (response *http.Response, err error) {
	transport, scheme := s.transport()
	err = errors.New("no pod is ready")
	var tried []*endpoint
	for b := s.balancer.pick(); b != nil && err != nil && len(tried) < maxAttempts && ctx.Err() == nil; {
		e := b.next(tried)
		if e == nil {
			break
		}
		tried = append(tried, e)
		attempt := request.Clone(ctx)
		attempt.URL.Scheme, attempt.URL.Host = scheme, e.address
		response, err = transport.RoundTrip(attempt)
	}
	return response, err
}

// authRequest describes the request in the headers that ingress-nginx uses. Services decide by those, so none of them
// may come from the client.
func (x *exchange) authRequest() (request *http.Request, ok bool) {
	spec := x.rule.Auth.External
	u, err := url.ParseRequestURI(x.expandVariables(spec.URI))
	if err != nil {
		return nil, false
	}
	if plain, ambiguous := dotSegments(u.Path); plain || ambiguous { // a variable must not lead to another resource
		return nil, false
	}
	h := x.request.Header.Clone()
	// These concern the client's connection, the body or the client's cache, and could cause a status such as 304.
	deleteSpellings(h, "Connection", "Keep-Alive", "Proxy-Connection", "Proxy", "Te", "Upgrade", "Http2-Settings", "Forwarded",
		"Content-Length", "Expect", "Range", "If-Range", "If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since")
	x.setForwardingHeaders(h)
	for name, value := range map[string]string{
		"X-Original-Url": "$scheme://$http_host$request_uri", "X-Original-Uri": "$request_uri", "X-Original-Method": "$request_method",
		"X-Scheme": "$scheme", "X-Auth-Request-Redirect": spec.ReturnTo, "X-Sent-From": "nginx-ingress-controller",
	} {
		deleteSpellings(h, name)
		h.Set(name, x.expandVariables(value))
	}
	return &http.Request{Method: spec.Method, URL: u, Host: x.expandVariables(spec.Host), Header: h}, true
}

// expandVariables replaces those of annotation.Variables. Host and path are the ones that the rule was chosen for, so
// that the service does not judge another spelling by another policy.
func (x *exchange) expandVariables(template string) string {
	host := x.host
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	return os.Expand(template, func(name string) string {
		switch name {
		case "host":
			return host
		case "http_host", "best_http_host":
			if port := (&url.URL{Host: x.request.Host}).Port(); port != "" {
				return host + ":" + port
			}
			return host
		case "scheme", "pass_access_scheme":
			return x.origin.scheme()
		case "request_uri":
			return x.requestURI()
		case "escaped_request_uri":
			return url.QueryEscape(x.requestURI())
		case "request_method":
			return x.request.Method
		case "remote_addr":
			return x.origin.clientText
		}
		return ""
	})
}

func (x *exchange) requestURI() string {
	uri := x.path.slice(0, len(x.path.clean))
	if query := x.request.URL.RawQuery; query != "" {
		uri += "?" + query
	}
	return uri
}
