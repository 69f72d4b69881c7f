package replicator

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/network/lantcp"
	"github.com/atollhq/atoll/pkg/network/peers/peercert"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/peer"
)

const (
	// protocolName keeps a certificate that the node also uses elsewhere from being relayed between the two services.
	protocolName = "atoll-volume"
	listenPause  = 2 * time.Second
)

// network connects this replicator with the others over mutual TLS. New credentials apply to new connections.
type network struct {
	changed func()
	moved   chan struct{} // the address to listen on has changed

	mu             sync.Mutex
	address        string // empty on a site of one server, which opens no port
	peers          map[string]control.Peer
	certificate    tls.Certificate
	authorities    *x509.CertPool
	credentialsErr error
	listenErr      error
}

func newNetwork(changed func()) *network {
	return &network{changed: changed, moved: make(chan struct{}, 1), authorities: x509.NewCertPool()}
}

// apply keeps the last good credentials if the new ones are bad.
func (n *network) apply(desired control.Desired) {
	n.mu.Lock()
	defer n.mu.Unlock()
	address := ""
	for node := range desired.Peers {
		if node != desired.Node {
			address = desired.Listen
		}
	}
	if address != n.address {
		loop.Wake(n.moved)
	}
	n.address, n.peers, n.credentialsErr = address, desired.Peers, nil
	authorities := x509.NewCertPool()
	certificate, err := tls.X509KeyPair(desired.TLS.Certificate, desired.TLS.Key)
	if err == nil && !authorities.AppendCertsFromPEM(desired.TLS.CA) {
		err = errors.New("no CA certificate")
	}
	if err == nil {
		n.certificate, n.authorities = certificate, authorities
	} else if address != "" {
		n.credentialsErr = remedy.Wrap(fmt.Errorf("load the replicator's certificate: %w", err), "restart atoll on this node")
	}
}

func (n *network) problem() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return errors.Join(n.credentialsErr, n.listenErr)
}

// serve keeps the host reachable at the latest address until ctx ends.
func (n *network) serve(ctx context.Context, host *peer.Host) {
	for ctx.Err() == nil {
		select {
		case <-n.moved: // the address is read below
		default:
		}
		serving, stop := context.WithCancel(ctx)
		var listening sync.WaitGroup
		n.mu.Lock()
		address := n.address
		n.mu.Unlock()
		n.setListenErr(nil)
		listening.Go(func() {
			for ; address != "" && serving.Err() == nil; retry.Sleep(serving, listenPause) {
				if err := n.listen(serving, host, address); serving.Err() == nil {
					n.setListenErr(err)
				}
			}
		})
		loop.Wait(ctx, n.moved)
		stop()
		listening.Wait()
	}
}

func (n *network) listen(ctx context.Context, host *peer.Host, address string) error {
	config := net.ListenConfig{Control: lantcp.Control(0)}
	config.SetMultipathTCP(false)
	listener, err := config.Listen(ctx, "tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		_, port, _ := net.SplitHostPort(address)
		return remedy.Wrap(fmt.Errorf("port %s, which replicated volumes need, is in use by another process on this node", port),
			"stop that process; ss -ltnp 'sport = :%s' names it", port)
	} else if err != nil {
		return fmt.Errorf("listen for the other replicators: %w", err)
	}
	defer listener.Close()
	n.setListenErr(nil)
	return host.Serve(ctx, tls.NewListener(listener, &tls.Config{
		MinVersion:         tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return n.tlsConfig(""), nil },
	}))
}

func (n *network) setListenErr(err error) {
	n.mu.Lock()
	n.listenErr = err
	n.mu.Unlock()
	n.changed()
}

func (n *network) peer(node string) control.Peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.peers[node]
}

func (n *network) givenUp(node string) bool { return n.peer(node).GivenUp }

func (n *network) answers(ctx context.Context, node string) bool {
	address := n.peer(node).Address
	return address != "" && lantcp.Answers(ctx, address)
}

// dial sets no timeout in the kernel, which would also end the connection to a copy that reads slowly.
func (n *network) dial(ctx context.Context, node string) (net.Conn, error) {
	address := n.peer(node).Address
	if address == "" {
		return nil, fmt.Errorf("the address of node %s is not known", node)
	}
	conn, err := lantcp.Dial(ctx, &net.Dialer{Control: lantcp.Control(0)}, address)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(conn, n.tlsConfig(node))
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // the handshake's error says more
		return nil, err
	}
	return secure, nil
}

// tlsConfig is for both ends of a connection. It accepts the given node, or any peer if node is empty.
func (n *network) tlsConfig(node string) *tls.Config {
	n.mu.Lock()
	defer n.mu.Unlock()
	peers, authorities := n.peers, n.authorities
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protocolName, control.GuardProtocol}, Certificates: []tls.Certificate{n.certificate},
		SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		// Nodes are known by their common names, because their addresses change. VerifyConnection does all checks.
		ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error { return verify(state, authorities, peers, node) },
	}
}

func verify(state tls.ConnectionState, authorities *x509.CertPool, peers map[string]control.Peer, node string) error {
	if state.NegotiatedProtocol == "" || len(state.PeerCertificates) == 0 {
		return errors.New("the peer is not a replicator")
	}
	leaf := state.PeerCertificates[0]
	policy := peercert.Policy{Roots: authorities, Usage: x509.ExtKeyUsageAny, Intermediates: true}
	if err := policy.Verify(state.PeerCertificates); err != nil {
		return err
	}
	for name, p := range peers {
		if (node == "" || node == name) && p.CommonName != "" && p.CommonName == leaf.Subject.CommonName {
			return nil
		}
	}
	return fmt.Errorf("the peer's certificate names %q, which is not the expected server of this site", leaf.Subject.CommonName)
}
