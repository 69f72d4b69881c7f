package datastore

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/lantcp"
)

// Peers is how a member reaches the others and they reach it. Connections are authenticated in both directions, or do not leave the machine.
type Peers struct {
	Listener net.Listener // closed when Run ends
	Dial     func(ctx context.Context, m *etcdserverpb.Member) (net.Conn, error)
	Verify   func(conn net.Conn, memberID uint64) error // optional: may this connection speak for that member?
}

// unansweredWithin is how long sent bytes may stay without an acknowledgement. A member that was cut off is dialed anew as soon as it can
// be reached, instead of waiting for the kernel's growing pauses.
const unansweredWithin = 3 * time.Second

// ErrCertificates is returned for certificates that cannot be used, or would leave a port more open than it looks.
var ErrCertificates = errors.New("certificates")

// ListenPeers listens on a TCP address for other members, with the certificates of info when it has any.
// The same certificate is used for both directions. Errors: ErrCertificates; they carry a remedy.
func ListenPeers(ctx context.Context, address string, info transport.TLSInfo) (*Peers, error) {
	server, client, err := peerConfigs(info)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("%w for the members: %w", ErrCertificates, err), "give certificate, key and CA: --peer-cert-file, --peer-key-file, --peer-trusted-ca-file; or none of them")
	}
	config := net.ListenConfig{Control: lantcp.Control(unansweredWithin), KeepAliveConfig: keepAlive}
	listener, err := config.Listen(ctx, "tcp", hostOf(address))
	if err != nil {
		return nil, listenError("members", err)
	}
	dialer := &net.Dialer{Control: lantcp.Control(unansweredWithin), KeepAliveConfig: keepAlive, Timeout: unansweredWithin}
	dial := dialer.DialContext
	if server != nil {
		listener = tls.NewListener(listener, server)
		dial = (&tls.Dialer{NetDialer: dialer, Config: client}).DialContext
	}
	return &Peers{Listener: listener, Dial: func(ctx context.Context, m *etcdserverpb.Member) (net.Conn, error) {
		return dialAny(ctx, m, dial)
	}}, nil
}

// peerConfigs returns how members prove to each other who they are; nil if no certificates were given.
func peerConfigs(info transport.TLSInfo) (server, client *tls.Config, err error) {
	switch {
	case info.Empty() && info.TrustedCAFile == "":
		return nil, nil, nil
	case info.Empty():
		return nil, nil, errAuthorityAlone
	case info.TrustedCAFile == "": // Go would trust every authority that this machine trusts
		return nil, nil, errors.New("without a CA of their own anybody with a certificate could pass for a member")
	}
	if server, err = info.ServerConfig(); err != nil {
		return nil, nil, err
	}
	if client, err = info.ClientConfig(); err != nil {
		return nil, nil, err
	}
	server.MinVersion, client.MinVersion = tls.VersionTLS13, tls.VersionTLS13
	server.NextProtos, client.NextProtos = nil, nil
	return server, client, nil
}

var errAuthorityAlone = errors.New("a CA without a certificate would leave the port plain, and open to everybody")

// dialAny connects to the first of a member's addresses that answers.
func dialAny(ctx context.Context, m *etcdserverpb.Member, dial func(ctx context.Context, network, address string) (net.Conn, error)) (net.Conn, error) {
	var problems []error
	for _, address := range m.PeerURLs {
		conn, err := dial(ctx, "tcp", hostOf(address))
		if err == nil {
			return conn, nil
		}
		problems = append(problems, err)
	}
	if len(problems) == 0 {
		return nil, fmt.Errorf("member %x has no address", m.ID)
	}
	return nil, errors.Join(problems...)
}

var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 3}

// ListenTCP listens on the host of a URL for clients, with the certificates of info when it has any. Errors: ErrCertificates; they carry a remedy.
func ListenTCP(ctx context.Context, address string, info transport.TLSInfo) (net.Listener, error) {
	config, err := clientsConfig(info)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("%w for clients: %w", ErrCertificates, err), "give certificate and key too: --cert-file, --key-file; or none of them")
	}
	listener, err := (&net.ListenConfig{KeepAliveConfig: keepAlive}).Listen(ctx, "tcp", hostOf(address))
	if err != nil {
		return nil, listenError("clients", err)
	}
	if config == nil {
		return listener, nil
	}
	return tls.NewListener(listener, config), nil
}

// clientsConfig returns how clients are received; nil if no certificates were given.
func clientsConfig(info transport.TLSInfo) (*tls.Config, error) {
	if info.Empty() {
		if info.TrustedCAFile != "" {
			return nil, errAuthorityAlone
		}
		return nil, nil
	}
	config, err := info.ServerConfig()
	if err != nil {
		return nil, err
	}
	config.MinVersion = tls.VersionTLS12
	config.NextProtos = []string{"h2"}
	return config, nil
}

// ListenUnix listens on a socket that belongs to this user alone. What an earlier process left there is removed.
func ListenUnix(ctx context.Context, path string) (net.Listener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("remove old datastore socket: %w", err)
	}
	listener, err := (&net.ListenConfig{}).Listen(ctx, "unix", path)
	if err != nil {
		return nil, listenError("clients", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		listener.Close()
		return nil, fmt.Errorf("protect datastore socket: %w", err)
	}
	return listener, nil
}

func listenError(whom string, err error) error {
	return remedy.Wrap(fmt.Errorf("listen for %s of the datastore: %w", whom, err), "stop the process that uses this address, or choose another one")
}
