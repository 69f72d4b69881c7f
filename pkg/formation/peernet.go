package formation

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/network/lantcp"
)

// A member of the datastore has a URL for the others that names its key and no place: https://<fingerprint>.box:6443. It never changes.
const peerSuffix = ".box:6443"

// PeerURL is the URL of the member with this fingerprint.
func PeerURL(fingerprint string) string { return "https://" + fingerprint + peerSuffix }

// BoxOf returns the fingerprint of the member with these URLs, or "".
func BoxOf(peerURLs []string) string {
	for _, u := range peerURLs {
		if box, ok := strings.CutSuffix(strings.TrimPrefix(u, "https://"), peerSuffix); ok && identity.Valid(box) {
			return box
		}
	}
	return ""
}

const (
	peerHandshake = 5 * time.Second
	// A member that was cut off is dialled anew as soon as it can be reached, instead of waiting for the kernel's growing pauses.
	peerUnanswered = 3 * time.Second
	maxPeerWaiting = 256 // connections that have not shown to be a member's
)

// PeerNet connects the members of the datastore by key. It is a component, and a net.Listener whose connections are proven to be those of
// members. While nobody accepts, connections are refused at once: who asks need not wait for a datastore that has not started.
type PeerNet struct {
	box *Box
	// members lists who may connect: fingerprints by id. It is asked for each connection.
	members func() map[uint64]string
	// Farewell is the answer to the greeting of a member that was put out: it goes on as one until it is told. Nil, here or as the answer: nothing. Set
	// it before the component runs.
	Farewell func(greeting []byte) []byte

	conns     chan net.Conn
	accepting atomic.Int32
	user      atomic.Pointer[peerUser]
}

// peerUser is who accepts connections, until it closes the listener.
type peerUser struct {
	gone  chan struct{}
	close func() // can be called again
}

// PeerNet returns the network for the datastore of this box.
func (b *Box) PeerNet(members func() map[uint64]string) *PeerNet {
	p := &PeerNet{box: b, members: members, conns: make(chan net.Conn)}
	p.Reopen()
	return p
}

// Reopen makes the listener usable again after Close.
func (p *PeerNet) Reopen() {
	gone := make(chan struct{})
	p.user.Store(&peerUser{gone, sync.OnceFunc(func() { close(gone) })})
}

// Accept implements net.Listener.
func (p *PeerNet) Accept() (net.Conn, error) {
	p.accepting.Store(1)
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.user.Load().gone:
		p.accepting.Store(0)
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: p.Addr(), Err: net.ErrClosed}
	}
}

// Close implements net.Listener.
func (p *PeerNet) Close() error {
	p.accepting.Store(0)
	p.user.Load().close()
	return nil
}

// Addr implements net.Listener.
func (p *PeerNet) Addr() net.Addr { return p.box.Peers.Addr() }

// Name implements run.Component.
func (*PeerNet) Name() string { return "peers" }

// Run implements run.Component.
func (p *PeerNet) Run(ctx context.Context, ready func()) error {
	stop := context.AfterFunc(ctx, func() { _ = p.box.Peers.Close() })
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	waiting := newcomers{most: maxPeerWaiting}
	defer waiting.close()
	ready()
	for {
		conn, err := p.box.Peers.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("accept servers of the site: %w", err)
		}
		if forget, ok := waiting.enter(conn); ok {
			wg.Go(func() {
				defer forget()
				p.welcome(ctx, conn, forget)
			})
		}
	}
}

// welcome makes the handshake and hands the connection on. known is told that it is that of a member; false means that it was closed before.
func (p *PeerNet) welcome(ctx context.Context, raw net.Conn, known func() bool) {
	if p.accepting.Load() == 0 {
		raw.Close()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peerHandshake)
	defer cancel()
	id := p.box.identity()
	conn := tls.Server(raw, id.ServerTLS(PeerProtocol))
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return
	}
	box, err := identity.OfPeer(conn.ConnectionState())
	if err != nil || !slices.Contains(slices.Collect(maps.Values(p.members())), box) {
		p.box.log.Debug("a connection to the datastore refused", "peer", identity.Short(box), "from", raw.RemoteAddr().String(), "err", err)
		if err == nil && p.Farewell != nil {
			sayFarewell(conn, p.Farewell)
		}
		_ = conn.Close()
		return
	}
	if !known() {
		return
	}
	select {
	case p.conns <- conn:
	case <-ctx.Done():
		_ = conn.Close()
	}
}

// sayFarewell answers the greeting of a member that is none any more.
func sayFarewell(conn net.Conn, answer func(greeting []byte) []byte) {
	_ = conn.SetDeadline(time.Now().Add(peerHandshake))
	greeting := make([]byte, 512)
	if n, err := conn.Read(greeting); err == nil {
		_, _ = conn.Write(answer(greeting[:n]))
	}
}

// Dial connects to the member with this fingerprint, wherever it is.
func (p *PeerNet) Dial(ctx context.Context, box string) (net.Conn, error) {
	if box == "" {
		return nil, errors.New("the member is known by no key")
	}
	dialer := &net.Dialer{Timeout: peerUnanswered, Control: lantcp.Control(peerUnanswered), KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 3}}
	places := p.box.dir.places(box)
	conn, at, err := firstOf(ctx, places, func(ctx context.Context, at netip.AddrPort) (net.Conn, error) {
		id := p.box.identity()
		return (&tls.Dialer{NetDialer: dialer, Config: id.ClientTLS(PeerProtocol, box)}).DialContext(ctx, "tcp", at.String())
	})
	if err != nil {
		p.box.unreached.Store(time.Now().UnixNano()) // it may be elsewhere, and speaks when it hears us
		poke(p.box.poke)
		return nil, fmt.Errorf("reach the server %s: %w", identity.Short(box), err)
	}
	p.box.dir.worked(box, at)
	return conn, nil
}

// Verify tells whether a connection may speak for a member.
func (p *PeerNet) Verify(conn net.Conn, memberID uint64) error {
	secure, ok := conn.(interface{ ConnectionState() tls.ConnectionState })
	if !ok {
		return errors.New("the connection shows no key")
	}
	box, err := identity.OfPeer(secure.ConnectionState())
	if err != nil {
		return err
	}
	if p.members()[memberID] != box {
		return fmt.Errorf("%w: the key is not that of member %x", identity.ErrOtherBox, memberID)
	}
	return nil
}
