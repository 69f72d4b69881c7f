package directconn

import (
	"context"
	"crypto/tls"
	"net"
)

// recordBytes is the most data that one TLS record holds.
const recordBytes = 16 << 10

// secure is TLS over a Conn.
type secure struct {
	*tls.Conn
	socket *Conn
}

// Write lets the kernel send all records of p together. Package tls writes each by itself, and each would cross the
// network stack and wake the peer.
func (s secure) Write(p []byte) (n int, err error) {
	if len(p) > recordBytes {
		s.socket.SetMore(true)
		n, err = s.Conn.Write(p[:(len(p)-1)/recordBytes*recordBytes])
		s.socket.SetMore(false)
		if err != nil {
			return n, err
		}
	}
	last, err := s.Conn.Write(p[n:])
	return n + last, err
}

// DialTLS connects and completes the handshake. ctx bounds only the call.
func DialTLS(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	socket, err := New(conn)
	if err != nil {
		return nil, err
	}
	client := tls.Client(socket, config)
	if err := client.HandshakeContext(ctx); err != nil {
		_ = socket.Close() // the handshake has closed it if ctx has ended
		return nil, err
	}
	return secure{client, socket}, nil
}

// ListenTLS is tls.NewListener for a TCP listener.
func ListenTLS(inner net.Listener, config *tls.Config) net.Listener { return listener{inner, config} }

type listener struct {
	net.Listener
	config *tls.Config
}

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	socket, err := New(conn)
	if err != nil {
		return nil, err
	}
	return secure{tls.Server(socket, l.config), socket}, nil
}
