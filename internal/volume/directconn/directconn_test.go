package directconn

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/net/nettest"
)

func pair() (a, b *Conn, err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, listener.Close()) }()
	dialled, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return nil, nil, err
	}
	accepted, err := listener.Accept()
	if err != nil {
		return nil, nil, err
	}
	if a, err = New(dialled); err == nil {
		b, err = New(accepted)
	}
	return a, b, err
}

func TestConformance(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		a, b, err := pair()
		return a, b, func() { _, _ = a.Close(), b.Close() }, err
	})
}

// A read that has moved from its thread to the poller must still notice all that can end it.
func TestIdleRead(t *testing.T) {
	for name, row := range map[string]struct {
		end  func(a, b *Conn) error
		want error
	}{
		"data":            {func(_, b *Conn) error { _, err := b.Write([]byte{1}); return err }, nil},
		"a new deadline":  {func(a, _ *Conn) error { return a.SetReadDeadline(time.Now()) }, os.ErrDeadlineExceeded},
		"closed":          {func(a, _ *Conn) error { return a.Close() }, net.ErrClosed},
		"the peer closes": {func(_, b *Conn) error { return b.Close() }, io.EOF},
	} {
		t.Run(name, func(t *testing.T) {
			a, b, err := pair()
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _, _ = a.Close(), b.Close() }()
			a.read.busy = true
			result := make(chan error)
			go func() {
				_, err := a.Read(make([]byte, 1))
				result <- err
			}()
			for idle := false; !idle; time.Sleep(time.Millisecond) {
				a.read.mu.Lock()
				idle = a.read.idle != nil
				a.read.mu.Unlock()
			}
			if err := row.end(a, b); err != nil {
				t.Fatal(err)
			}
			if err := <-result; !errors.Is(err, row.want) || a.read.busy {
				t.Errorf("the read ended with %v, want %v; busy is %v", err, row.want, a.read.busy)
			}
		})
	}
}
