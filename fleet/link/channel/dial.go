package channel

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/balancer"
	"github.com/atollhq/atoll/fleet/link/siteauth"
	"github.com/atollhq/atoll/internal/pathmtu"
	"github.com/atollhq/atoll/internal/remedy"
)

// unreachedError marks an attempt that ended before the TLS handshake: in DNS, on the way, at a proxy or at a closed port.
type unreachedError struct{ error }

func (e unreachedError) Unwrap() error { return e.error }

// dial opens a connection and upgrades it. Where the hub does not see the certificate it sends a nonce, and the site signs it.
func (c *Client) dial(ctx context.Context) (*websocket.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	id, err := c.cfg.Identity()
	if err != nil {
		return nil, err
	}
	h := c.cfg.Hello()
	h.Versions.Wire, h.Time = wire.Version, time.Now().UTC()
	hello, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	header := http.Header{wire.HeaderHello: {base64.StdEncoding.EncodeToString(hello)}}
	var opened atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeStart: func() { opened.Store(true) }})
	ws, answer, err := c.upgrade(ctx, id, header)
	if err != nil && !opened.Load() {
		return nil, unreachedError{refusal(answer, err)}
	}
	if err != nil && answer != nil && answer.StatusCode == http.StatusUnauthorized && answer.Header.Get(wire.HeaderNonce) != "" {
		signed, signErr := siteauth.Sign(id.Certificate, answer.Header.Get(wire.HeaderNonce), hello)
		if signErr != nil {
			return nil, signErr
		}
		header.Set(wire.HeaderProof, signed)
		ws, answer, err = c.upgrade(ctx, id, header)
	}
	if err != nil {
		return nil, refusal(answer, err)
	}
	return ws, nil
}

func (c *Client) hubTransport(id Identity, mss pathmtu.MSS) *http.Transport {
	tlsConfig := id.TLS.Clone()
	tlsConfig.MinVersion = tls.VersionTLS13
	tlsConfig.NextProtos = []string{"http/1.1"}
	tlsConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &id.Certificate, nil }
	dial := c.cfg.Dial
	if dial == nil {
		dial = mss.Dial
	}
	return &http.Transport{
		Proxy: c.cfg.Proxy, TLSClientConfig: tlsConfig, TLSHandshakeTimeout: helloTimeout, MaxResponseHeaderBytes: headerBytes,
		ReadBufferSize: idleBufferBytes * 4, WriteBufferSize: idleBufferBytes * 4, OnProxyConnectResponse: balancer.CheckTunnel,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if err == nil {
				tune(conn)
			}
			return conn, err
		},
	}
}

func (c *Client) upgrade(ctx context.Context, id Identity, header http.Header) (*websocket.Conn, *http.Response, error) {
	transport := c.hubTransport(id, c.segments.size())
	ctx, stalled := watchStall(ctx)
	var used net.Conn
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { used = info.Conn }})
	ws, answer, err := websocket.Dial(ctx, cmp.Or(id.URL, c.cfg.URL)+cmp.Or(c.cfg.Path, wire.PathChannel), &websocket.DialOptions{
		HTTPHeader: header, Subprotocols: []string{callsProtocol},
		HTTPClient: &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
	})
	if stalled(err) {
		c.segments.stalled()
	}
	if err != nil {
		transport.CloseIdleConnections()
	} else if c.cfg.Dialed != nil {
		c.cfg.Dialed(withoutTLS(used), answer.Header.Get(wire.HeaderAddress))
	}
	return ws, answer, err
}

// withoutTLS returns the connection below the TLS of the hub and that of a proxy.
func withoutTLS(conn net.Conn) net.Conn {
	if outer, ok := conn.(*tls.Conn); ok {
		return withoutTLS(outer.NetConn())
	}
	return conn
}

// refusal makes an error of an answer that is no upgrade.
func refusal(answer *http.Response, err error) error {
	if answer == nil {
		var unwrapped interface{ Unwrap() error }
		if errors.As(err, &unwrapped) && unwrapped.Unwrap() != nil {
			err = unwrapped.Unwrap()
		}
		return fmt.Errorf("reach the hub: %w", balancer.ExplainDial(err))
	}
	var p wire.Problem
	body, _ := io.ReadAll(io.LimitReader(answer.Body, 1024)) // the library keeps no more
	if wire.Unmarshal(body, &p) != nil || p.Detail == "" {
		if foreign := balancer.CheckStatus(answer.StatusCode); foreign != nil {
			return foreign
		}
		p.Detail = answer.Status
	}
	text := wire.OneLine(p.Detail)
	switch answer.StatusCode {
	case http.StatusServiceUnavailable, http.StatusTooManyRequests:
		after, parseErr := strconv.Atoi(answer.Header.Get("Retry-After"))
		if parseErr == nil && after > 0 && after < 3600 {
			return &busyError{after: time.Duration(after) * time.Second, text: "the hub is busy: " + text}
		}
		return fmt.Errorf("the hub is busy: %s", text)
	case http.StatusConflict:
		return fmt.Errorf("%w: %s", ErrSuperseded, text)
	case http.StatusForbidden, http.StatusUnauthorized:
		err = fmt.Errorf("%w: %s", ErrRefused, text)
		if p.Remedy != "" {
			err = remedy.Wrap(err, "%s", p.Remedy)
		}
		return err
	}
	return balancer.ExplainStatus(answer.StatusCode, fmt.Errorf("the hub answers %d: %s", answer.StatusCode, text))
}
