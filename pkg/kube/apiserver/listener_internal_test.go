package apiserver

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
)

type closedListener struct{ net.Listener }

func (closedListener) Accept() (net.Conn, error) { return nil, net.ErrClosed }
func (closedListener) Close() error              { return net.ErrClosed }

func TestOnlyTheServerEndsItsListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, accepted := patient(closedListener{}), make(chan error, 1)
		go func() {
			_, err := l.Accept()
			accepted <- err
		}()
		if synctest.Wait(); len(accepted) > 0 {
			t.Fatal("Accept has failed before Close, at which the API server panics")
		}
		if closeErr, acceptErr := l.Close(), <-accepted; closeErr != nil || !errors.Is(acceptErr, net.ErrClosed) {
			t.Errorf("Close: %v; Accept: %v", closeErr, acceptErr)
		}
	})
}
