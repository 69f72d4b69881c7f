package apiserver

import (
	"errors"
	"net"
	"sync"
)

// patientListener hides from the server that somebody else has closed its listener, because upstream panics then. The
// node closes the shared port when the server is slow to stop, as after a disk failure, and the panic would replace the
// error that names the cause.
type patientListener struct {
	net.Listener
	closed chan struct{}
	once   sync.Once
}

func patient(l net.Listener) net.Listener {
	return &patientListener{Listener: l, closed: make(chan struct{})}
}

// Accept implements net.Listener. It reports a closed listener only after Close.
func (l *patientListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if errors.Is(err, net.ErrClosed) {
		<-l.closed
	}
	return conn, err
}

// Close implements net.Listener.
func (l *patientListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	if err := l.Listener.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
