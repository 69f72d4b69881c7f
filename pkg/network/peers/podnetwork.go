package peers

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/network/peers/peercert"
)

const dialTimeout = 1500 * time.Millisecond // leaves room for one retransmitted SYN

// Run waits for the node's address in the pod network, and serves there until ctx ends.
func (n *Network) Run(ctx context.Context, ready func()) error {
	ready() // the pod network's own component reports any delay
	for ; ctx.Err() == nil; retry.Sleep(ctx, 250*time.Millisecond) {
		if own := Address(n.Node(n.Self())); own.IsValid() {
			l, err := net.Listen("tcp", netip.AddrPortFrom(own, n.cfg.Port).String())
			if err == nil {
				return n.Serve(ctx, l)
			} else if !errors.Is(err, syscall.EADDRNOTAVAIL) {
				return remedy.Wrap(fmt.Errorf("listen for other nodes: %w", err),
					"stop the process that holds port %d (`ss -ltnp` names it)", n.cfg.Port)
			}
		}
	}
	return nil
}

// Serve answers other nodes on l until ctx ends.
func (n *Network) Serve(ctx context.Context, l net.Listener) error {
	web := &http.Server{
		Handler: &n.podRoutes, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 16 << 10,
		BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog:    log.New(io.Discard, "", 0), // any pod could fill the log with failed handshakes
	}
	defer context.AfterFunc(ctx, func() { _ = web.Close() })()
	if err := web.Serve(tls.NewListener(l, n.tlsConfig(n.cfg.NodeFile, ""))); ctx.Err() == nil {
		return err
	}
	return nil
}

// authorize checks the caller for each request, because a connection may outlive its node's membership.
func (n *Network) authorize(callers Callers, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, server, err := n.holder(r.TLS.PeerCertificates[0]); err != nil || (!server && callers&PodNodes == 0) {
			reply(w, http.StatusForbidden, Problem{Text: "the certificate does not allow this request"})
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxMessageBytes)
		next.ServeHTTP(w, r)
	})
}

// holder identifies the holder of a verified certificate: some server, or a node that is still part of the site.
func (n *Network) holder(cert *x509.Certificate) (node string, server bool, err error) {
	if cert.Subject.CommonName == n.cfg.ServerUser {
		return "", true, nil
	}
	node, ok := peercert.NodeName(cert, n.cfg.NodePrefix, n.cfg.NodeGroup)
	if !ok || n.Node(node) == nil {
		return "", false, fmt.Errorf("%q is not a node of this site", cert.Subject.CommonName)
	}
	return node, false, nil
}

// tlsConfig presents the certificate in file, and accepts the named node, or any peer if node is empty. Agents cannot
// verify the CA of serving certificates, so both ends present client certificates.
func (n *Network) tlsConfig(file, node string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true, // VerifyConnection does all checks
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return loadPair(file) },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return loadPair(file) },
		VerifyConnection: func(state tls.ConnectionState) error {
			policy, err := peercert.Clients(n.cfg.CAFile)
			if err != nil {
				return err
			}
			if err := policy.Verify(state.PeerCertificates); err != nil {
				return err
			}
			name, _, err := n.holder(state.PeerCertificates[0])
			if err == nil && node != "" && name != node {
				err = fmt.Errorf("the certificate is not that of node %s", node)
			}
			return err
		},
	}
}

func loadPair(file string) (*tls.Certificate, error) {
	data, err := os.ReadFile(file) // once, so that a renewal cannot come between certificate and key
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(data, data)
	return &pair, err
}

// podHTTP returns a client that presents the certificate in file. The host in a URL is a node's name.
func (n *Network) podHTTP(file string) *http.Client {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		name, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		own, to := Address(n.Node(n.Self())), Address(n.Node(name))
		if !own.IsValid() || !to.IsValid() {
			return nil, errors.New("the pod network is not up yet")
		}
		return dialTLS(ctx, own, netip.AddrPortFrom(to, n.cfg.Port), n.tlsConfig(file, name))
	}
	return &http.Client{
		Transport:     &http.Transport{DialTLSContext: dial, IdleConnTimeout: time.Minute, DisableCompression: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// dialTLS gives a dead node little time, and a busy one more for its handshake.
func dialTLS(ctx context.Context, from netip.Addr, to netip.AddrPort, config *tls.Config) (net.Conn, error) {
	dialer := net.Dialer{
		Timeout: dialTimeout,
		// Host firewalls are set up to trust the pod range, so the source address is taken from it.
		LocalAddr:       net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0)),
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 3 * time.Second, Interval: 2 * time.Second, Count: 3},
	}
	raw, err := dialer.DialContext(ctx, "tcp", to.String())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close()
		return nil, err
	}
	return conn, nil
}
