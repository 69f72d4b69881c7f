package formation

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/atollhq/atoll/pkg/formation/discovery"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

// Bounds that tests reach for.
const (
	MaxHellos      = maxHellos
	MaxHelloBytes  = maxHelloBytes
	MaxQueue       = maxQueue
	MaxPeerWaiting = maxPeerWaiting
	MaxLimited     = maxLimited
	FailuresAtOnce = failuresAtOnce
	FailureEvery   = failureEvery
)

// Hear has a box hear an announcement of somebody who has its token, or a record of one.
func (b *Box) Hear(a discovery.Announcement, from netip.Addr) { b.heard(a, from) }

// Hear has a finder hear an announcement of somebody who has its token, and returns whether it asks all servers to answer afterwards.
func (f *Finder) Hear(a discovery.Announcement, from netip.Addr) (asks bool) {
	f.hear(a, from)
	return f.asking()
}

// NewTLSListener is newTLSListener.
func NewTLSListener(l net.Listener, config *tls.Config) net.Listener {
	return newTLSListener(l, config)
}

// ReadHello is readHello.
func ReadHello(conn net.Conn, timeout time.Duration) ([]string, []byte, error) {
	wants, read, err := readHello(conn, timeout)
	return wants.protocols, read, err
}

// Limiter is limiter with a clock.
type Limiter struct{ l *limiter }

// NewLimiter returns a limiter with a clock.
func NewLimiter(now func() time.Time) Limiter {
	l := newLimiter()
	l.now = now
	return Limiter{l}
}

// Allow is limiter.allow.
func (l Limiter) Allow(a netip.Addr) bool { return l.l.allow(a) }

// Fail is limiter.fail.
func (l Limiter) Fail(a netip.Addr) { l.l.fail(a) }

// Len is the number of addresses remembered.
func (l Limiter) Len() int { return len(l.l.clearAt) }

// Handler returns the HTTP API of a supervisor, without network and TLS.
func (s *Supervisor) Handler() http.Handler { return s.handler() }

// ReadProblem is readProblem.
func ReadProblem(r *http.Response) error { return readProblem(r) }

// ParseAuthority is parseAuthority.
func ParseAuthority(text []byte) (*x509.Certificate, error) { return parseAuthority(text) }

// SetNow gives a store another clock.
func (s *Secrets) SetNow(now func() time.Time) { s.now = now }

// Met tells whether a box was talked to lately.
func (b *Box) Met(box string) bool { return slices.Contains(b.met(), box) }

// ClaimRemoved has a box say in a request to another one that it was put out.
func (b *Box) ClaimRemoved(ctx context.Context, box string) error {
	v := b.view()
	v.Removed = true
	return b.http.call(ctx, box, "POST", "/v1/box", v, new(boxView))
}

// AnswerWithin has a box wait so long for the answers of others.
func (b *Box) AnswerWithin(d time.Duration) {
	b.http.http.Transport.(*http.Transport).ResponseHeaderTimeout = d
}

// Impostor has the token of a site and a key of its own, and answers whatever it likes to boxes that ask what it is, until its listener is closed.
func Impostor(l net.Listener, token sitetoken.Token, id identity.Identity, answer any) error {
	server := &http.Server{ReadHeaderTimeout: time.Second, ConnContext: rememberBox, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(answer)
	})}
	return server.Serve(&boxListener{Listener: l, id: func() identity.Identity { return id }, token: token, limiter: newLimiter()})
}
