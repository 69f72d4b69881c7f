package formation

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

// Boxes have no authority in common before they are members. A connection between two is TLS 1.3 in which both show the certificate of
// their own key; then each proves that it has the site's token:
//
//	client -> server   HMAC(forming key, "client" exporter client's fingerprint server's fingerprint)
//	server -> client   1 for a proof that does not fit, and the end; else 0 and HMAC(forming key, "server" ...)
//
// The exporter (RFC 5705) is a secret of this very connection, so a proof is worth nothing on any other. What follows is HTTP/1.1. Agents have another
// forming key, with which they may ask where the site is and what the time is there.
const (
	proofBytes  = sha256.Size
	proofLabel  = "EXPORTER-atoll-form-1"
	proofWithin = 5 * time.Second
	proofGood   = 0
	proofBad    = 1
)

// ErrOtherToken tells that a box has another site token.
var ErrOtherToken = errors.New("the node has another site token")

func proof(key []byte, role string, state tls.ConnectionState, client, server string) ([]byte, error) {
	secret, err := state.ExportKeyingMaterial(proofLabel, nil, 32)
	if err != nil {
		return nil, err
	}
	mac := hmac.New(sha256.New, key)
	for _, part := range []string{role, string(secret), client, server} {
		fmt.Fprintf(mac, "%d:%s", len(part), part)
	}
	return mac.Sum(nil), nil
}

// dialBox connects to a box and lets both sides prove what they are. fingerprint may be empty for whoever has the token.
func dialBox(ctx context.Context, id identity.Identity, key []byte, address netip.AddrPort, fingerprint string) (conn net.Conn, box string, err error) {
	ctx, cancel := context.WithTimeout(ctx, proofWithin)
	defer cancel()
	dialer := &tls.Dialer{Config: id.ClientTLS(FormProtocol, fingerprint)}
	raw, err := dialer.DialContext(ctx, "tcp", address.String())
	if err != nil {
		return nil, "", fmt.Errorf("reach a node at %s: %w", address, err)
	}
	conn = raw
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	defer func() {
		if err != nil || !stop() {
			raw.Close()
			err = errors.Join(err, ctx.Err())
			conn = nil
		}
	}()
	state := raw.(*tls.Conn).ConnectionState() //nolint:forcetypeassert // tls.Dialer makes these
	box, err = identity.OfPeer(state)
	if err != nil {
		return nil, "", err
	}
	ours, err := proof(key, "client", state, id.Fingerprint(), box)
	if err != nil {
		return nil, "", err
	}
	theirs, err := proof(key, "server", state, id.Fingerprint(), box)
	if err != nil {
		return nil, "", err
	}
	if _, err := raw.Write(ours); err != nil {
		return nil, "", fmt.Errorf("prove the token to the node at %s: %w", address, err)
	}
	answer := make([]byte, 1+proofBytes)
	if _, err := io.ReadFull(raw, answer[:1]); err != nil {
		return nil, "", fmt.Errorf("the node at %s does not answer: %w", address, err)
	}
	if answer[0] == proofGood {
		if _, err := io.ReadFull(raw, answer[1:]); err != nil {
			return nil, "", fmt.Errorf("the node at %s does not prove its token: %w", address, err)
		}
	}
	if answer[0] != proofGood || !hmac.Equal(answer[1:], theirs) {
		return nil, "", remedy.Wrap(fmt.Errorf("%w: %s", ErrOtherToken, address), "compare the tokens of the two nodes; those of one site are equal in every character")
	}
	return conn, box, nil
}

// boxListener makes connections of boxes out of connections.
type boxListener struct {
	net.Listener
	id      func() identity.Identity
	token   sitetoken.Token
	limiter *limiter
}

// Accept implements net.Listener. The handshake is made at the first read, by the goroutine that serves the connection.
func (l *boxListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	id := l.id()
	return &boxConn{Conn: raw, tls: tls.Server(raw, id.ServerTLS(FormProtocol)), id: id, token: l.token, limiter: l.limiter}, nil
}

// boxConn is the server's side of a connection between boxes.
type boxConn struct {
	net.Conn // below TLS: for addresses and deadlines
	tls      *tls.Conn
	id       identity.Identity
	token    sitetoken.Token
	limiter  *limiter

	once  sync.Once
	err   error
	box   string // fingerprint of the other side, which has the token
	agent bool   // it has shown the form for agents
}

func (c *boxConn) Read(p []byte) (int, error) {
	if err := c.handshake(); err != nil {
		return 0, err
	}
	return c.tls.Read(p)
}

func (c *boxConn) Write(p []byte) (int, error) {
	if err := c.handshake(); err != nil {
		return 0, err
	}
	return c.tls.Write(p)
}

func (c *boxConn) Close() error { return c.tls.Close() }

func (c *boxConn) handshake() error {
	c.once.Do(func() { c.err = c.shake() })
	return c.err
}

func (c *boxConn) shake() error {
	from := addrOf(c.RemoteAddr())
	if !c.limiter.allow(from) {
		return ErrTooMany
	}
	timer := time.AfterFunc(proofWithin, func() { _ = c.Conn.Close() })
	defer timer.Stop()
	if err := c.tls.Handshake(); err != nil {
		return err
	}
	state := c.tls.ConnectionState()
	box, err := identity.OfPeer(state)
	if err != nil {
		return err
	}
	shown := make([]byte, proofBytes)
	if _, err := io.ReadFull(c.tls, shown); err != nil {
		return err
	}
	var key []byte
	for _, form := range []sitetoken.Token{c.token, c.token.Agents()} {
		theirs, err := proof(form.FormingKey(), "client", state, box, c.id.Fingerprint())
		if err != nil {
			return err
		}
		if hmac.Equal(shown, theirs) {
			key, c.agent = form.FormingKey(), form.OfAgents()
		}
	}
	if key == nil {
		c.limiter.fail(from)
		_, _ = c.tls.Write([]byte{proofBad})
		return ErrOtherToken
	}
	ours, err := proof(key, "server", state, box, c.id.Fingerprint())
	if err != nil {
		return err
	}
	if _, err := c.tls.Write(append([]byte{proofGood}, ours...)); err != nil {
		return err
	}
	c.box = box
	return nil
}

type boxConnKey struct{}

// rememberBox is a ConnContext for an http.Server: handlers find which box asks.
func rememberBox(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, boxConnKey{}, conn)
}

// boxOf is the fingerprint of the box that asks.
func boxOf(r *http.Request) string {
	conn, ok := r.Context().Value(boxConnKey{}).(*boxConn)
	if !ok {
		return ""
	}
	return conn.box
}

// noAgent refuses a box that has shown the token of agents.
func noAgent(r *http.Request) error {
	if conn, ok := r.Context().Value(boxConnKey{}).(*boxConn); ok && !conn.agent {
		return nil
	}
	return remedy.Wrap(ErrAgentToken, "start this node with `atoll agent`; or, if it is to be a server, give it the token that `sudo atoll token site` prints on one")
}

func addrOf(a net.Addr) netip.Addr {
	at, _ := netip.ParseAddrPort(a.String())
	return at.Addr().Unmap()
}
